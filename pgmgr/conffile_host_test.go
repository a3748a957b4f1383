package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func confManager(t *testing.T) (*Manager, Config, *strings.Builder) {
	cfg, log := Config{DataDir: t.TempDir(), RunDir: t.TempDir()}, new(strings.Builder)
	return Offline(cfg, slog.New(slog.NewTextHandler(log, nil))), cfg, log
}

func TestDirectoriesThatARebootRemovesAreCreated(t *testing.T) {
	m, cfg, _ := confManager(t)
	run := t.TempDir()
	cfg.PgPassFile, cfg.Replication.Password = filepath.Join(run, "secrets/pgpass"), "x"
	if err := errors.Join(
		disk.WritePrivate(cfg.ConfFile(), []byte("include 'postgresql.base.conf'\nunix_socket_directories = '@pg, sock, \""+run+"/a/b\"'")),
		disk.WritePrivate(cfg.BaseConf(), []byte("stats_temp_directory = '"+run+"/stats'")), m.writePassFile(cfg, events.Upstream{}),
	); err != nil {
		t.Fatal(err)
	}
	m.createDirectories(cfg)
	for path, want := range map[string]bool{
		run + "/a/b": true, run + "/stats": true, cfg.PgPassFile: true, cfg.DataPath("sock"): true, cfg.DataPath("@pg"): false,
	} {
		if disk.Exists(path) != want {
			t.Errorf("%s exists: %t", path, !want)
		}
	}
}

func TestABackupWithoutAccessRulesGetsThemBack(t *testing.T) {
	m, cfg, _ := confManager(t)
	const rules = "local all all peer\n"
	hba := cfg.DataPath(HBAConf)
	if err := errors.Join(disk.WritePrivate(hba, []byte(rules)), keepCopies(cfg), os.Remove(hba), m.fillConfigDir(cfg)); err != nil {
		t.Fatal(err)
	}
	if got, err := os.ReadFile(hba); string(got) != rules || !disk.Exists(cfg.DataPath(IdentConf)) {
		t.Errorf("pg_ident.conf is missing, or the rules: %q, %v", got, err)
	}
}

func TestChangedParametersAreLoggedWithoutSecrets(t *testing.T) {
	m, cfg, log := confManager(t)
	m.logChanges(
		RenderConf(cfg, map[string]string{"work_mem": "4MB", "port": "1", "jit": "on"}, 150000, RolePrimary, nil),
		RenderConf(cfg, map[string]string{"work_mem": "7MB", "port": "1", "archive_command": "hidden", "app.jwt": "hidden"},
			150000, RoleReplica, &events.Upstream{Host: "pg2"}))
	var got string
	for line := range strings.Lines(log.String()) {
		_, change, _ := strings.Cut(line, "name=")
		got += change
	}
	if want := "app.jwt\narchive_command\njit from=on to=\"\"\nwork_mem from=4MB to=7MB\n"; got != want {
		t.Errorf("logged %q, want %q", got, want)
	}
}
