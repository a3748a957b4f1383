package catalog

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pgpass"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// limit stands among a role's settings. No parameter has such a name.
const limit = "connection limit"

type role struct {
	Super, Login, Expired bool
	Verifier, Comment     string
	// Settings are by their names in lower case.
	Settings map[string]string
}

func (w *work) readRoles(ctx context.Context) error {
	text, err := w.list(ctx, home, `SELECT json_object_agg(rolname, json_build_object('super', rolsuper, 'login', rolcanlogin,
		  'expired', rolvaliduntil < now(), 'verifier', rolpassword, 'comment', shobj_description(a.oid, 'pg_authid'),
		  'settings', (SELECT json_object_agg(lower(split_part(s, '=', 1)), substr(s, strpos(s, '=') + 1))
		    FROM unnest(setconfig || ('`+limit+`=' || rolconnlimit)) AS s)))
		FROM pg_authid a LEFT JOIN pg_db_role_setting ON setrole = a.oid AND setdatabase = 0`)
	if err == nil {
		err = json.Unmarshal([]byte(text[0]), &w.roles)
	}
	if err != nil {
		return fmt.Errorf("read the roles: %w", err)
	}
	if comment := w.roles[plan.PlanRole].Comment; comment != "" && json.Unmarshal([]byte(comment), &w.had) != nil {
		return fmt.Errorf("the comment of the role %s is not Regent's. Run `COMMENT ON ROLE %[1]s IS NULL`, and repeat the command",
			plan.PlanRole)
	}
	return nil
}

func (w *work) alter(name, how string) { w.first = append(w.first, "ALTER ROLE "+ident(name)+" "+how) }

func (w *work) compareRoles(ctx context.Context) (err error) {
	users := map[string]plan.User{}
	for _, name := range append(slices.Collect(maps.Keys(w.had.Settings)), w.plan.Creation.User) {
		if _, exists := w.roles[name]; exists {
			users[name] = plan.User{Name: name}
		}
	}
	for _, u := range w.plan.Roles() {
		users[u.Name] = u
	}
	for _, name := range slices.Sorted(maps.Keys(users)) {
		if name == w.plan.Creation.User || slices.Contains(w.has.Users, name) {
			err = errors.Join(err, w.compareLogin(name))
		}
		err = errors.Join(err, w.compareSettings(ctx, users[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(w.secrets.PoolUsers)) {
		r, exists := w.roles[name]
		if password := w.secrets.PoolUsers[name]; exists && !r.accepts(password) {
			w.say("change the password of %s to that under pool_users", name)
			w.Changed, w.Pooled = append(w.Changed, name), append(w.Pooled, name)
			err = errors.Join(err, w.setPassword(name, password))
		}
	}
	for _, name := range plan.Without(w.had.Users, w.has.Users) {
		r, exists := w.roles[name]
		if exists && !r.Super && name != w.plan.Creation.User && name != plan.Replication && w.secrets.PoolUsers[name] == "" {
			w.alter(name, "NOLOGIN PASSWORD NULL")
			w.Leavers = append(w.Leavers, name)
			w.later = append(w.later, step{w.say("lock out the user %s, who has left the plan, and end its sessions; its data stays", name),
				home, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = " + literal(name), ""})
		}
	}
	return err
}

// compareLogin sets the first application's password only for a new role. Its changes go with those of the agents' passwords.
func (w *work) compareLogin(name string) error {
	r, exists := w.roles[name]
	password, further := w.secrets.Users[name], name != w.plan.Creation.User
	if !further {
		password = w.secrets.Application
	}
	differs := further && !r.accepts(password)
	sameByMD5 := strings.HasPrefix(r.Verifier, "md5") && pgpass.Verifies(r.Verifier, name, password)
	switch taken := further && !slices.Contains(w.had.Users, name); {
	case !exists:
		w.say("create the user %s", name)
		w.first = append(w.first, "CREATE ROLE "+ident(name)+" LOGIN")
		return w.setPassword(name, password)
	case further && r.Super:
		return superuser(name)
	case taken && differs && r.Login && r.Verifier != "" && !sameByMD5:
		return fmt.Errorf("the role %s exists, and has another password than secrets.yml. Applications may use that, so write it there under "+
			"`users`. To give the role a new one, first run `ALTER ROLE %s PASSWORD NULL`", name, ident(name))
	case taken:
		w.say("take over the existing role %s", name)
	case differs:
		w.say("change the password of %s to that in secrets.yml", name)
	}
	if !r.Login {
		w.say("let %s log in: it has NOLOGIN", name)
		w.alter(name, "LOGIN")
	}
	if r.Expired {
		w.say("let %s log in: its VALID UNTIL has passed", name)
		w.alter(name, "VALID UNTIL 'infinity'")
	}
	if differs {
		w.Changed = append(w.Changed, name)
		return w.setPassword(name, password)
	}
	return nil
}

func superuser(name string) error {
	return fmt.Errorf("the role %s is a superuser, whose password must not go to the applications' hosts: "+
		"remove it from the plan, or run `ALTER ROLE %s NOSUPERUSER`", name, ident(name))
}

var (
	// A role can store its own verifier, with so many iterations that a comparison would take hours.
	affordable = regexp.MustCompile(`^SCRAM-SHA-256\$\d{1,6}:`)
	// PgBouncer takes these in the place of a password, and so does PostgreSQL.
	hashed = regexp.MustCompile(`^(SCRAM-SHA-256\$.*|md5[0-9a-f]{32})$`)
)

func (r role) accepts(password string) bool {
	return r.Verifier == password || affordable.MatchString(r.Verifier) && pgpass.Verifies(r.Verifier, "", password)
}

func (w *work) setPassword(name, password string) (err error) {
	if w.roles[name].Super {
		return superuser(name)
	}
	if pgpass.IsPlain(password) && !hashed.MatchString(password) {
		password, err = pgpass.Verifier(password)
	}
	w.alter(name, "PASSWORD "+literal(password))
	return err
}

func (w *work) compareSettings(ctx context.Context, u plan.User) (err error) {
	planned, stored := slices.Clone(u.Settings), w.roles[u.Name].Settings
	if u.ConnectionLimit != nil {
		planned = append(planned, plan.Value{Name: limit, Text: strconv.Itoa(*u.ConnectionLimit)})
	}
	for _, v := range planned {
		name := strings.ToLower(v.Name)
		w.has.Settings[u.Name] = union(w.has.Settings[u.Name], []string{name})
		if text, isSet := stored[name]; isSet && assignment(name, text) == assignment(name, v.Text) {
			continue
		}
		w.say("set %s of the user %s to %s", name, u.Name, plan.Hide(name, v.Text))
		w.alter(u.Name, assignment(name, v.Text))
		if name == limit || name == "default_text_search_config" { // that may exist only in the user's database
			continue
		}
		if _, refusal := w.rows(ctx, home, "SELECT set_config("+literal(name)+", "+literal(v.Text)+", true)"); refusal != nil {
			err = errors.Join(err, fmt.Errorf("PostgreSQL refuses the setting %s of the user %s: %w", name, u.Name, refusal))
		}
	}
	for _, name := range plan.Without(w.had.Settings[u.Name], w.has.Settings[u.Name]) {
		reset := "RESET " + ident(name)
		if name == limit {
			reset = assignment(limit, "-1")
		}
		if _, isSet := stored[name]; isSet {
			w.say("reset %s of the user %s", name, u.Name)
			w.alter(u.Name, reset)
		}
	}
	return err
}

// assignment continues ALTER ROLE. For some lists that takes each item apart, and would make one name of "a, b".
func assignment(name, text string) string {
	if name == limit {
		return "CONNECTION LIMIT " + text
	}
	items := []string{text}
	if name == "search_path" || name == "temp_tablespaces" {
		if items = pgconf.LibraryList(text); len(items) == 0 {
			items = []string{""}
		}
	}
	for i := range items {
		items[i] = literal(items[i])
	}
	return "SET " + ident(name) + " = " + strings.Join(items, ", ")
}
