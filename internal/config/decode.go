package config

import (
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// The decoders read a normalized tree into the structs. They are tolerant: a value of
// the wrong form leaves the default, and the checker reports it from the same tables.

func str(t *tree, def string) string {
	if s, ok := readText(t); ok {
		return s
	}
	return def
}

func boolean(t *tree, def bool) bool {
	if b, ok := readBool(t); ok {
		return b
	}
	return def
}

func secret(t *tree) Secret {
	if s, ok := readText(t); ok {
		return NewSecret(s)
	}
	return Secret{}
}

// address reads a value that may leave out the port where there is a default.
func address(t *tree, def Address) Address {
	if s, ok := readText(t); ok {
		if a, ok := readAddress(s, def.Port); ok {
			return a
		}
	}
	return def
}

func stringsOf(t *tree) []string {
	s, _ := readStrings(t)
	return s
}

func linesOf(t *tree) []string {
	s, _ := readLines(t)
	return s
}

func decodeConfig(source string, root *tree) *Config {
	c := &Config{Source: source, root: root}
	c.Scope = str(root.get("scope"), "")
	c.Name = events.NodeName(str(root.get("name"), ""))
	c.Namespace = normalizeNamespace(reader{index: localIndex, tree: root}.text("namespace"))
	c.Log = decodeLog(root.get("log"))
	c.Postgres = decodePostgres(root.get("postgresql"))
	c.Regent = decodeRegent(root, c.Postgres.DataDir)
	if c.Postgres.PgPass == "" && c.Regent.RunDir != "" {
		c.Postgres.PgPass = filepath.Join(c.Regent.RunDir, "pgpass")
	}
	c.REST = decodeREST(root.get("restapi"))
	c.Ctl = decodeCtl(root.get("ctl"), c.REST, c.Regent.Compat)
	c.Raft = decodeRaft(root, c.Regent.RunDir)
	c.Etcd3 = decodeEtcd3(root.get("etcd3"))
	c.Consul = decodeConsul(root.get("consul"))
	c.Bootstrap = decodeBootstrap(root.get("bootstrap"))
	c.Watchdog = decodeWatchdog(root.get("watchdog"))
	c.Tags = decodeTags(root.get("tags"))
	for _, name := range storeNames() {
		if root.get(name) != nil {
			c.Stores = append(c.Stores, name)
		}
	}
	if len(c.Stores) > 0 {
		c.Store = c.Stores[0]
	}
	return c
}

func normalizeNamespace(s string) string {
	parts := strings.FieldsFunc(s, func(r rune) bool { return r == '/' })
	return "/" + strings.Join(parts, "/")
}

func decodeRaft(root *tree, runDir string) Raft {
	t, own := root.get("raft"), root.at("regent.raft")
	r := Raft{
		SelfAddr: address(t.get("self_addr"), Address{}),
		Password: secret(t.get("password")),
		DataDir:  str(t.get("data_dir"), ""),

		AcceptPassword: secret(own.get("accept_password")),
		CertFile:       str(own.get("certfile"), ""), KeyFile: str(own.get("keyfile"), ""), CAFile: str(own.get("cafile"), ""),
	}
	timing := reader{localIndex, own, "regent.raft"}
	r.HeartbeatTimeout = timing.seconds("heartbeat_timeout")
	r.ElectionTimeout = max(timing.seconds("election_timeout"), r.HeartbeatTimeout)
	r.LeaderLeaseTimeout = min(timing.seconds("leader_lease_timeout"), r.HeartbeatTimeout)
	r.BindAddr = address(t.get("bind_addr"), r.SelfAddr)
	if r.DataDir == "" && runDir != "" {
		r.DataDir = filepath.Join(runDir, "raft")
	}
	for _, s := range stringsOf(t.get("partner_addrs")) {
		if a, ok := readAddress(s, 0); ok {
			r.PartnerAddrs = append(r.PartnerAddrs, a)
		}
	}
	return r
}

func decodeBootstrap(t *tree) Bootstrap {
	b := Bootstrap{
		Present:       t != nil,
		DCS:           []byte("{}"),
		Method:        decodeBootstrapMethod(t),
		PgHBA:         linesOf(t.get("pg_hba")),
		PostBootstrap: str(t.get("post_bootstrap"), ""),
		Users:         decodeUsers(t.get("users")),
	}
	if dcs := t.get("dcs"); dcs != nil && dcs.kind == kindMap {
		b.DCS = appendJSON(nil, dcs)
	}
	options, _ := readOptions(t.get("initdb"))
	b.InitDB, _ = splitOptions(options, refusedInitDB)
	return b
}

func decodeWatchdog(t *tree) Watchdog {
	r := reader{localIndex, t, "watchdog"}
	w := Watchdog{Mode: "automatic", Device: r.text("device"), SafetyMargin: time.Duration(r.number("safety_margin")) * time.Second}
	switch r.word("mode") {
	case "off", "false", "disable", "disabled":
		w.Mode = "off"
	case "required", "require":
		w.Mode = "required"
	}
	if driver := r.text("driver"); driver != "default" {
		w.Driver = driver
	}
	return w
}

func decodeRegent(root *tree, dataDir string) Regent {
	t := root.get("regent")
	table := reader{localIndex, t, "regent"}
	r := Regent{
		Fencing:        Fencing(table.word("fencing")),
		RunDir:         str(t.get("run_dir"), ""),
		Compat:         table.word("compat"),
		JournalMaxSize: table.number("journal.max_size"),
		PgBouncer:      decodePgBouncer(root, func(_, _, _ string) {}),
	}
	if r.RunDir == "" && dataDir != "" {
		r.RunDir = dataDir + ".regent"
	}
	r.JournalDir = str(t.at("journal.dir"), "")
	if r.JournalDir == "" && r.RunDir != "" {
		r.JournalDir = filepath.Join(r.RunDir, "journal")
	}
	return r
}
