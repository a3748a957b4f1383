package config

import "strings"

// These are the stores' sections. A store that isn't built in is refused as a whole, so its rows matter only for the
// reference and for its variables.

// storeNames in the order in which Patroni looks for them when several are given.
func storeNames() []string {
	return []string{"consul", "etcd", "etcd3", "exhibitor", "kubernetes", "raft", "zookeeper"}
}

func storeKeys() []key {
	rows := []key{
		{
			path: "raft", typ: tSection, restart: true,
			doc: "The embedded store. It has the same keys as Patroni's Raft, but cannot join a Raft cluster of Patroni.",
		},
		{
			path: "raft.self_addr", typ: tAddr, env: "RAFT_SELF_ADDR",
			restart: true, doc: "This node's address as the others reach it. Required.",
		},
		{
			path: "raft.bind_addr", typ: tAddr, def: "= self_addr", env: "RAFT_BIND_ADDR",
			restart: true, doc: "Where to listen, if not on self_addr.",
		},
		{path: "raft.partner_addrs", typ: tStrings, env: "RAFT_PARTNER_ADDRS", restart: true, doc: "The other nodes' addresses."},
		{
			path: "raft.data_dir", typ: tPath, def: "RUN_DIR/raft", env: "RAFT_DATA_DIR",
			restart: true, doc: "The store's directory. It must not be inside the data directory.",
		},
		{path: "raft.password", typ: tSecret, env: "RAFT_PASSWORD", doc: "The store's shared secret. " +
			"With it, the port uses TLS and nodes authenticate each other. Without it, the port is unencrypted and open. " +
			"Setting or removing it needs a restart."},
	}
	for k := range strings.FieldsSeq(
		"min_timeout max_timeout connection_timeout append_entries_period connection_retry_time leader_fallback_timeout") {
		rows = append(rows, key{
			path: "raft." + k, typ: tSeconds, env: "RAFT_" + strings.ToUpper(k), status: moot,
			doc: "Timing of Patroni's raft; see `regent.raft`.",
		})
	}
	etcd := "host hosts url proxy srv discovery_srv srv_domain srv_suffix use_proxies protocol username password cacert cert key"
	for _, s := range []struct{ name, keys, doc string }{
		{"etcd", etcd, "etcd, API version 2."},
		{"etcd3", etcd + " key_password", "etcd, API version 3."},
		{"consul", "host url port scheme token verify cacert cert key dc consistency checks register_service service_tags " +
			"service_check_interval service_check_tls_server_name", "Consul."},
		{"zookeeper", "hosts use_ssl cacert cert key key_password verify set_acls auth_data exhibitor", "ZooKeeper."},
		{"exhibitor", "hosts port poll_interval", "ZooKeeper through Exhibitor."},
	} {
		rows = append(rows, key{path: s.name, typ: tSection, restart: true, doc: s.doc})
		for k := range strings.FieldsSeq(s.keys) {
			reloads := k == "token" || k == "username" || k == "password" || strings.Contains(k, "service")
			row := key{
				path: s.name + "." + k, typ: storeKeyType(k), def: storeKeyDefaults()[s.name+"."+k], env: strings.ToUpper(s.name + "_" + k),
				restart: !reloads, doc: storeKeyDocs()[s.name+"."+k],
			}
			if row.typ == tSeconds {
				row.limits = atLeast(0.001)
			}
			rows = append(rows, row)
		}
	}
	return append(rows, kubernetesKeys()...)
}

func storeKeyDefaults() map[string]string {
	return map[string]string{
		"etcd3.protocol": "http", "etcd3.use_proxies": "false",
		"consul.scheme": "http", "consul.verify": "true", "consul.consistency": "default", "consul.register_service": "false",
		"consul.service_check_interval": "5",
	}
}

func storeKeyType(name string) typ {
	switch name {
	case "password", "token", "key_password":
		return tSecret
	case "use_proxies", "verify", "use_ssl", "register_service":
		return tBool
	case "hosts", "checks", "service_tags":
		return tStrings
	case "set_acls", "auth_data", "exhibitor":
		return tFree
	case "port", "poll_interval":
		return tInt
	case "service_check_interval":
		return tSeconds
	default:
		return tString
	}
}

// storeKeyDocs are the meanings of the keys of stores that are built in.
func storeKeyDocs() map[string]string {
	return map[string]string{
		"etcd3.host": "A server, as host:port (default port 2379). Only the first that is set of proxy, url, srv, " +
			"hosts and host is used.",
		"etcd3.hosts":         "Servers. One reachable server is enough, because etcd reports the others.",
		"etcd3.url":           "A server as a URL, with protocol, and user and password if any.",
		"etcd3.proxy":         "A proxy's URL; etcd's own addresses are not used.",
		"etcd3.srv":           "A domain whose SRV records name the servers.",
		"etcd3.srv_suffix":    "Added to the records' service names: `_etcd-client-SUFFIX`.",
		"etcd3.discovery_srv": "Old name of srv.",
		"etcd3.srv_domain":    "Old name of srv.",
		"etcd3.use_proxies":   "The hosts are proxies: use them alone, whatever addresses etcd names.",
		"etcd3.protocol":      "http, or https where etcd speaks TLS.",
		"etcd3.username":      "User, if etcd asks for one.",
		"etcd3.password":      "That user's password.",
		"etcd3.cacert":        "The authority of the servers' certificates; else the system's.",
		"etcd3.cert":          "The client certificate, if etcd requires one. It is read again for each connection.",
		"etcd3.key":           "Its key, if it isn't in the same file.",
		"etcd3.key_password":  "The password of an encrypted key.",
		"consul.host":         "An agent, host or host:port (8500); 127.0.0.1 by default.",
		"consul.url":          "The agent as a URL; replaces host, port and scheme.",
		"consul.port":         "Port, if host has none.",
		"consul.scheme":       "http, or https where Consul speaks TLS.",
		"consul.token": "A token with write access to the cluster's keys and to sessions. " +
			"With register_service, it also needs access to the service and the agent.",
		"consul.verify": "Verify the server's certificate.",
		"consul.cacert": "The authority of the server's certificate; else the system's.",
		"consul.cert":   "The client certificate, if Consul requires one. It is read again for each connection.",
		"consul.key":    "Its key, if it isn't in the same file.",
		"consul.dc":     "Datacenter, if not the agent's own.",
		"consul.consistency": "`default` and `consistent` both confirm each read with a majority. " +
			"With `stale`, watches and displayed data can be out of date, but decisions still use consistent reads.",
		"consul.checks":                        "Checks of the agent's node that end the member's session when they fail. None by default.",
		"consul.register_service":              "Announce the member as a service named after the scope, tagged with its role.",
		"consul.service_tags":                  "Further tags of the service.",
		"consul.service_check_interval":        "How often Consul asks the member's REST API for its role.",
		"consul.service_check_tls_server_name": "The name that the REST API's certificate must have.",
	}
}
