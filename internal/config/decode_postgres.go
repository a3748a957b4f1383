package config

import (
	"maps"
	"path/filepath"
	"strings"
)

func decodePostgres(t *tree) Postgres {
	r := reader{localIndex, t, "postgresql"}
	p := Postgres{
		ConfigBaseName:                     r.text("config_base_name"),
		BinDir:                             str(t.get("bin_dir"), ""),
		PgPass:                             str(t.get("pgpass"), ""),
		Database:                           r.text("database"),
		UseUnixSocket:                      r.boolean("use_unix_socket"),
		UseUnixSocketRepl:                  r.boolean("use_unix_socket_repl"),
		Parameters:                         settingsOf(t.get("parameters")),
		PgHBA:                              linesOf(t.get("pg_hba")),
		PgIdent:                            linesOf(t.get("pg_ident")),
		CustomConf:                         str(t.get("custom_conf"), ""),
		RecoveryConf:                       settingsOf(t.get("recovery_conf")),
		UsePgRewind:                        r.boolean("use_pg_rewind"),
		RemoveDataDirectoryOnRewindFailure: r.boolean("remove_data_directory_on_rewind_failure"),
		RemoveDataDirectoryOnDiverged:      r.boolean("remove_data_directory_on_diverged_timelines"),
		PgCtlTimeout:                       r.seconds("pg_ctl_timeout"),
		CreateReplicaMethods:               decodeCopyMethods(t),
		Callbacks:                          settingsOf(t.get("callbacks")),
		PrePromote:                         str(t.get("pre_promote"), ""),
		BeforeStop:                         str(t.get("before_stop"), ""),
	}
	if dir := str(t.get("data_dir"), ""); dir != "" {
		p.DataDir = filepath.Clean(dir)
	}
	p.ConfigDir = p.DataDir
	if dir := str(t.get("config_dir"), ""); dir != "" {
		p.ConfigDir = filepath.Clean(dir)
	}
	if listen, ok := readListen(str(t.get("listen"), "")); ok {
		p.ListenAddresses, p.Port = listen.Host, listen.Port
		p.LocalHost = localHost(listen.Host)
		p.ConnectAddress = Address{Host: publishedHost(listen.Host), Port: listen.Port}
	}
	p.ConnectAddress = address(t.get("connect_address"), p.ConnectAddress)
	p.ProxyAddress = address(t.get("proxy_address"), Address{})
	options, _ := readOptions(t.get("basebackup"))
	p.Basebackup, _ = splitOptions(options, refusedBasebackup)
	options, _ = readOptions(t.get("rewind"))
	p.RewindOptions, _ = splitOptions(options, refusedRewind)
	p.KrbSrvName = str(t.get("krbsrvname"), "")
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
	auth := t.get("authentication")
	p.Superuser = decodeCredentials(auth.get("superuser"))
	p.Replication = decodeCredentials(auth.get("replication"))
	p.Rewind, p.HasRewind = p.Superuser, false
	if rewind := auth.get("rewind"); rewind != nil && rewind.kind == kindMap {
		p.Rewind, p.HasRewind = decodeCredentials(rewind), true
	}
	return p
}

func decodeRole(t *tree, role string) RoleSettings {
	m := newParameterMerge("postgresql.parameters_"+role, 0)
	m.add(t.get("parameters_"+role), false)
	s := RoleSettings{Parameters: m.file, PgHBA: linesOf(t.get("pg_hba_" + role)), PgIdent: linesOf(t.get("pg_ident_" + role))}
	maps.Copy(s.Parameters, m.recovery)
	return s
}

// publishedHost chooses, of the hosts where PostgreSQL listens, the one that others are told: the first that they may
// reach.
func publishedHost(hosts string) string {
	list := strings.Split(hosts, ",")
	for i := range list {
		list[i] = strings.TrimSpace(list[i])
	}
	for _, h := range list {
		if h != "" && h != "*" && h != "0.0.0.0" && h != "::" && !thisMachine(h) {
			return h
		}
	}
	return list[0]
}

// thisMachine reports the names and addresses by which a machine reaches itself.
func thisMachine(host string) bool {
	host = strings.ToLower(host)
	return host == "localhost" || strings.HasPrefix(host, "127.") || host == "::1"
}

// localHost chooses where the agent connects to when PostgreSQL listens on hosts.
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
	if first == "" {
		return "localhost"
	}
	return first
}

func decodeCredentials(t *tree) Credentials {
	get := func(name string) string { return str(t.get(name), "") }
	return Credentials{
		Username: get("username"), Password: secret(t.get("password")),
		SSLMode: get("sslmode"), SSLCert: get("sslcert"), SSLKey: get("sslkey"),
		SSLRootCert: get("sslrootcert"), SSLCRL: get("sslcrl"), SSLCRLDir: get("sslcrldir"),
		SSLPassword: secret(t.get("sslpassword")),
		GSSEncMode:  get("gssencmode"), ChannelBinding: get("channel_binding"), SSLNegotiation: get("sslnegotiation"),
	}
}

// settingsOf reads a mapping of scalars; nulls and nested values are left out, and so is
// primary_conninfo, which is always the agent's own and may hold a password.
func settingsOf(t *tree) map[string]string {
	if t == nil || t.kind != kindMap {
		return nil
	}
	m := make(map[string]string, len(t.keys))
	for _, e := range t.keys {
		if e.val.isScalar() && !strings.EqualFold(e.key, "primary_conninfo") {
			m[e.key] = settingText(e.val)
		}
	}
	return m
}

// settingText is a scalar as PostgreSQL wants it. YAML has already made a boolean of
// `on`, so a boolean becomes on or off again, which every GUC of type bool or enum knows.
func settingText(t *tree) string {
	switch t.kind {
	case kindBool:
		if t.b {
			return "on"
		}
		return "off"
	case kindInt, kindFloat:
		if t.num != "" {
			return t.num
		}
	}
	return t.text
}
