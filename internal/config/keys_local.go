package config

import (
	"strings"

	"github.com/pgregent/regent/internal/base/logging"
)

// The settings of the local file, but for the postgresql section (keys_postgresql.go).

func globalKeys() []key {
	return []key{
		{
			path: "scope", typ: tString, env: "SCOPE",
			restart: true, doc: "The cluster's name, the same on every member. Also PostgreSQL's `cluster_name`. Required.",
		},
		{
			path: "name", typ: tString, env: "NAME",
			restart: true, doc: "This member's name, unique in its cluster; the `application_name` of its walreceiver. Required.",
		},
		{
			path: "site", typ: tString, env: "SITE",
			doc: "The zone or data centre of this member or witness. Hosts that may fail together have the same [site](../sites.md). " +
				"With the embedded store, setting or removing it needs a restart of the agent.",
		},
		{
			path: "namespace", typ: tString, def: "/service", env: "NAMESPACE",
			restart: true, doc: "The prefix of all clusters' keys in the DCS. Doubled, leading and trailing slashes are ignored. " +
				"On Kubernetes, see `kubernetes.namespace`.",
		},
		{path: "thread_pool_size", typ: tInt, env: "THREAD_POOL_SIZE", status: moot, doc: "Threads of Patroni's runtime."},
		{path: "thread_stack_size", typ: tSize, env: "THREAD_STACK_SIZE", status: moot, doc: "Threads of Patroni's runtime."},
		{path: "citus", typ: tFree, status: onlyOff, restart: true, doc: "Citus is not supported."},
		{path: "log", typ: tSection, doc: "What is logged, and where."},
		{path: "restapi", typ: tSection, doc: "The HTTP server for health checks and operators."},
		{path: "ctl", typ: tSection, doc: "How commands and other members connect to the REST API."},
		{path: "bootstrap", typ: tSection, doc: "How a new cluster is created. Only a member with this section creates one."},
		{path: "postgresql", typ: tSection, doc: "The PostgreSQL of this member."},
		{path: "watchdog", typ: tSection, doc: "The kernel's watchdog device."},
		{path: "tags", typ: tSection, doc: "Properties of this member, published to the others."},
		{path: "regent", typ: tSection, doc: "Settings that Patroni doesn't have and ignores."},
		{
			path: "watchdog.mode", typ: tEnum, def: "automatic", enum: []string{
				"off", "false", "disable", "disabled", "automatic", "auto", "required", "require",
			}, doc: "`automatic` uses the device if it works, and its timeout ends within the lease. " +
				"With `required`, a member without a working device is never promoted.",
		},
		{path: "watchdog.device", typ: tPath, def: "/dev/watchdog", doc: "The device; PostgreSQL's user must be able to write to it."},
		{
			path: "watchdog.safety_margin", typ: tInt, def: "5",
			limits: between(-1, maxSeconds), doc: "Seconds between the device's timeout and ttl; -1 is half of ttl. " +
				"`required` shortens the timeout while the lease ends sooner, as on Consul. A margin leaves it 5 s or half of ttl.",
		},
		{
			path: "watchdog.driver", typ: tEnum, def: "default", enum: []string{"default", "testing"},
			doc: "`default` is Linux's watchdog interface. `testing` writes to a named pipe, and never reboots the host.",
		},
	}
}

func logKeys() []key {
	levels := []string{"DEBUG", "INFO", "WARN", "WARNING", "ERROR", "FATAL", "CRITICAL"}
	return []key{
		{path: "log.level", typ: tEnum, def: "INFO", env: "LOG_LEVEL", enum: levels, doc: "The least important level that is logged."},
		{
			path: "log.type", typ: tEnum, def: "plain", env: "LOG_TYPE",
			enum: []string{"plain", "json"}, doc: "`plain` text or one JSON object per line.",
		},
		{
			path: "log.traceback_level", typ: tEnum, env: "LOG_TRACEBACK_LEVEL",
			enum: levels, status: moot, doc: "Stack traces of Patroni's runtime.",
		},
		{path: "log.format", typ: tFormat, def: "%(asctime)s %(levelname)s: %(message)s", env: "LOG_FORMAT",
			doc: "Template of a plain line, in Python's form. With `type: json` a list of fields, each a name or `name: key in the record`; " +
				"unset: `time`, `level`, `msg`."},
		{
			path: "log.dateformat", typ: tString, env: "LOG_DATEFORMAT",
			doc: "Template of `asctime`, as of strftime; unset: `2026-01-31 23:59:59,999`.",
		},
		{path: "log.static_fields", typ: tSettings, env: "LOG_STATIC_FIELDS", doc: "Fields added to every JSON record."},
		{
			path: "log.max_queue_size", typ: tInt, def: "1000", env: "LOG_MAX_QUEUE_SIZE", limits: between(1, 1000000),
			doc: "How many lines are buffered while the log's disk or the reader of stderr hangs. Further lines are dropped and counted.",
		},
		{path: "log.dir", typ: tPath, env: "LOG_DIR", doc: "Directory for the log files `patroni.log`, `patroni.log.1` and so on. " +
			"It must exist. If it is unset or not writable, the agent logs to stderr."},
		{path: "log.mode", typ: tString, env: "LOG_MODE", doc: "Permissions of log files, such as `0640`. If unset, the umask decides."},
		{
			path: "log.file_size", typ: tSize, def: "25000000", env: "LOG_FILE_SIZE",
			limits: atLeast(0), doc: "Bytes after which a log file is rotated; 0: never.",
		},
		{
			path: "log.file_num", typ: tInt, def: "4", env: "LOG_FILE_NUM",
			limits: between(0, 100000), doc: "How many rotated files are kept. With 0, the file is never rotated.",
		},
		{
			path: "log.loggers", typ: tSettings, env: "LOG_LOGGERS",
			doc: "Levels of single components: `" + strings.Join(logging.Components(), "`, `") + "`, each with those below it.",
		},
		{
			path: "log.deduplicate_heartbeat_logs", typ: tBool, def: "false", env: "LOG_DEDUPLICATE_HEARTBEAT_LOGS",
			doc: "Do not repeat a status line that is the same as the last one.",
		},
	}
}

func restKeys() []key {
	return []key{
		{
			path: "restapi.listen", typ: tAddr, env: "RESTAPI_LISTEN",
			doc: "Where the server listens; the host may be a name, an address, `[v6]`, `*` or empty. Required.",
		},
		{
			path: "restapi.connect_address", typ: tConnect, fatal: true, def: "= listen",
			env: "RESTAPI_CONNECT_ADDRESS", doc: "The address published to others.",
		},
		{path: "restapi.authentication", typ: tSection, doc: "Credentials that are required for requests that change something."},
		{path: "restapi.authentication.username", typ: tString, env: "RESTAPI_USERNAME", doc: "Basic authentication: user."},
		{path: "restapi.authentication.password", typ: tSecret, env: "RESTAPI_PASSWORD", doc: "Basic authentication: password."},
		{path: "restapi.auth", typ: tSecret, doc: "Old form of both, `user:password`."},
		{
			path: "restapi.certfile", typ: tPath, env: "RESTAPI_CERTFILE",
			doc: "The server's certificate. Setting it turns on HTTPS, with TLS 1.2 or later. A reload reads the files again.",
		},
		{path: "restapi.keyfile", typ: tPath, env: "RESTAPI_KEYFILE", doc: "The certificate's key, when it isn't in the same file."},
		{path: "restapi.keyfile_password", typ: tSecret, env: "RESTAPI_KEYFILE_PASSWORD", doc: "Password of the key."},
		{path: "restapi.cafile", typ: tPath, env: "RESTAPI_CAFILE", doc: "The authorities of client certificates."},
		{
			path: "restapi.ciphers", typ: tString, env: "RESTAPI_CIPHERS",
			doc: "Ciphers for TLS 1.2, in OpenSSL's list format. `regent config validate` names those that are not supported.",
		},
		{path: "restapi.verify_client", typ: tEnum, fatal: true, def: "none", env: "RESTAPI_VERIFY_CLIENT",
			enum: []string{"none", "optional", "required", "off", "false"}, doc: "Who must present a client certificate signed by `cafile`. " +
				"`optional`: requests that change something. `required`: everybody, including load balancers. " +
				"Members present the certificate in the section `ctl`."},
		{
			path: "restapi.allowlist", typ: tStrings, fatal: true, env: "RESTAPI_ALLOWLIST",
			doc: "Addresses, networks and names of the hosts that may make changes. If empty, all may.",
		},
		{
			path: "restapi.allowlist_include_members", typ: tBool, fatal: true, def: "false", env: "RESTAPI_ALLOWLIST_INCLUDE_MEMBERS",
			doc: "Allow changes from the members' API addresses. Other hosts must then be in `allowlist`.",
		},
		{
			path: "restapi.http_extra_headers", typ: tSettings, env: "RESTAPI_HTTP_EXTRA_HEADERS",
			doc: "Headers added to every answer that has headers.",
		},
		{
			path: "restapi.https_extra_headers", typ: tSettings, env: "RESTAPI_HTTPS_EXTRA_HEADERS",
			doc: "Headers added only over TLS. They override those in `http_extra_headers`.",
		},
		{
			path: "restapi.request_queue_size", typ: tInt, def: "5", env: "RESTAPI_REQUEST_QUEUE_SIZE",
			limits: between(0, 4096), status: moot, restart: true, doc: "Listen backlog of Patroni's server.",
		},
		{path: "restapi.thread_pool_size", typ: tInt, status: moot, doc: "Threads of Patroni's server."},
		{
			path: "restapi.server_tokens", typ: tEnum, def: "original",
			env: "RESTAPI_SERVER_TOKENS", enum: []string{"original", "minimal", "productonly"},
			doc: "What the header `Server` shows: name and version, or only the name with `productonly`.",
		},
	}
}

func ctlKeys() []key {
	return []key{
		{path: "ctl.authentication", typ: tSection, def: "restapi's", doc: "Credentials sent to members."},
		{path: "ctl.authentication.username", typ: tString, env: "CTL_USERNAME", doc: "User."},
		{path: "ctl.authentication.password", typ: tSecret, env: "CTL_PASSWORD", doc: "Password."},
		{path: "ctl.auth", typ: tSecret, doc: "Old form of both, `user:password`."},
		{path: "ctl.insecure", typ: tBool, def: "false", env: "CTL_INSECURE", doc: "Don't verify servers' certificates."},
		{path: "ctl.cacert", typ: tPath, def: "restapi.cafile", env: "CTL_CACERT", doc: "CA of servers' certificates."},
		{path: "ctl.certfile", typ: tPath, env: "CTL_CERTFILE", doc: "The client certificate that commands and this member present to other " +
			"members. If it is unset and `regent.compat` is 3.0.4, the certificate in `restapi` is used, as by that Patroni."},
		{path: "ctl.keyfile", typ: tPath, env: "CTL_KEYFILE", doc: "Its key, when it isn't in the same file."},
		{path: "ctl.keyfile_password", typ: tSecret, env: "CTL_KEYFILE_PASSWORD", doc: "The key's password."},
	}
}

func bootstrapKeys() []key {
	return []key{
		{path: "bootstrap.dcs", typ: tFree, doc: "The first dynamic configuration. The member that creates the cluster copies it to the DCS " +
			"once. Later changes here have no effect: use `edit-config`."},
		{path: "bootstrap.method", typ: tString, def: "initdb", doc: "Create the cluster with your own command instead of initdb. " +
			"The value names a section under `bootstrap` that has `command`, and for a restored backup `recovery_conf` or " +
			"`keep_existing_recovery_conf`. Its other keys become arguments. `no_params` leaves out `--scope` and `--datadir`. " +
			"An existing cluster does not need it. See [backup and restore](../by-hand-operate.md#create-a-cluster-from-a-backup)."},
		{
			path: "bootstrap.initdb", typ: tOptions, fatal: true,
			doc: "Options of initdb. These are ignored, with a warning: `pgdata nosync no-sync pwfile sync-only username version`.",
		},
		{
			path: "bootstrap.pg_hba",
			typ:  tLines, doc: "Lines appended to the new cluster's pg_hba.conf, unless `postgresql.pg_hba` replaces it.",
		},
		{path: "bootstrap.users", typ: tFree, doc: "Roles that a new cluster begins with: `NAME: {password: SECRET, options: [createdb]}`. " +
			"Options are attributes of `CREATE ROLE`. (Patroni 4 ignores it.)"},
		{path: "bootstrap.post_bootstrap", typ: tString, doc: "Script that runs once on a new cluster's primary. " +
			"Its last argument is a connection string for the superuser. If it fails, the bootstrap fails."},
		{path: "bootstrap.post_init", typ: tString, doc: "Old name of post_bootstrap."},
	}
}

func tagKeys() []key {
	return []key{
		{path: "tags.nofailover", typ: tBool, def: "false", doc: "Never becomes the primary. Overrides failover_priority."},
		{
			path: "tags.failover_priority", typ: tInt, def: "1",
			doc: "Among members with the same WAL, the highest value is promoted. 0 or less means nofailover.",
		},
		{path: "tags.noloadbalance", typ: tBool, def: "false", doc: "Health checks for replicas answer 503."},
		{path: "tags.clonefrom", typ: tBool, def: "false", doc: "Preferred source of base backups."},
		{path: "tags.nosync", typ: tBool, def: "false", doc: "Never a synchronous standby."},
		{path: "tags.sync_priority", typ: tInt, def: "1", doc: "Order among synchronous candidates; 0 or less is nosync."},
		{path: "tags.replicatefrom", typ: tString, doc: "Member to stream from instead of the primary."},
		{path: "tags.nostream", typ: tBool, def: "false", doc: "Never streams: WAL comes from the archive alone, by restore_command."},
		{path: "tags.*", typ: tScalar, doc: "Shown, and usable as `?tag_KEY=VALUE` in health checks."},
	}
}

func regentKeys() []key {
	return []key{
		{path: "regent.fencing", typ: tEnum, def: "keeper", enum: []string{"keeper", "off"},
			doc: "`keeper` stops the primary before its lease ends, even if the agent is dead. With `off`, two primaries are possible, " +
				"as with Patroni without a watchdog."},
		{path: "regent.reinit_if_wal_removed", typ: tBool, def: "false",
			doc: "Reinitialize this standby if the primary has removed the WAL that it needs, and no archive supplies it. " +
				"Data that has diverged is kept, so no commit is discarded."},
		{path: "regent.limit_member_slots", typ: tBool, def: "false",
			doc: "Give up the slot of another member that does not stream, when the WAL that only it retains here exceeds the free space. " +
				"Without a restore_command, the primary waits until its disk is about to fill. " +
				"A member whose WAL is gone needs the archive or a new copy. Permanent slots and those of consumers are never given up."},
		{path: "regent.verify_members", typ: tBool, def: "false",
			doc: "The agent verifies the certificates of the other members' REST APIs with `ctl.cacert`, as commands do. " +
				"It cannot ask a member whose certificate is not accepted, which can hold up a failover."},
		{path: "regent.members_tls_name", typ: tString,
			doc: "Commands and agents expect this name in the certificate of every member's REST API, instead of the member's address. " +
				"Use it where addresses change, as those of pods do."},
		{path: "regent.run_dir", typ: tPath, def: "DATA_DIR.regent", restart: true, doc: "Directory for the keeper's socket, locks, " +
			"the journal and `postgresql.log`. That log has PostgreSQL's output unless `logging_collector` is on, and takes at most 128 MB. " +
			"The directory must not be inside the data directory. If the data directory's parent is not writable, the default is " +
			"[elsewhere](files.md#where-the-files-are)."},
		{path: "regent.journal", typ: tSection, doc: "The journal of events and decisions."},
		{path: "regent.journal.dir", typ: tPath, def: "RUN_DIR/journal", restart: true, doc: "Its directory."},
		{
			path: "regent.journal.max_size", typ: tSize, def: "64MB",
			limits: atLeast(1 << 20), restart: true, doc: "The journal's total size on disk.",
		},
		{
			path: "regent.compat", typ: tEnum, def: "4.1", enum: []string{"3.0.4", "4.1"}, restart: true,
			doc: "Which Patroni's role names are published and passed to callbacks. `3.0.4` says master where 4.1 says primary.",
		},
		{path: "regent.raft", typ: tSection, doc: "Settings of the embedded store that Patroni's `raft` section does not have."},
		{
			path: "regent.raft.heartbeat_timeout", typ: tSeconds, def: "0.3",
			limits: between(0.05, 10), restart: true, doc: "A voter calls an election after this long without a heartbeat.",
		},
		{
			path: "regent.raft.election_timeout", typ: tSeconds, def: "0.3",
			limits: between(0.05, 10), restart: true, doc: "Time for an election. Not below heartbeat_timeout.",
		},
		{
			path: "regent.raft.leader_lease_timeout", typ: tSeconds, def: "0.3", limits: between(0.02, 10), restart: true,
			doc: "Time without a quorum after which a raft leader steps down. Not above heartbeat_timeout.",
		},
		{
			path: "regent.raft.accept_password",
			typ:  tSecret, doc: "A second cluster secret that is accepted from others, while `raft.password` is being changed.",
		},
		{
			path: "regent.raft.certfile", typ: tPath,
			doc: "Certificate of this node for the store's port, instead of `raft.password`. Files are read again for each connection.",
		},
		{path: "regent.raft.keyfile", typ: tPath, doc: "Its key."},
		{path: "regent.raft.cafile", typ: tPath, doc: "The certificate authorities that sign the certificates of members and operators."},
	}
}
