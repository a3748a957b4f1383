package config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/script"
)

// NewUser is a role that a new cluster begins with.
type NewUser struct {
	Name     string
	Password Secret
	// Options are attributes of CREATE ROLE.
	Options []string
}

const (
	builtinBootstrap = "initdb"
	builtinCopy      = "basebackup"

	// reservedBootstrap and reservedCopy are the keys of a method's section that are not arguments. A replica's method
	// gets its reserved keys as arguments too, unless it has no_params.
	reservedBootstrap = " command no_params keep_existing_recovery_conf recovery_conf "
	reservedCopy      = " no_params keep_data no_leader no_master "
)

// A custom method is a section under bootstrap or postgresql that another key names. The section's other keys become
// the arguments of its command, in the file's order.

// decodeBootstrapMethod returns the zero Method if initdb creates the cluster.
func decodeBootstrapMethod(bootstrap *yamltree.Node) pgmgr.Method {
	name := str(bootstrap.Get("method"), builtinBootstrap)
	if isWord(name, builtinBootstrap, "", "off", "none", "false") {
		return pgmgr.Method{}
	}
	m, t := pgmgr.Method{Name: name}, bootstrap.Get(name)
	if !t.IsMap() {
		return m
	}
	m.Command = str(t.Get("command"), "")
	m.NoParams = boolean(t.Get("no_params"), false)
	m.KeepRecoveryConf = boolean(t.Get("keep_existing_recovery_conf"), false)
	m.RecoveryConf = settingsOf(t.Get("recovery_conf"))
	m.Args = arguments(t, reservedBootstrap)
	return m
}

func isWord(s string, words ...string) bool {
	return slices.ContainsFunc(words, func(w string) bool { return strings.EqualFold(s, w) })
}

// decodeCopyMethods reads create_replica_methods. It leaves out a method that has no section.
func decodeCopyMethods(pg *yamltree.Node) []pgmgr.Method {
	var out []pgmgr.Method
	for _, name := range stringsOf(pg.Get("create_replica_methods")) {
		t := pg.Get(name)
		switch {
		case name == builtinCopy:
			out = append(out, pgmgr.Method{Name: name})
		case t.IsMap() && len(t.Keys) > 0:
			m := pgmgr.Method{
				Name: name, Command: str(t.Get("command"), name),
				NoParams: boolean(t.Get("no_params"), false), KeepData: boolean(t.Get("keep_data"), false),
			}
			m.NoLeader = boolean(t.Get("no_leader"), false) || boolean(t.Get("no_master"), false)
			reserved := " command "
			if m.NoParams {
				reserved += reservedCopy
			}
			m.Args = arguments(t, reserved)
			out = append(out, m)
		}
	}
	if len(out) == 0 {
		out = []pgmgr.Method{{Name: builtinCopy}}
	}
	return out
}

// arguments formats a section's scalars as --key=value. Booleans are spelled as in Python, which existing scripts
// expect.
func arguments(section *yamltree.Node, reserved string) []string {
	var args []string
	for _, e := range section.Keys {
		if strings.Contains(reserved, " "+e.Key+" ") || !e.Value.IsNull() && !e.Value.IsScalar() {
			continue
		}
		value := e.Value.PyString()
		if e.Value.IsScalar() && e.Value.Kind != yamltree.Bool {
			value = settingText(e.Value)
		}
		args = append(args, "--"+e.Key+"="+value)
	}
	return args
}

// roleAttribute matches what may stand in a user's options.
var roleAttribute = regexp.MustCompile(
	`(?i)^((NO)?(SUPERUSER|CREATEDB|CREATEROLE|INHERIT|LOGIN|REPLICATION|BYPASSRLS)|CONNECTION LIMIT -?\d+|VALID UNTIL '[^'\\]*')$`)

func decodeUsers(t *yamltree.Node) []NewUser {
	var out []NewUser
	for _, e := range t.Entries() {
		u := NewUser{Name: e.Key, Password: secret(e.Value.Get("password"))}
		for _, o := range stringsOf(e.Value.Get("options")) {
			if roleAttribute.MatchString(o) {
				u.Options = append(u.Options, o)
			}
		}
		out = append(out, u)
	}
	return out
}

// methods checks the custom methods for creating a cluster or a replica. A member that has data needs none of them, so
// no problem here prevents a start.
func (v *validator) methods() {
	if m := v.c.Bootstrap.Method; m.Name != "" {
		if m.Command == "" {
			v.add(Warning, "bootstrap.method", "names a method that has no command, so this member can't create the cluster",
				"write `"+m.Name+":` with `command:` below bootstrap, or remove the key")
		}
		v.commandLine("bootstrap."+m.Name+".command", m.Command)
		if t := v.root.At("bootstrap." + m.Name + ".recovery_conf"); !t.IsNull() && !t.IsMap() {
			v.add(Warning, "bootstrap."+m.Name+".recovery_conf", "is "+t.Kind.String()+", not a mapping",
				"write `restore_command:` and the like below it")
		}
	}
	v.commandLine("regent.bootstrap.check", v.c.Regent.Bootstrap.Check)
	v.commandLine("bootstrap.post_bootstrap", v.c.Bootstrap.PostBootstrap)
	pg := v.root.Get("postgresql")
	for _, name := range stringsOf(pg.Get("create_replica_methods")) {
		t, path := pg.Get(name), "postgresql."+name
		switch {
		case name == builtinCopy:
			continue
		case t.IsNull() && !v.root.At("bootstrap.dcs."+path).IsNull():
			continue
		case !t.IsMap() || len(t.Keys) == 0:
			v.add(Warning, "postgresql.create_replica_methods", "names "+name+", which has no section and is left out",
				"write `"+name+":` with `command:` below postgresql, or remove it from the list")
			continue
		}
		v.commandLine(path+".command", str(t.Get("command"), name))
	}
	v.users()
}

func (v *validator) commandLine(path, line string) {
	if line == "" {
		return
	}
	if _, err := script.Split(line); err != nil {
		v.add(Warning, path, "can't be split into words as a shell would", "close its quotes")
	}
}

func (v *validator) users() {
	users := v.root.At("bootstrap.users")
	if users.IsNull() {
		return
	}
	if !users.IsMap() {
		v.add(Warning, "bootstrap.users", "is "+users.Kind.String()+", not a mapping",
			"write each user's name as a key, with password and options below it")
		return
	}
	for _, e := range users.Keys {
		path := "bootstrap.users." + e.Key
		if !e.Value.IsNull() && !e.Value.IsMap() {
			v.append(problemAt(e.Pos, Warning, path, "is "+e.Value.Kind.String()+", not a mapping",
				"write `password:` and `options:` below it"))
			continue
		}
		for _, o := range stringsOf(e.Value.Get("options")) {
			if !roleAttribute.MatchString(o) {
				p := problemAt(e.Value.Get("options").Pos, Warning, path+".options", "is not a role attribute and is left out",
					"use createdb, createrole, superuser, replication, bypassrls, inherit or login, or one of them after `no`; "+
						"grant the rest in post_bootstrap")
				p.Value = o
				v.append(p)
			}
		}
	}
}
