package servertest

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// settingIn is the value that a server would have if it were started by hand in that directory.
func (n *node) settingIn(dir, name string) string {
	n.t.Helper()
	out, err := exec.Command(n.Config().Tool("postgres"), "-D", dir, "-C", name).Output()
	n.must("read "+name, err)
	return strings.TrimSpace(string(out))
}

func (n *node) wantSelfContained(dir string) {
	n.t.Helper()
	for _, name := range []string{"data_directory", "hba_file", "ident_file"} {
		if got := n.settingIn(dir, name); !pgmgr.PathWithin(got, dir) {
			n.t.Errorf("a server in %s would have %s = %s", dir, name, got)
		}
	}
}

func locationsOf(c pgmgr.Config) string {
	return pgconf.Format(map[string]string{
		"data_directory": c.DataDir, "hba_file": c.DataPath(pgmgr.HBAConf), "ident_file": c.DataPath(pgmgr.IdentConf),
	})
}

func TestABackupRunsOnItsOwnFiles(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	cfg := a.Config()
	a.write("postgresql.conf", a.readConf()+locationsOf(cfg))
	a.must("write", first(a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)))
	a.write("postgresql.conf", a.readConf()+locationsOf(cfg)) // as earlier releases did
	retained := cfg.RetainedDir("")
	t.Cleanup(func() { _ = os.RemoveAll(retained) })
	writeAll(t, retained, map[string]string{"postgresql.conf": a.readConf(), "postgresql.base.conf": locationsOf(cfg)})
	a.adoptOn(cfg.ConfFile())
	loaded := a.sql("SELECT pg_conf_load_time()")
	a.must("configure", first(a.Configure(a.ctx())))
	a.eventually("reloads", func() error {
		if a.sql("SELECT pg_conf_load_time()") == loaded {
			return errors.New("not yet")
		}
		return nil
	})
	if st := a.observe(); st.PendingRestart {
		t.Errorf("a restart is pending: %s", st.PendingReason)
	}
	backup := emptyNode(t, "backup")
	backup.restored(a)
	a.wantSelfContained(backup.Config().DataDir)
	a.wantSelfContained(retained)
}

func TestTheCopyOfDebiansConfigurationNamesNoLocations(t *testing.T) {
	t.Parallel()
	a := apartNode(t, "a", pgtest.DataDir(t))
	a.must("make the directory", os.MkdirAll(a.Config().ConfigDir, 0o700))
	a.write("main.conf", locationsOf(a.Config())+"external_pid_file = '/run/main.pid'\n")
	a.must("write", first(a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)))
	backup := pgtest.EmptyDataDir(t)
	a.must("use the copy", disk.CopyFile(a.Config().DataPath("main.base.conf.backup"), backup+"/postgresql.conf"))
	a.wantSelfContained(backup)
	if got := a.settingIn(backup, "external_pid_file"); got != "" {
		t.Errorf("external_pid_file is %s", got)
	}
}

func TestAnIncludedFileCannotLeadTheServerElsewhere(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a")
	writeAll(t, a.Config().RunDir, map[string]string{
		"own.conf": "include_dir 'more'", "more/a.conf": locationsOf(pgmgr.Config{DataDir: "/elsewhere"}),
	})
	a.with(func(c *pgmgr.Config) { c.CustomConf = c.RunDir + "/own.conf" })
	a.must("write", first(a.WriteConfig(a.ctx(), pgmgr.RolePrimary, nil)))
	a.wantSelfContained(a.Config().DataDir)
}
