package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// These configurations have the forms that the operators use, and that a file written by hand rarely has.

// Spilo has the name in the postgresql section, the namespace at the top, and every KUBERNETES_* variable as a key.
const likeSpilo = `
scope: shop
namespace: team
kubernetes:
  labels: {application: db}
  bootstrap_labels: {busy: 'true'}
  leader_label_value: master
  port: tcp://10.0.0.1:443
  port_443_tcp_addr: 10.0.0.1
  service_host: 10.0.0.1
restapi: {listen: ':8008', connect_address: '10.1.0.5:8008'}
bootstrap:
  post_init: /bin/true "a role"
  method: copy
  copy: {command: '/bin/true --until="noon today"', recovery_conf: {recovery_target_inclusive: false}}
  dcs: {postgresql: {parameters: {wal_level: hot_standby, max_connections: '50'}}}
postgresql:
  name: shop-0
  listen: '*:5432'
  connect_address: 10.1.0.5:5432
  data_dir: /volume/data
  use_unix_socket_repl: true
  authentication: {superuser: {username: postgres, password: one}, replication: {username: copier, password: two}}
  create_replica_method: [fetch]
  fetch: {command: /bin/true, retries: 2, no_leader: 1}
`

// Crunchy's operator mounts two files in a directory. The second has empty sections, and variables give the addresses.
const (
	likeCrunchyCluster = `
scope: shop
kubernetes: {namespace: team, use_endpoints: true, scope_label: example.com/scope, role_label: example.com/role}
restapi: {keyfile: null}
watchdog: {mode: "off"}
log: {type: json, mode: "0660", file_num: 1}
postgresql: {authentication: {replication: {username: _copier}, rewind: {username: _copier}}}
bootstrap: {dcs: {postgresql: {use_slots: false}}}
`
	likeCrunchyInstance = `
kubernetes: {}
restapi: {}
tags: {}
bootstrap: {method: moved, moved: {command: '/bin/mv "/volume/a" "/volume/data"', no_params: "true"}}
postgresql:
  use_unix_socket: true
  basebackup: [waldir=/volume/wal]
  create_replica_methods: [fetch, basebackup]
  fetch: {command: "'/bin/true' '--'", keep_data: true, no_leader: true, no_params: true}
`
	likeCrunchyVariables = `PATRONI_NAME=shop-0 PATRONI_POSTGRESQL_DATA_DIR=/volume/data PATRONI_POSTGRESQL_CONFIG_DIR=/volume/data
		PATRONI_POSTGRESQL_LISTEN=*:5432 PATRONI_POSTGRESQL_CONNECT_ADDRESS=shop-0.pods:5432
		PATRONI_RESTAPI_LISTEN=*:8008 PATRONI_RESTAPI_CONNECT_ADDRESS=shop-0.pods:8008`
)

func TestTheOperatorsConfigurationsAreValid(t *testing.T) {
	for name, tc := range map[string]struct {
		files     map[string]string
		variables string
	}{
		"Zalando": {map[string]string{"member.yml": likeSpilo}, ""},
		"Crunchy": {map[string]string{"~1.yaml": likeCrunchyCluster, "~2.yaml": likeCrunchyInstance}, likeCrunchyVariables},
	} {
		dir := t.TempDir()
		for file, text := range tc.files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		c, err := Load(dir, strings.Fields(tc.variables))
		if err != nil {
			t.Fatal(err)
		}
		for _, p := range Validate(c, Support{Stores: []string{"kubernetes"}}) {
			if p.Severity == Error {
				t.Errorf("%s: %v", name, p)
			}
		}
		if k := c.Kubernetes; c.Name != "shop-0" || k.Namespace != "team" && k.OtherNamespace != "team" {
			t.Errorf("%s: the member %q has %+v", name, c.Name, k)
		}
	}
}
