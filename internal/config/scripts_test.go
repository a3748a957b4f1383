package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config/yamltree"
)

func TestScriptsThatAreNotHereAreNamed(t *testing.T) {
	dir := t.TempDir()
	here := filepath.Join(dir, "move address")
	if err := os.WriteFile(here, []byte("#!/bin/sh\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "text"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	v := validator{c: &Config{}, root: yamltree.NewMap(yamltree.Pos{})}
	v.c.Postgres.BeforeStop = `"unclosed`
	v.c.Postgres.Callbacks = map[string]string{
		"on_start": `"` + here + `" eth0`, "on_stop": filepath.Join(dir, "text"), "on_reload": "sh -c true",
		"on_restart": "no-such-program",
	}
	v.scripts(true)
	v.scripts(false)
	var found []string
	for _, p := range v.problems {
		if p.Severity != Warning {
			t.Errorf("%v keeps the agent from starting", p)
		}
		found = append(found, p.Path)
	}
	if got, want := strings.Join(found,
		" "), "postgresql.callbacks.on_restart postgresql.callbacks.on_stop postgresql.before_stop"; got != want {
		t.Errorf("named are %s, not %s", got, want)
	}
}

func TestProgramsThatGoWithPatroniAreNamed(t *testing.T) {
	c, err := Load("", []string{`PATRONI_CONFIGURATION=
scope: patroni_aws
bootstrap:
  barman: {command: /usr/bin/patroni_barman recover}
  dcs: {postgresql: {callbacks: {on_stop: python3 -m patroni.scripts.aws}}}
postgresql:
  callbacks: {on_start: patroni_aws, on_stop: /opt/patroni_aws.sh, on_reload: my_patroni_aws}
  wal_e: {command: envdir /etc/wal-e patroni_wale_restore}
  patroni_wale_restore: {retries: 2}
  patroni_barman: {command: own}
`})
	if err != nil {
		t.Fatal(err)
	}
	var found []string
	for _, p := range PatronisPrograms(c) {
		found = append(found, p.Path)
	}
	const want = "bootstrap.barman.command bootstrap.dcs.postgresql.callbacks.on_stop " +
		"postgresql.callbacks.on_start postgresql.wal_e.command postgresql.patroni_wale_restore"
	if got := strings.Join(found, " "); got != want {
		t.Errorf("named are %s, not %s", got, want)
	}
}
