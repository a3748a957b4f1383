package config

import "strings"

// postgresqlKeys are the keys of the postgresql section that are allowed in both the local file and /config. The local
// value wins.
func postgresqlKeys() []key {
	rows := []key{
		{path: "postgresql.parameters", typ: tSettings, doc: "PostgreSQL's parameters. Values in the member's file override the dynamic " +
			"configuration. Parameters that must be equal on all members, such as `max_connections` and `wal_level`, are taken only from the " +
			"dynamic configuration."},
		{path: "postgresql.pg_hba", typ: tLines, doc: "The complete pg_hba.conf."},
		{path: "postgresql.pg_ident", typ: tLines, doc: "The complete pg_ident.conf."},
		{path: "postgresql.custom_conf", typ: tPath, doc: "Included instead of postgresql.base.conf."},
		{
			path: "postgresql.recovery_conf", typ: tSettings,
			doc: "`restore_command` and other recovery settings. Recovery targets are ignored: a member follows the primary.",
		},
		{path: "postgresql.use_pg_rewind", typ: tBool, def: "false", doc: "Repair a diverged data directory with pg_rewind."},
		{
			path: "postgresql.remove_data_directory_on_rewind_failure", typ: tBool, def: "false",
			doc: "Reinitialize the member if pg_rewind fails or cannot help. Needs use_pg_rewind.",
		},
		{
			path: "postgresql.remove_data_directory_on_diverged_timelines", typ: tBool, def: "false",
			doc: "Reinitialize the member if it has diverged and pg_rewind cannot help.",
		},
		{path: "postgresql.pg_ctl_timeout", typ: tSeconds, def: "60", limits: atLeast(0), doc: "How long a start or stop may take."},
		{path: "postgresql.create_replica_methods", typ: tStrings, def: "basebackup", doc: "Methods to create a standby, tried in order. " +
			"Each is `basebackup`, or the name of a section under `postgresql`. Such a section has `command`, arguments, " +
			"and optionally `keep_data` (do not empty the data directory first), `no_leader` (also try while there is no leader) and " +
			"`no_params`. See [backup and restore](../by-hand-operate.md#new-members-from-the-backup)."},
		{path: "postgresql.create_replica_method", typ: tStrings, doc: "Old name of create_replica_methods."},
		{path: "postgresql.basebackup", typ: tOptions, doc: "Options of pg_basebackup."},
		{path: "postgresql.rewind", typ: tOptions, doc: "Options of pg_rewind."},
		{path: "postgresql.callbacks", typ: tSection, doc: "Scripts run when PostgreSQL changes its state."},
		{path: "postgresql.pre_promote", typ: tString, doc: "Script that may veto a promotion."},
		{path: "postgresql.before_stop", typ: tString, doc: "Script run before PostgreSQL is stopped."},
		{
			path: "postgresql.parameters_primary", typ: tSettings,
			doc: "Settings of the primary only, merged over `parameters`. What needs a restart shows as pending after a change of role.",
		},
		{path: "postgresql.parameters_replica", typ: tSettings, doc: "The same for replicas."},
		{path: "postgresql.parameters_standby_leader", typ: tSettings, doc: "The same for the leader of a `standby_cluster`."},
	}
	for _, file := range []string{"pg_hba", "pg_ident"} {
		for _, role := range []string{"primary", "replica", "standby_leader"} {
			k := key{path: "postgresql." + file + "_" + role, typ: tLines, doc: "Replaces " + file + " for that role."}
			rows = append(rows, k)
		}
	}
	for _, cb := range []string{"on_start", "on_stop", "on_restart", "on_reload", "on_role_change"} {
		rows = append(rows, key{path: "postgresql.callbacks." + cb, typ: tString, doc: "Script with arguments ACTION ROLE SCOPE."})
	}
	return rows
}

// localPostgresqlKeys apply only in the local file.
func localPostgresqlKeys() []key {
	rows := []key{
		{
			path: "postgresql.listen", typ: tListen, env: "POSTGRESQL_LISTEN",
			doc: "Becomes listen_addresses and port. The first address is used for local connections. Required.",
		},
		{
			path: "postgresql.connect_address", typ: tConnect, fatal: true, def: "= listen",
			env: "POSTGRESQL_CONNECT_ADDRESS", doc: "The address published to others.",
		},
		{
			path: "postgresql.proxy_address", typ: tAddr, env: "POSTGRESQL_PROXY_ADDRESS",
			doc: "Address of a pooler, published as proxy_url in the member's key.",
		},
		{path: "postgresql.data_dir", typ: tPath, env: "POSTGRESQL_DATA_DIR", restart: true, doc: "The data directory. Required."},
		{path: "postgresql.config_dir", typ: tPath, def: "= data_dir", env: "POSTGRESQL_CONFIG_DIR", restart: true,
			doc: "The directory of postgresql.conf, pg_hba.conf and pg_ident.conf. The agent's user must be able to write there. " +
				"A server that was started with other files shows a pending restart."},
		{
			path: "postgresql.config_base_name", typ: tString, def: "postgresql",
			restart: true, doc: "Name of the configuration file, without .conf.",
		},
		{path: "postgresql.bin_dir", typ: tPath, def: "$PATH", env: "POSTGRESQL_BIN_DIR", doc: "The directory of PostgreSQL's binaries."},
		{path: "postgresql.bin_name", typ: tSection, doc: "Alternative names of PostgreSQL's binaries."},
		{path: "postgresql.pgpass", typ: tPath, def: "RUN_DIR/pgpass", env: "POSTGRESQL_PGPASS",
			doc: "Password file of the member's own connections. (Patroni's default is ~/pgpass, which two members of one user would share.)"},
		{path: "postgresql.database", typ: tString, def: "postgres", doc: "Database of the agent's connections."},
		{path: "postgresql.krbsrvname", typ: tString, doc: "PostgreSQL's service name in Kerberos, for all logins."},
		{path: "postgresql.authentication", typ: tSection, doc: "The roles that the agents use. `replication` is required. " +
			"Without `superuser`, the agent logs in as the operating system's user without a password, which is useful with `use_unix_socket`."},
		{path: "postgresql.use_unix_socket", typ: tBool, def: "false", doc: "Connect locally through the first unix_socket_directories."},
		{path: "postgresql.use_unix_socket_repl", typ: tBool, def: "false", doc: "The same for local replication connections."},
		{path: "postgresql.use_slots", typ: tBool, status: moot, doc: "Applies only in the dynamic configuration."},
	}
	for _, bin := range []string{"pg_ctl", "initdb", "pg_controldata", "pg_basebackup", "postgres", "pg_isready", "pg_rewind"} {
		k := key{
			path: "postgresql.bin_name." + bin, typ: tString, def: bin,
			env: "POSTGRESQL_BIN_" + strings.ToUpper(bin), doc: "Name of " + bin + ".",
		}
		switch bin {
		case "pg_ctl", "pg_isready":
			k.status, k.doc = moot, "Regent never runs this binary."
		case "postgres":
			k.doc += " It, or what it links to, must be called postgres, after a distribution's name and a dash or before a version " +
				"(`edb-postgres`, `postgres-15`): the keeper knows the server's processes by that."
		}
		rows = append(rows, k)
	}
	return rows
}

// authenticationKeys returns the same keys for each of the three roles.
func authenticationKeys() []key {
	var rows []key
	for _, role := range []struct{ name, doc string }{
		{"superuser", "Used for all local connections. initdb creates it."},
		{"replication", "Used by replicas."},
		{"rewind", "Used by pg_rewind. If unset, the superuser is used."},
	} {
		section := "postgresql.authentication." + role.name
		rows = append(rows, key{path: section, typ: tSection, doc: role.doc})
		for _, name := range credentialKeys() {
			k := key{path: section + "." + name, typ: tString, env: strings.ToUpper(role.name + "_" + name)}
			switch name {
			case "username":
				k.doc = "User."
			case "password":
				k.typ, k.doc = tSecret, "Secret."
			case "sslpassword":
				k.typ, k.doc = tSecret, "Password of an encrypted `sslkey`."
				if role.name == "replication" {
					k.doc += " PostgreSQL's own log shows it when a standby is pointed to another primary."
				}
			default:
				k.doc = "libpq's parameter of that name."
			}
			rows = append(rows, k)
		}
	}
	return rows
}

func credentialKeys() []string {
	return strings.Fields("username password sslmode sslcert sslkey sslpassword sslrootcert sslcrl sslcrldir " +
		"gssencmode channel_binding sslnegotiation")
}
