package configfile

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/client/session"
)

// draft is the content of a generated patroni.yml. Zero values are left out, or written as placeholders to fill in.
type draft struct {
	scope, name, host string
	port              string // of PostgreSQL
	listen            string // its addresses
	dataDir           string
	configDir         string
	binDir            string

	superuser, superPassword     string
	replication, replicaPassword string

	bySocket     bool         // the superuser has logged in through the Unix socket
	superOptions pyjson.Value // the TLS options of that login

	given pyjson.Value // the settings of the PATRONI_* variables, which override the other fields

	raftPort, raftPassword string
	partners               []string
	restUser, restPassword string

	shared, own    pyjson.Value // PostgreSQL's settings
	pgHBA, pgIdent []string

	// running is set if the draft describes an existing server. The following fields apply only then.
	running bool
	slots   pyjson.Value
	sync    pyjson.Value // the keys of synchronous mode
	notes   []string     // what the operator has to know or do
}

func (d *draft) note(format string, args ...any) {
	d.notes = append(d.notes, fmt.Sprintf(format, args...))
}

// take fills in what the operator has given, by options and by Patroni's variables.
func (d *draft) take(g generation, environ []string) error {
	for _, pair := range environ {
		name, value, _ := strings.Cut(pair, "=")
		to := map[string]*string{
			"PATRONI_REPLICATION_PASSWORD": &d.replicaPassword, "PATRONI_RAFT_PASSWORD": &d.raftPassword,
			"PATRONI_RESTAPI_USERNAME": &d.restUser, "PATRONI_RESTAPI_PASSWORD": &d.restPassword,
		}[name]
		if to != nil && value != "" {
			*to = value
		}
	}
	if err := d.takeVariables(g, environ); err != nil {
		return err
	}
	d.scope, d.partners = cmp.Or(g.Scope, d.scope), g.Partners
	mine, _ := net.InterfaceAddrs() // without them the address stays as it was guessed
	for _, partner := range g.Partners {
		host, port, err := net.SplitHostPort(partner)
		if err != nil {
			return session.Fail("--partners: %q is not HOST:PORT", partner)
		}
		if host == d.name || slices.ContainsFunc(mine, func(a net.Addr) bool { return strings.HasPrefix(a.String(), host+"/") }) {
			d.host, d.raftPort = host, port
		}
	}
	d.inventPasswords()
	if d.running && d.replicaPassword == "" {
		d.note("replace %s by the password of %s, below postgresql.authentication.replication", fillIn, d.replication)
	}
	if d.running && len(d.partners) == 0 && !d.hasExternalStore() && !d.given.Get("raft").Has("partner_addrs") {
		d.note("raft.partner_addrs is empty, so this member would have a store of its own. Give all members the same store before you start them")
	}
	return nil
}

// inventPasswords generates the passwords that the operator has not given and that no server uses yet, so that the file
// is safe as written.
func (d *draft) inventPasswords() {
	if d.running && d.restPassword == "" {
		d.note("restapi.authentication has a new random password. Give all members the same one")
	}
	d.restUser, d.restPassword = cmp.Or(d.restUser, "operator"), cmp.Or(d.restPassword, rand.Text())
	if !d.running {
		d.superPassword, d.replicaPassword = cmp.Or(d.superPassword, rand.Text()), cmp.Or(d.replicaPassword, rand.Text())
	}
}

const fillIn = "#FIXME"

func orFillIn(s string) string {
	return cmp.Or(s, fillIn)
}

// sampleDraft describes a new cluster on this host.
func sampleDraft() draft {
	name, _ := os.Hostname() // without it the operator fills it in
	shared := object("max_connections", pyjson.Int(100), "max_worker_processes", pyjson.Int(8), "wal_level", pyjson.String("replica"))
	own := object("password_encryption", pyjson.String("scram-sha-256"))
	return draft{
		scope: "pgsql", name: name, host: outerAddress(), port: "5432", listen: "*",
		dataDir: "/var/lib/postgresql/data", binDir: "", superuser: "postgres", replication: "replicator",
		raftPort: "2222", raftPassword: rand.Text(), shared: shared, own: own,
		pgHBA: []string{
			"local all all peer", "host all all 127.0.0.1/32 scram-sha-256",
			"host all all 0.0.0.0/0 scram-sha-256", "host replication replicator 0.0.0.0/0 scram-sha-256",
		},
	}
}

// outerAddress returns the first address of this host that other hosts may reach, or else the loopback address.
func outerAddress() string {
	addrs, _ := net.InterfaceAddrs() // with an error there are none
	for _, a := range addrs {
		if n, ok := a.(*net.IPNet); ok && n.IP.IsGlobalUnicast() && n.IP.To4() != nil {
			return n.IP.String()
		}
	}
	return "127.0.0.1"
}

// text is the file, in the order in which Patroni writes its own.
func (d draft) text() string {
	var b strings.Builder
	done := map[string]bool{"raft": d.hasExternalStore()}
	section := func(comment, name string, v pyjson.Value) {
		if done[name] {
			return
		}
		done[name] = true
		for line := range strings.Lines(comment) {
			b.WriteString("# " + line)
		}
		if comment != "" {
			b.WriteString("\n")
		}
		b.WriteString(pyfmt.Ordered(object(name, overlay(v, d.given.Get(name)))) + "\n")
	}
	at := func(port string) pyjson.Value { return pyjson.String(net.JoinHostPort(d.host, port)) }
	rest := object("listen", pyjson.String("*:8008"), "connect_address", at("8008"), "authentication", login(d.restUser, d.restPassword))
	section("The cluster's name, the same on every member, and this member's own.", "scope", pyjson.String(orFillIn(d.scope)))
	section("", "name", pyjson.String(orFillIn(d.name)))
	section("Health checks and operators' requests. Requests that change something need the user and the password below\n"+
		"authentication. Give all members the same ones.", "restapi", rest)
	section("Where the members agree on who leads: a store inside the agents. Give all members the same password, and each the\n"+
		"others' addresses in partner_addrs; three make a cluster that survives the loss of one. Instead of this section\n"+
		"there can be another store's, for example\n"+
		"etcd3: {hosts: '10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379'}", "raft",
		object("self_addr", at(d.raftPort), "partner_addrs", pyjson.Strings(d.partners), "password", pyjson.String(d.raftPassword)))
	section("Counts once, on the first leader, when a cluster is created or adopted. What is below dcs is shared by all\n"+
		"members, and is changed with `regent edit-config` afterwards.", "bootstrap", d.bootstrap())
	section("The PostgreSQL of this member. Give all members the same users and passwords.", "postgresql", d.postgresql())
	section("Properties of this member. nofailover: never the primary; the highest failover_priority is preferred.", "tags",
		object("nofailover", pyjson.Bool(false), "noloadbalance", pyjson.Bool(false), "clonefrom", pyjson.Bool(false), "nosync",
			pyjson.Bool(false)))
	for _, name := range d.given.Keys() {
		section("", name, pyjson.Value{})
	}
	return strings.TrimSuffix(b.String(), "\n")
}

func (d draft) bootstrap() pyjson.Value {
	pg := object("use_pg_rewind", pyjson.Bool(true), "use_slots", pyjson.Bool(true), "parameters", d.shared)
	dcs := object("ttl", pyjson.Int(30), "loop_wait", pyjson.Int(10), "retry_timeout", pyjson.Int(10))
	for _, key := range d.sync.Keys() {
		dcs.Set(key, d.sync.Get(key))
	}
	if len(d.slots.Keys()) > 0 {
		dcs.Set("slots", d.slots)
	}
	if d.running { // so that the same clients can log in after a switchover
		d.setRules(&pg)
	}
	dcs.Set("postgresql", pg)
	return object("dcs", dcs, "initdb", pyjson.List(object("encoding", pyjson.String("UTF8")), pyjson.String("data-checksums")))
}

func login(user, password string) pyjson.Value {
	return object("username", pyjson.String(orFillIn(user)), "password", pyjson.String(orFillIn(password)))
}

func (d draft) postgresql() pyjson.Value {
	pg := object("listen", pyjson.String(d.listen+":"+d.port), "connect_address", pyjson.String(net.JoinHostPort(d.host, d.port)),
		"data_dir", pyjson.String(d.dataDir))
	pg.SetText("config_dir", d.configDir)
	pg.SetText("bin_dir", d.binDir)
	pg.SetFlag("use_unix_socket", d.bySocket)
	superuser := overlay(login(d.superuser, d.superPassword), d.superOptions)
	pg.Set("authentication", object("superuser", superuser, "replication", login(d.replication, d.replicaPassword)))
	pg.Set("parameters", d.own)
	if !d.running {
		d.setRules(&pg)
	}
	return pg
}

// setRules adds the lines of pg_hba.conf and pg_ident.conf to a section postgresql.
func (d draft) setRules(pg *pyjson.Value) {
	if len(d.pgHBA) > 0 {
		pg.Set("pg_hba", pyjson.Strings(d.pgHBA))
	}
	if len(d.pgIdent) > 0 {
		pg.Set("pg_ident", pyjson.Strings(d.pgIdent))
	}
}

// settingValue converts a parameter's value, and keeps a number unquoted.
func settingValue(s string) pyjson.Value {
	if n, err := strconv.ParseInt(s, 10, 64); err == nil && strconv.FormatInt(n, 10) == s {
		return pyjson.Int(n)
	}
	return pyjson.String(s)
}

// object builds a mapping from alternating keys and values.
func object(pairs ...any) pyjson.Value {
	o := pyjson.Object()
	for i := 0; i+1 < len(pairs); i += 2 {
		key, _ := pairs[i].(string)
		item, _ := pairs[i+1].(pyjson.Value)
		o.Set(key, item)
	}
	return o
}
