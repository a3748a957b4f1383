package config

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
)

// Support says what a build of the agent has.
type Support struct {
	// Stores are the names of the built-in stores' sections, e.g. raft.
	Stores []string
}

// Validate returns all problems of a configuration, ordered by position. It reads only its arguments; CheckHost
// inspects the host.
//
// An agent refuses to start if Errors of the result isn't nil, and logs StartLines of it. `regent config validate`
// prints each problem, and fails on a Warning or an Error. A Notice is no reason to fail, because a file that works
// with Patroni may contain settings that this release ignores.
func Validate(c *Config, s Support) []Problem {
	v := validator{c: c, root: c.root, problems: slices.Clone(c.problems)}
	local := checker{index: localIndex, skip: func(path string) bool {
		return slices.Contains(storeNames(), path) && (path != c.Store || !slices.Contains(s.Stores, path))
	}}
	local.section("", c.root)
	v.lost, v.told = local.lost, len(v.problems)
	v.append(local.problems...)
	v.required()
	v.append(checkCitus(c.root)...)
	if dcs := c.root.At("bootstrap.dcs"); dcs.IsMap() {
		v.append(checkDynamic(normalizeDynamic(dcs), "bootstrap.dcs.")...)
		v.timings()
	} else if !dcs.IsNull() {
		v.add(Warning, "bootstrap.dcs", "is "+dcs.Kind.String()+", not a mapping; it is ignored", "write `key: value` lines below it")
	}
	v.append(checkDeclared(c.root)...)
	v.append(checkLocalParameters(c.root.Get("postgresql"))...)
	v.append(checkTags(c.root.Get("tags"))...)
	v.logins()
	v.names()
	v.site()
	v.backup()
	v.addresses()
	v.store(s)
	v.target(s)
	v.options()
	v.methods()
	v.directories()
	v.scripts(false)
	v.access()
	v.log()
	v.security()
	v.exposure()
	decodePgBouncer(v.root, v.wrongIn(pgbouncerSection))
	decodeCreation(v.root, v.wrongIn(creationSection))
	decodeContainer(v.root, v.wrongIn(containerSection))
	decodeRouter(v.root, v.wrongIn(routerSection))
	for i := range v.problems {
		v.problems[i].Path = c.root.AsWritten(v.problems[i].Path)
	}
	return ordered(v.problems)
}

// ordered sorts by position, with findings that have none last, and drops duplicates.
func ordered(ps []Problem) []Problem {
	sort.SliceStable(ps, func(i, j int) bool {
		a, b := ps[i], ps[j]
		switch {
		case (a.Line == 0) != (b.Line == 0):
			return a.Line != 0
		case a.Source != b.Source:
			return a.Source < b.Source
		case a.Line != b.Line:
			return a.Line < b.Line
		}
		return a.Column < b.Column
	})
	return slices.Compact(ps)
}

// StartLines turns problems into the lines that an agent logs when it starts: one for
// all known keys without effect, one for all unknown keys, then every Warning and every
// other Notice. Of each kind it names the first hundred.
func StartLines(ps []Problem) []string {
	var ignored, unknown, lines []string
	more := 0
	for _, p := range ps {
		switch {
		case p.Severity == Error:
		case p.kind == unknownKey && len(unknown) >= mostNamed, p.kind != unknownKey && len(lines) >= mostNamed:
			more++
		case p.kind == notHonoured:
			ignored = append(ignored, p.Path)
		case p.kind == unknownKey:
			name := p.Path
			if p.Hint != "" {
				name += " (" + p.Hint + ")"
			}
			unknown = append(unknown, name)
		default:
			lines = append(lines, p.String())
		}
	}
	var out []string
	if len(ignored) > 0 {
		out = append(out, "settings without effect in this release: "+strings.Join(ignored, ", "))
	}
	if len(unknown) > 0 {
		out = append(out, "unknown settings, ignored: "+strings.Join(unknown, ", "))
	}
	if more > 0 {
		lines = append(lines, fmt.Sprintf("the configuration has %d more problems", more))
	}
	return append(out, lines...)
}

// validator collects the rules that one row of the table can't express.
type validator struct {
	c        *Config
	root     *yamltree.Node
	problems []Problem
	lost     []misplacedKeys // their problem indexes are relative to told
	told     int
}

func (v *validator) append(ps ...Problem) { v.problems = append(v.problems, ps...) }

func (v *validator) add(sev Severity, path, message, hint string) {
	v.append(v.problem(sev, path, message, hint))
}

// problem returns a problem at the position of a path's value, or else of the nearest section.
func (v *validator) problem(sev Severity, path, message, hint string) Problem {
	t, at := v.root, yamltree.Pos{Source: v.c.Source}
	for name := range strings.SplitSeq(path, ".") {
		if t = t.Get(name); t == nil {
			at.Line, at.Column = 0, 0
			break
		}
		at = t.Pos
	}
	p := problemAt(at, sev, path, message, hint)
	if row, ok := localIndex.row(path); ok && t.IsScalar() && row.typ != tSecret {
		p.Value = t.Display()
	}
	return p
}

func (v *validator) required() {
	var wrong []Problem
	for _, r := range []struct{ path, hint string }{
		{"scope", "name the cluster, for example `scope: pgsql`"},
		{"name", "name this member, for example `name: pg01`"},
		{"restapi.listen", "for example 0.0.0.0:8008"},
		{"postgresql.listen", "for example 0.0.0.0:5432"},
		{"postgresql.data_dir", "the data directory's absolute path"},
		{"postgresql.authentication.replication.username", "give username and password"},
	} {
		t := v.root.At(r.path)
		row, _ := localIndex.row(r.path)
		if t.IsNull() || t.IsScalar() && t.Text == "" {
			if i := slices.IndexFunc(v.lost, func(l misplacedKeys) bool { return l.missing(r.path) }); i >= 0 {
				v.problems[v.told+v.lost[i].problem].Severity = Error
				continue
			}
			v.add(Error, r.path, "is not defined", r.hint+", or set "+envPrefix+row.env)
		} else if message, hint := conform(row, t); message != "" {
			wrong = append(wrong, v.problem(Error, r.path, message, hint))
		}
	}
	for _, p := range wrong { // append them last, because the earlier indexes must not change
		v.drop(p.Path)
		v.append(p)
	}
}

// drop removes the findings about a path that a stronger one replaces.
func (v *validator) drop(path string) {
	v.problems = slices.DeleteFunc(v.problems, func(p Problem) bool { return p.Path == path })
}

func (v *validator) names() {
	if strings.Contains(string(v.c.Name), "/") {
		v.add(Error, "name", "contains a slash, which separates keys in the store", "use letters, digits, - and _")
	}
	if v.c.Scope != "" && strings.Trim(v.c.Scope, "/") == "" {
		v.add(Error, "scope", "has only slashes, which separate keys in the store", "use letters, digits, - and _")
	}
	if v.c.Name == "__patroni_strict_sync_replica_placeholder__" {
		v.add(Error, "name", "is a reserved word", "choose another name")
	}
	if n := len(events.StandbyName(v.c.Name)); n > events.MaxStandbyName {
		v.add(Warning, "name", fmt.Sprintf("makes %d bytes, and PostgreSQL takes %d: a new member with it is refused",
			n, events.MaxStandbyName), "choose a shorter one")
	}
	v.unusable()
}

func (v *validator) addresses() {
	for _, a := range []struct {
		path, fallback string
		addr           Address
	}{
		{"restapi.connect_address", "restapi.listen", v.c.REST.ConnectAddress},
		{"postgresql.connect_address", "postgresql.listen", v.c.Postgres.ConnectAddress},
		{"postgresql.proxy_address", "", v.c.Postgres.ProxyAddress},
		{"raft.self_addr", "", v.c.Raft.SelfAddr},
	} {
		if a.addr == (Address{}) {
			continue
		}
		given := v.root.At(a.path)
		hint := "write the address under which the other members reach this one"
		switch host := strings.ToLower(a.addr.Host); {
		case host == "" || host == "*" || host == "0.0.0.0" || host == "::" || strings.Contains(host, ","):
			if given == nil {
				v.add(Warning, a.path, "is not defined, and "+a.fallback+" is not a single address that others could use", hint)
				continue
			}
			v.add(severityOfAny(a.path), a.path, "is not an address that others could use", hint)
		case given != nil && isLoopbackHost(host):
			v.add(Notice, a.path, "is reachable from this host only", hint+", unless all members run here")
		}
	}
}

// severityOfAny returns the severity of a wildcard address. A voter can't work without a real address, but a member
// can.
func severityOfAny(path string) Severity {
	if path == "raft.self_addr" {
		return Error
	}
	return Warning
}

func (v *validator) store(s Support) {
	supported := strings.Join(s.Stores, ", ")
	if v.c.Store == "" {
		var sections, variables []string
		for _, name := range s.Stores {
			where := map[string]string{"raft": "SELF_ADDR", "consul": "HOST", "kubernetes": "LABELS"}[name]
			sections = append(sections, "`"+name+":`")
			variables = append(variables, envPrefix+strings.ToUpper(name)+"_"+cmp.Or(where, "HOSTS"))
		}
		v.add(Error, "", "no store is configured, in which the members agree on who leads",
			"add a section "+either(sections)+", or set "+either(variables))
		return
	}
	for _, other := range v.c.Stores[1:] {
		v.add(Notice, other, "is ignored, the store of `"+v.c.Store+":` is used", "remove one of the two sections")
	}
	if !slices.Contains(s.Stores, v.c.Store) {
		v.add(Error, v.c.Store, "is a store that isn't built in", "this build has: "+supported+wayFrom(v.c.Store))
		return
	}
	switch v.c.Store {
	case "raft":
		v.raft()
	case "etcd3":
		v.etcd3()
	case "consul":
		v.consul()
	case "kubernetes":
		v.kubernetes()
	}
}

// wayFrom explains how to migrate from a store that only Patroni supports.
func wayFrom(store string) string {
	const way = "`regent dcs import` brings a running cluster there, see docs/from-patroni.md"
	switch store {
	case "etcd":
		return ". This section is etcd's old API; a server from 3.4 on also serves `etcd3:`, but keeps what the cluster has stored apart, " +
			"so don't only rename the section: " + way
	case "zookeeper", "exhibitor":
		return ". " + way
	}
	return ""
}

// either joins alternatives.
func either(words []string) string {
	if n := len(words); n > 1 {
		return strings.Join(words[:n-1], ", ") + " or " + words[n-1]
	}
	return strings.Join(words, "")
}

func (v *validator) raft() {
	raft := v.root.Get("raft")
	for _, path := range []string{"raft.self_addr", "raft.bind_addr"} {
		row, _ := localIndex.row(path)
		if t := v.root.At(path); !t.IsNull() {
			if message, hint := conform(row, t); message != "" {
				v.drop(path)
				v.add(Error, path, message, hint)
			}
		}
	}
	seen, complete := map[Address]bool{}, true
	for _, s := range stringsOf(raft.Get("partner_addrs")) {
		a, ok := readAddress(s, 0)
		complete = complete && ok
		if !ok {
			v.add(Error, "raft.partner_addrs",
				"holds "+strconv.Quote(s)+", which is not of the form host:port", "for example 10.0.0.2:2222")
			continue
		}
		if a != v.c.Raft.SelfAddr {
			seen[a] = true
		}
	}
	switch {
	case raft.Get("self_addr").IsNull():
		v.add(Error, "raft.self_addr", "is not defined",
			"write the address under which the other members reach this one, for example 10.0.0.1:2222")
	case complete && len(seen) == 1:
		v.add(Notice, "raft.partner_addrs", "makes two voters, so the store fails if either is lost",
			"add a third node, for example a witness")
	}
	files := 0
	for _, f := range []string{v.c.Raft.CertFile, v.c.Raft.KeyFile, v.c.Raft.CAFile} {
		if f != "" {
			files++
		}
	}
	if files > 0 && files < 3 {
		v.add(Error, "regent.raft.certfile", "must be set together with keyfile and cafile", "give all three, or none and raft.password")
	}
	if v.c.Raft.AcceptPassword.Reveal() != "" && v.c.Raft.Password.Reveal() == "" {
		v.add(Error, "regent.raft.accept_password", "is set without raft.password", "set raft.password to the secret that this node uses")
	}
	if v.c.Raft.Password.Reveal() == "" && files == 0 {
		v.add(Notice, "raft.password", "is not defined: the store's port speaks plain text and trusts everyone",
			"give all nodes the same long random word")
	}
	if lease := v.root.At("regent.raft.leader_lease_timeout"); lease != nil {
		if d, ok := readSeconds(lease); ok && d > v.c.Raft.HeartbeatTimeout {
			v.add(Warning, "regent.raft.leader_lease_timeout",
				"is longer than heartbeat_timeout, whose value is used", "set it no longer than heartbeat_timeout")
		}
	}
}

// timings checks bootstrap.dcs against the rules of its store.
func (v *validator) timings() {
	d := decodeDynamic(normalizeDynamic(v.root.At("bootstrap.dcs")))
	_, problems := d.Timings(TimingRule{Store: v.c.Store})
	for _, p := range problems {
		p.Path = "bootstrap.dcs." + p.Path
		v.problems = append(v.problems, p)
	}
}

func (v *validator) options() {
	for _, o := range []struct{ path, refused string }{
		{"bootstrap.initdb", refusedInitDB}, {"postgresql.basebackup", refusedBasebackup}, {"postgresql.rewind", refusedRewind},
	} {
		all, _ := readOptions(v.root.At(o.path))
		if slices.ContainsFunc(all, func(o pgmgr.Option) bool { return o.Name == "compress" && !strings.HasPrefix(o.Value, "server") }) {
			v.add(Warning, o.path, "has a compress that is left out: what is sent can be compressed, not the data directory",
				"write compress: server-gzip, which takes PostgreSQL 15")
		}
		if _, bad := splitOptions(all, o.refused); len(bad) > 0 {
			v.add(Warning, o.path, "holds options that the agent ignores: "+strings.Join(bad, ", "), "remove them")
		}
	}
}

// logins checks the credentials. Without a superuser name, the agent logs in as the operating system user.
func (v *validator) logins() {
	const key = "postgresql.authentication.superuser"
	if v.c.Postgres.KrbSrvName != "" {
		v.add(Notice, "postgresql.krbsrvname",
			"applies to the agent's own logins too, which need a keytab or a credential cache in a file, and have no GSSAPI encryption",
			"let the roles of postgresql.authentication in by host or hostssl lines, not only by hostgssenc")
	}
	switch who := v.c.Postgres.Superuser; {
	case who.Username != "":
	case who.Password.Reveal() != "":
		v.add(Warning, key+".username", "is not defined, so the password is used for the name of the system's user", "give username too")
	case !v.c.Postgres.UseUnixSocket && who.SSLCert == "":
		v.add(Notice, key, "has no username: the agent logs in over TCP by the name of the system's user alone, which few pg_hba allow",
			"set postgresql.use_unix_socket to true, or give username and password")
	}
}

func (v *validator) security() {
	if v.c.Regent.Fencing == FencingOff {
		v.add(Notice, "regent.fencing", "lets a second primary appear when an agent dies or hangs", "use keeper")
	}
}
