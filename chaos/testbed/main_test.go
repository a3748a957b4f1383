package testbed

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Consul's binary is copied too, because PostgreSQL's user may not read the home directory in which it was built.
func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		os.Exit(asChild(dir))
	}
	script, err := filepath.Abs("../../docs/examples/vip.sh")
	if err != nil {
		panic(err)
	}
	build := []string{"./cmd/regent", "./cmd/regent-keeper", script}
	if path, err := consultest.Find(); err == nil {
		build = append(build, path)
	}
	pgtest.MainIn(m, Run, build...)
}

// need skips the test if namespaces are unavailable. In CI it fails instead.
func need(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("needs namespaces: real networks are left out of -short")
	}
	if err := Refused(); err != nil {
		pgtest.Need(t, err.Error())
	}
}
