package pgmgr

import (
	"fmt"
	"strings"
	"testing"
)

func TestWALToKeep(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		version  int
		given    map[string]string
		want     string
		warnings int
	}{
		{150000, nil, "wal_keep_size=128MB", 0},
		{120000, nil, "wal_keep_segments=8", 0},
		{150000, map[string]string{"wal_keep_segments": "10"}, "wal_keep_size=160MB", 0},
		{120000, map[string]string{"wal_keep_size": "1GB"}, "wal_keep_segments=64", 0},
		{150000, map[string]string{"wal_keep_size": "1kB"}, "wal_keep_size=128MB", 1},
		{150000, map[string]string{"wal_keep_size": "2 GB"}, "wal_keep_size=2048MB", 0},
	} {
		params, warnings := Config{Parameters: c.given}.ServerParameters(c.version)
		got := "wal_keep_size=" + params["wal_keep_size"]
		if c.version < 130000 {
			got = "wal_keep_segments=" + params["wal_keep_segments"]
		}
		if got != c.want || len(warnings) != c.warnings {
			t.Errorf("%d %v: %s %q, want %s", c.version, c.given, got, warnings, c.want)
		}
	}
}

func TestConfigValidate(t *testing.T) {
	t.Parallel()
	good := Config{
		DataDir: "/d", RunDir: "/r", Name: "a", Port: 1, Superuser: Credentials{Username: "p"}, Replication: Credentials{Username: "r"},
	}
	if err := good.Validate(); err != nil {
		t.Fatalf("a good configuration: %v", err)
	}
	for what, change := range map[string]func(*Config){
		"isn't an absolute path":    func(c *Config) { c.DataDir = "d" },
		"inside the data directory": func(c *Config) { c.RunDir = "/d/run" },
		"no name":                   func(c *Config) { c.Name = "" },
		"out of range":              func(c *Config) { c.Port = 70000 },
		"superuser":                 func(c *Config) { c.Superuser.Username = "" },
		"replication user":          func(c *Config) { c.Replication.Username = "" },
		"set by Regent":             func(c *Config) { c.Basebackup = []Option{{Name: "pgdata"}} },
	} {
		bad := good
		change(&bad)
		if err := bad.Validate(); err == nil || !strings.Contains(err.Error(), what) {
			t.Errorf("want a problem with %q, got %v", what, err)
		}
	}
	if text := fmt.Sprintf("%v %+v %#v", good, good, Credentials{Password: "hush"}); strings.Contains(text, "hush") {
		t.Error("a password is printed")
	}
}
