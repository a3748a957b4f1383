package pgmgr

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/conffile"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/spec"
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
	cfg := spec.Config{DataDir: t.TempDir(), Superuser: Credentials{Username: "postgres"}, Replication: Credentials{Username: "repl"}}
	writeAll(t, cfg.DataDir, map[string]string{spec.HBAConf: own})
	for i, held := range []bool{false, true, true, false, false} {
		cfg.Held = held
		rules, write, err := conffile.RulesToWrite(cfg, conffile.HBAFile(cfg))
		if err != nil || write != (held || i == 3) || !strings.HasSuffix(rules, own) ||
			held != (strings.Count(rules, "# BEGIN regent --hold") == 1) || !held && rules != own {
			t.Fatalf("step %d: write %t, %v:\n%s", i, write, err, rules)
		}
		writeAll(t, cfg.DataDir, map[string]string{spec.HBAConf: rules})
	}
}

func TestNothingLeavesAHeldServer(t *testing.T) {
	cfg := spec.Config{DataDir: t.TempDir(), Held: true, Parameters: map[string]string{"Archive_Command": "cp", "work_mem": "1MB"}}
	cfg.Primary.Parameters = map[string]string{"archive_library": "basic_archive"}
	writeAll(t, cfg.DataDir, map[string]string{"PG_VERSION": "15\n", spec.HBAConf: "", spec.AutoConf: "archive_command = 'cp'\n"})
	p := cfg.OfRole(RolePrimary).Parameters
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
	cfg := spec.Config{DataDir: t.TempDir(), Held: true}
	auto := cfg.DataPath(spec.AutoConf)
	writeAll(t, cfg.DataDir, map[string]string{spec.AutoConf: own})
	if _, err := conffile.HoldAutoConf(cfg); err != nil {
		t.Fatal(err)
	}
	cfg.Held = false
	if err := errors.Join(os.Rename(auto, auto+".away"), os.Mkdir(auto, 0o700)); err != nil { // so that the file can't be replaced
		t.Fatal(err)
	}
	if _, err := conffile.HoldAutoConf(cfg); err == nil || !disk.Exists(auto+".tmp") {
		t.Errorf("ALTER SYSTEM works again after %v", err)
	}
	if err := errors.Join(os.Remove(auto), os.Rename(auto+".away", auto)); err != nil {
		t.Fatal(err)
	}
	changed, err := conffile.HoldAutoConf(cfg)
	if left, _ := os.ReadFile(auto); err != nil || !changed || disk.Exists(auto+".tmp") || string(left) != own {
		t.Errorf("changed %t, %v:\n%s", changed, err, left)
	}
}
