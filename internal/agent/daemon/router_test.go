package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestARoutersFileIsUnderstoodOrRefused(t *testing.T) {
	const good = "scope: shop\nregent:\n  router:\n    members: [pg1]\n    wait: 5\n"
	for _, c := range []struct{ from, to, want string }{
		{"", "", "at http://pg1:8008.\n127.0.0.1:5000 leads to the primary.\nUp to 10000 connections"},
		{"[pg1]", "[]", "members"},
		{"[pg1]", `["http://me:secret@pg1"]`, "not the address of a REST API"},
		{"scope: shop\n", "", "scope"},
		{"wait: 5", "wait: 2min", "for 2m0s at most"},
		{"wait: 5", "wait: soon", "regent.router.wait"},
		{"wait: 5", "max_connections: 0", "regent.router.max_connections"},
		{"wait: 5", "listen: 5000", "host:port"},
		{"wait: 5", "listen: localhost:0", "host:port"},
		{"wait: 5", "listen_read: localhost:1", "listen_reads"},
		{"wait: 5", "listen_reads: '[::1]:5001'", "[::1]:5001 leads to the standbys that pass /replica,"},
		{"wait: 5", "listen_reads: 127.0.0.1:5000", "same address as listen"},
		{"wait: 5", "read_check: /primary", "not a health check for standbys"},
		{"wait: 5", "read_check: /replica?lag=10mb", "is not a size"},
		{"  router:", "router:", "no section `router:` below `regent:`"},
	} {
		path := filepath.Join(t.TempDir(), "router.yml")
		if err := os.WriteFile(path, []byte(strings.Replace(good, c.from, c.to, 1)), 0o600); err != nil {
			t.Fatal(err)
		}
		var said strings.Builder
		if err := CheckRouter(path, &said); err != nil {
			said.WriteString(err.Error())
		}
		if !strings.Contains(said.String(), c.want) || strings.Contains(said.String(), "secret") {
			t.Errorf("%s: %s\nwant: %s", c.to, &said, c.want)
		}
	}
}
