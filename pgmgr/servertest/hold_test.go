package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func writeAll(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestAHoldLeavesTheOperatorsRulesAsTheyWere(t *testing.T) {
	const own = "host all all all md5"
	cfg := pgmgr.Config{
		DataDir: t.TempDir(), Superuser: pgmgr.Credentials{Username: "postgres"}, Replication: pgmgr.Credentials{Username: "repl"},
	}
	writeAll(t, cfg.DataDir, map[string]string{pgmgr.HBAConf: own})
	for i, held := range []bool{false, true, true, false, false} {
		cfg.Held = held
		rules, write, err := pgmgr.RulesToWrite(cfg, pgmgr.HBAFile(cfg))
		if err != nil || write != (held || i == 3) || !strings.HasSuffix(rules, own) ||
			held != (strings.Count(rules, "# BEGIN regent --hold") == 1) || !held && rules != own {
			t.Fatalf("step %d: write %t, %v:\n%s", i, write, err, rules)
		}
		writeAll(t, cfg.DataDir, map[string]string{pgmgr.HBAConf: rules})
	}
}

func TestNothingLeavesAHeldServer(t *testing.T) {
	cfg := pgmgr.Config{DataDir: t.TempDir(), Held: true, Parameters: map[string]string{"Archive_Command": "cp", "work_mem": "1MB"}}
	cfg.Primary.Parameters = map[string]string{"archive_library": "basic_archive"}
	writeAll(t, cfg.DataDir, map[string]string{"PG_VERSION": "15\n", pgmgr.HBAConf: "", pgmgr.AutoConf: "archive_command = 'cp'\n"})
	p := cfg.OfRole(pgmgr.RolePrimary).Parameters
	if _, set := p["archive_command"]; !set || p["archive_command"]+p["Archive_Command"]+p["archive_library"] != "" || p["work_mem"] != "1MB" {
		t.Errorf("the parameters are %v", p)
	}
	var found events.Findings
	withoutKeeper(cfg).CheckHold(&found)
	if len(found.Problems) > 0 {
		t.Errorf("the check finds %q", found.Problems)
	}
}

func TestAlterSystemStaysBarredUntilTheHoldsSettingsAreGone(t *testing.T) {
	const own = "archive_command = 'cp'\n"
	cfg := pgmgr.Config{DataDir: t.TempDir(), Held: true}
	auto := cfg.DataPath(pgmgr.AutoConf)
	writeAll(t, cfg.DataDir, map[string]string{pgmgr.AutoConf: own})
	if _, err := pgmgr.HoldAutoConf(cfg); err != nil {
		t.Fatal(err)
	}
	cfg.Held = false
	if err := errors.Join(os.Rename(auto, auto+".away"), os.Mkdir(auto, 0o700)); err != nil { // so that the file can't be replaced
		t.Fatal(err)
	}
	if _, err := pgmgr.HoldAutoConf(cfg); err == nil || !disk.Exists(auto+".tmp") {
		t.Errorf("ALTER SYSTEM works again after %v", err)
	}
	if err := errors.Join(os.Remove(auto), os.Rename(auto+".away", auto)); err != nil {
		t.Fatal(err)
	}
	changed, err := pgmgr.HoldAutoConf(cfg)
	if left, _ := os.ReadFile(auto); err != nil || !changed || disk.Exists(auto+".tmp") || string(left) != own {
		t.Errorf("changed %t, %v:\n%s", changed, err, left)
	}
}
