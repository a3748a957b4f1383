package config

import (
	"cmp"
	"path/filepath"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// The decoders read a normalized tree into the structs. A value of the wrong form leaves the default. The checker
// reports it, using the same tables.

func str(t *yamltree.Node, def string) string {
	if s, ok := readText(t); ok {
		return s
	}
	return def
}

func boolean(t *yamltree.Node, def bool) bool {
	if b, ok := readBool(t); ok {
		return b
	}
	return def
}

func secret(t *yamltree.Node) Secret {
	if s, ok := readText(t); ok {
		return NewSecret(s)
	}
	return Secret{}
}

// address reads a value that may leave out the port where there is a default.
func address(t *yamltree.Node, def Address) Address {
	if s, ok := readText(t); ok {
		if a, ok := readAddress(s, def.Port); ok {
			return a
		}
	}
	return def
}

func stringsOf(t *yamltree.Node) []string {
	s, _ := readStrings(t)
	return s
}

func linesOf(t *yamltree.Node) []string {
	s, _ := readLines(t)
	return s
}

func decodeConfig(source string, root *yamltree.Node, displacedRunDir string) *Config {
	c := &Config{Source: source, root: root, displacedRunDir: displacedRunDir}
	c.Scope = str(root.Get("scope"), "")
	c.Name = events.NodeName(str(root.Get("name"), ""))
	c.Site, _ = readSite(root.Get("site"))
	c.Namespace = normalizeNamespace(reader{index: localIndex, tree: root}.text("namespace"))
	c.Log = decodeLog(root.Get("log"))
	c.Postgres = decodePostgres(root.Get("postgresql"))
	c.Regent = decodeRegent(root, c.Postgres.DataDir, displacedRunDir)
	if c.Postgres.PgPass == "" && c.Regent.RunDir != "" {
		c.Postgres.PgPass = filepath.Join(c.Regent.RunDir, "pgpass")
	}
	c.REST = decodeREST(root.Get("restapi"))
	c.REST.SidecarPassword = secret(root.At("regent.sidecar_password"))
	c.Ctl = decodeCtl(root.Get("ctl"), c.REST, c.Regent.Compat)
	c.Ctl.ServerName = str(root.At("regent.members_tls_name"), "")
	c.Raft = decodeRaft(root, c.Regent.RunDir)
	c.Etcd3 = decodeEtcd3(root.Get("etcd3"))
	c.Consul = decodeConsul(root.Get("consul"))
	c.Kubernetes = decodeKubernetes(root.Get("kubernetes"), str(root.Get("namespace"), ""))
	c.Bootstrap = decodeBootstrap(root)
	c.Watchdog = decodeWatchdog(root.Get("watchdog"))
	c.Tags = decodeTags(root.Get("tags"))
	for _, name := range storeNames() {
		if root.Get(name) != nil {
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

func decodeRaft(root *yamltree.Node, runDir string) Raft {
	t, own := root.Get("raft"), root.At("regent.raft")
	r := Raft{
		SelfAddr: address(t.Get("self_addr"), Address{}),
		Password: secret(t.Get("password")),
		DataDir:  str(t.Get("data_dir"), ""),

		AcceptPassword: secret(own.Get("accept_password")),
		CertFile:       str(own.Get("certfile"), ""), KeyFile: str(own.Get("keyfile"), ""), CAFile: str(own.Get("cafile"), ""),
	}
	timing := reader{localIndex, own, "regent.raft"}
	r.HeartbeatTimeout = timing.seconds("heartbeat_timeout")
	r.ElectionTimeout = max(timing.seconds("election_timeout"), r.HeartbeatTimeout)
	r.LeaderLeaseTimeout = min(timing.seconds("leader_lease_timeout"), r.HeartbeatTimeout)
	r.BindAddr = address(t.Get("bind_addr"), r.SelfAddr)
	if r.DataDir == "" && runDir != "" {
		r.DataDir = filepath.Join(runDir, "raft")
	}
	for _, s := range stringsOf(t.Get("partner_addrs")) {
		if a, ok := readAddress(s, 0); ok {
			r.PartnerAddrs = append(r.PartnerAddrs, a)
		}
	}
	return r
}

func decodeBootstrap(root *yamltree.Node) Bootstrap {
	t := root.Get("bootstrap")
	b := Bootstrap{
		Present:       t != nil,
		DCS:           []byte("{}"),
		Method:        decodeBootstrapMethod(t),
		PgHBA:         linesOf(t.Get("pg_hba")),
		PostBootstrap: str(t.Get("post_bootstrap"), ""),
		Users:         decodeUsers(t.Get("users")),
	}
	if dcs := firstDynamic(root); dcs != nil {
		b.DCS = dcs.JSON()
	}
	options, _ := readOptions(t.Get("initdb"))
	b.InitDB, _ = splitOptions(options, refusedInitDB)
	return b
}

func decodeWatchdog(t *yamltree.Node) Watchdog {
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

func decodeRegent(root *yamltree.Node, dataDir, displacedRunDir string) Regent {
	t := root.Get("regent")
	table := reader{localIndex, t, "regent"}
	r := Regent{
		Fencing:        Fencing(table.word("fencing")),
		RunDir:         str(t.Get("run_dir"), ""),
		Compat:         table.word("compat"),
		VerifyMembers:  table.boolean("verify_members"),
		JournalMaxSize: table.number("journal.max_size"),
		Router:         decodeRouter(root, func(_, _, _ string) {}),
		PgBouncer:      decodePgBouncer(root, func(_, _, _ string) {}),
		Backup:         decodeBackup(root),
		Bootstrap:      decodeCreation(root, func(_, _, _ string) {}),
		Container:      decodeContainer(root, func(_, _, _ string) {}),
	}
	r.LimitMemberSlots = table.boolean("limit_member_slots")
	r.ReinitIfWALRemoved = table.boolean("reinit_if_wal_removed")
	if r.RunDir == "" && dataDir != "" {
		r.RunDir = cmp.Or(displacedRunDir, dataDir+runDirSuffix)
	}
	r.JournalDir = str(t.At("journal.dir"), "")
	if r.JournalDir == "" && r.RunDir != "" {
		r.JournalDir = filepath.Join(r.RunDir, "journal")
	}
	return r
}
