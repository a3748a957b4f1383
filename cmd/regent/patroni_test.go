package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// fileWithBinaries writes a member's file whose bin_dir has all required binaries. It applies each pair of replacements
// to the file.
func fileWithBinaries(t *testing.T, pairs ...string) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "file") // t.TempDir has the test's name, which leaves no room for a socket's path
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	for name := range strings.FieldsSeq("postgres initdb pg_ctl pg_controldata pg_basebackup pg_isready pg_rewind pg_waldump") {
		if err := os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\necho 'postgres (PostgreSQL) 15.1'\n"), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	text := strings.NewReplacer(pairs...).Replace(strings.Replace(memberFile(dir), "  data_dir:", "  bin_dir: "+dir+"\n  data_dir:", 1))
	path := filepath.Join(dir, "patroni.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A provisioning script that passed with Patroni still passes, and gets Regent's doubts as warnings. Under its own name
// Regent stays strict.
func TestValidateConfigPassesWhatPatroniPasses(t *testing.T) {
	const top, pg, dcs = "scope: demo\n", "postgresql:\n", "ttl: 30"
	for _, c := range []struct {
		old, new, says string
		code           int
	}{
		{top, top + "log: {static_fields: {app: pg}}\n", "log.static_fields", 0},
		{top, top + "ctl: {cacert: /not/there/yet.pem}\n", "ctl.cacert", 0},
		{pg, pg + "  callbacks: {on_start: /not/there/yet}\n", "postgresql.callbacks.on_start", 0},
		{pg, pg + "  create_replica_methods: [pgbackrest, basebackup]\n", "postgresql.create_replica_methods", 0},
		{pg, pg + "  max_connections: 200\n", "postgresql.max_connections", 0},
		{pg, pg + "  basebackup: [format: t]\n", "postgresql.basebackup", 0},
		{dcs, dcs + ", standby_cluster: {host: ''}", "bootstrap.dcs.standby_cluster", 0},
		{dcs, dcs + ", slots: {cdc: {type: logical, database: a, plugin: pgoutput}}", "bootstrap.dcs.slots.cdc", 0},
		{dcs, dcs + ", postgresql: {parameters: {max_connections: 5}}", "bootstrap.dcs.postgresql.parameters.max_connections", 0},
		{pg, pg + "  use_pg_rewind: perhaps\n", "postgresql.use_pg_rewind", 1},
		{"connect_address: 127.0.0.1:18432", "connect_address: 0.0.0.0:18432", "postgresql.connect_address", 1},
		{"bin_dir: ", "bin_dir: /not/there", "postgresql.bin_dir", 1},
		{"/data\n", "\n", "postgresql.data_dir", 1},
		{top, top + "citus: {group: 0, database: citus}\n", "citus", 1},
	} {
		t.Run(c.says, func(t *testing.T) {
			file := fileWithBinaries(t, c.old, c.new)
			line := "\n" + map[int]string{0: "warning: "}[c.code] + c.says
			if out, code := call(t, "patroni", "--validate-config", "-i", file); code != c.code || !strings.Contains("\n"+out, line) {
				t.Errorf("exit %d, want %d: %s", code, c.code, out)
			}
			if out, code := call(t, "regent", "agent", "--validate-config", "-i", file); code != 1 {
				t.Errorf("as regent: exit %d: %s", code, out)
			}
		})
	}
}

func memberFile(dir string) string {
	return `scope: demo
name: pg01
restapi: {listen: "127.0.0.1:18008", connect_address: "127.0.0.1:18008"}
raft: {self_addr: "127.0.0.1:18101", data_dir: ` + dir + `/raft, password: s3}
bootstrap: {dcs: {ttl: 30}}
postgresql:
  listen: 127.0.0.1:18432
  connect_address: 127.0.0.1:18432
  data_dir: ` + dir + `/data
  authentication: {superuser: {username: postgres, password: p}, replication: {username: repl, password: p}}
regent: {run_dir: ` + dir + `/run}
`
}
