package daemon

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// An error in bootstrap.dcs prevents the start of a new cluster, but not of an existing one.
func TestBootstrapDCSBindsNewClustersOnly(t *testing.T) {
	dir := t.TempDir()
	load := func(more string) *config.Config {
		c, err := config.Parse("patroni.yml", []byte(memberFile(dir)+more))
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	dead := load("bootstrap: {dcs: {ttl: 25, synchronous_mode: some}}\n")
	answers := func(there bool, err error) func(context.Context, *config.Config) (bool, error) {
		return func(context.Context, *config.Config) (bool, error) { return there, err }
	}
	silent := answers(false, errors.New("nobody answers"))

	if _, _, err := validate(dead, answers(false, nil)); err == nil || !strings.Contains(err.Error(), "bootstrap.dcs.synchronous_mode") {
		t.Errorf("a new cluster: %v", err)
	}
	c, problems, err := validate(dead, answers(true, nil))
	if err != nil || string(c.Bootstrap.DCS) != "{}" || !c.Bootstrap.Present {
		t.Errorf("a cluster that exists: %v, bootstrap.dcs is %s", err, c.Bootstrap.DCS)
	}
	if lines := strings.Join(config.StartLines(problems), "\n"); !strings.Contains(lines, "bootstrap.dcs is ignored") {
		t.Errorf("the agent says: %s", lines)
	}
	if _, _, err := validate(dead, silent); err == nil || !strings.Contains(err.Error(), "nobody answers") {
		t.Errorf("no store and no data: %v", err)
	}
	if err := os.MkdirAll(dead.Postgres.DataDir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dead.Postgres.DataDir, "PG_VERSION"), []byte("15\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := validate(dead, silent); err != nil {
		t.Errorf("no store, and data: %v", err)
	}
	// Other errors prevent any start. Without errors the store is not asked.
	if _, _, err := validate(load("citus: {group: 0}\nbootstrap: {dcs: {synchronous_mode: some}}\n"), answers(true, nil)); err == nil {
		t.Error("an agent started with `citus:`")
	}
	asked := func(context.Context, *config.Config) (bool, error) { t.Error("the store was asked"); return false, nil }
	if _, _, err := validate(load("bootstrap: {dcs: {ttl: 25}}\n"), asked); err != nil {
		t.Error(err)
	}
}
