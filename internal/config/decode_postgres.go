package config

import (
	"cmp"
	"maps"
	"path/filepath"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
)

func decodePostgres(t *yamltree.Node) Postgres {
	r := reader{localIndex, t, "postgresql"}
	p := Postgres{
		ConfigBaseName:                     r.text("config_base_name"),
		BinDir:                             str(t.Get("bin_dir"), ""),
		PgPass:                             str(t.Get("pgpass"), ""),
		Database:                           r.text("database"),
		UseUnixSocket:                      r.boolean("use_unix_socket"),
		UseUnixSocketRepl:                  r.boolean("use_unix_socket_repl"),
		Parameters:                         settingsOf(t.Get("parameters")),
		PgHBA:                              linesOf(t.Get("pg_hba")),
		PgIdent:                            linesOf(t.Get("pg_ident")),
		CustomConf:                         str(t.Get("custom_conf"), ""),
		RecoveryConf:                       settingsOf(t.Get("recovery_conf")),
		UsePgRewind:                        r.boolean("use_pg_rewind"),
		RemoveDataDirectoryOnRewindFailure: r.boolean("remove_data_directory_on_rewind_failure"),
		RemoveDataDirectoryOnDiverged:      r.boolean("remove_data_directory_on_diverged_timelines"),
		PgCtlTimeout:                       r.seconds("pg_ctl_timeout"),
		CreateReplicaMethods:               decodeCopyMethods(t),
		Callbacks:                          settingsOf(t.Get("callbacks")),
		PrePromote:                         str(t.Get("pre_promote"), ""),
		BeforeStop:                         str(t.Get("before_stop"), ""),
	}
	if dir := str(t.Get("data_dir"), ""); dir != "" {
		p.DataDir = filepath.Clean(dir)
	}
	p.ConfigDir = p.DataDir
	if dir := str(t.Get("config_dir"), ""); dir != "" {
		p.ConfigDir = filepath.Clean(dir)
	}
	if listen, ok := readListen(str(t.Get("listen"), "")); ok {
		p.ListenAddresses, p.Port = listen.Host, listen.Port
		p.LocalHost = localHost(listen.Host)
		p.ConnectAddress = Address{Host: publishedHost(listen.Host), Port: listen.Port}
	}
	p.ConnectAddress = address(t.Get("connect_address"), p.ConnectAddress)
	p.ProxyAddress = address(t.Get("proxy_address"), Address{})
	options, _ := readOptions(t.Get("basebackup"))
	p.Basebackup, _ = splitOptions(options, refusedBasebackup)
	options, _ = readOptions(t.Get("rewind"))
	p.RewindOptions, _ = splitOptions(options, refusedRewind)
	p.KrbSrvName = str(t.Get("krbsrvname"), "")
	p.Primary, p.Replica = decodeRole(t, "primary"), decodeRole(t, "replica")
	p.StandbyLeader = decodeRole(t, "standby_leader")
	for _, program := range localIndex.children("postgresql.bin_name") {
		if name := r.text("bin_name." + program); name != program {
			if p.BinName == nil {
				p.BinName = map[string]string{}
			}
			p.BinName[program] = name
		}
	}
	auth := t.Get("authentication")
	p.Superuser = decodeCredentials(auth.Get("superuser"))
	p.Replication = decodeCredentials(auth.Get("replication"))
	p.Rewind, p.HasRewind = p.Superuser, false
	if rewind := auth.Get("rewind"); rewind.IsMap() {
		p.Rewind, p.HasRewind = decodeCredentials(rewind), true
	}
	return p
}

func decodeRole(t *yamltree.Node, role string) pgmgr.Own {
	m := newParameterMerge("postgresql.parameters_"+role, 0)
	m.add(t.Get("parameters_"+role), false)
	s := pgmgr.Own{Parameters: m.file, PgHBA: linesOf(t.Get("pg_hba_" + role)), PgIdent: linesOf(t.Get("pg_ident_" + role))}
	maps.Copy(s.Parameters, m.recovery)
	return s
}

// publishedHost returns the listen address to publish: the first one that other hosts can reach.
func publishedHost(hosts string) string {
	list := strings.Split(hosts, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	for _, h := range list {
		if h != "" && h != "*" && h != "0.0.0.0" && h != "::" && !isLoopbackHost(h) {
			return h
		}
	}
	return list[0]
}

// isLoopbackHost reports whether a name or address refers to the local host.
func isLoopbackHost(host string) bool {
	host = strings.ToLower(host)
	return host == "localhost" || strings.HasPrefix(host, "127.") || host == "::1"
}

// localHost returns the address that the agent connects to when PostgreSQL listens on hosts.
func localHost(hosts string) string {
	first := ""
	for i, h := range strings.Split(hosts, ",") {
		h = strings.Trim(strings.TrimSpace(h), "[]")
		switch strings.ToLower(h) {
		case "*", "localhost":
			return "localhost"
		case "0.0.0.0":
			h = "127.0.0.1"
		case "::":
			h = "::1"
		}
		if i == 0 {
			first = h
		}
	}
	return cmp.Or(first, "localhost")
}

func decodeCredentials(t *yamltree.Node) Credentials {
	get := func(name string) string { return str(t.Get(name), "") }
	return Credentials{
		Username: get("username"), Password: secret(t.Get("password")),
		SSLMode: get("sslmode"), SSLCert: get("sslcert"), SSLKey: get("sslkey"),
		SSLRootCert: get("sslrootcert"), SSLCRL: get("sslcrl"), SSLCRLDir: get("sslcrldir"),
		SSLPassword: secret(t.Get("sslpassword")),
		GSSEncMode:  get("gssencmode"), ChannelBinding: get("channel_binding"), SSLNegotiation: get("sslnegotiation"),
	}
}

// settingsOf reads a mapping of scalars; nulls and nested values are left out, and so is
// primary_conninfo, which is always the agent's own and may hold a password.
func settingsOf(t *yamltree.Node) map[string]string {
	if !t.IsMap() {
		return nil
	}
	m := make(map[string]string, len(t.Keys))
	for _, e := range t.Keys {
		if e.Value.IsScalar() && !strings.EqualFold(e.Key, "primary_conninfo") {
			m[e.Key] = settingText(e.Value)
		}
	}
	return m
}

// settingText formats a scalar for PostgreSQL. YAML has already turned `on` into a boolean, so a boolean becomes on or
// off again, which every parameter of type bool or enum accepts.
func settingText(t *yamltree.Node) string {
	switch t.Kind {
	case yamltree.Bool:
		if t.Bool {
			return "on"
		}
		return "off"
	case yamltree.Int, yamltree.Float:
		if t.Num != "" {
			return t.Num
		}
	}
	return t.Text
}
