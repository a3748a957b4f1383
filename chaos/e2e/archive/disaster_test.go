package archive

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Two sites share an archive. The first dies while that lags, returns by itself, is demoted, and gets its role back. If its
// primary changes meanwhile, it takes the second site's timeline number. With a restore_command it archives a later one.
func TestADisasterDrill(t *testing.T) {
	testset.OnlyAll(t)
	for name, c := range map[string]struct{ restores, switches bool }{
		"the old timeline": {}, "a later timeline": {true, true}, "the same number": {switches: true},
	} {
		t.Run(name, func(t *testing.T) {
			a := archived(t, plainCopy, c.restores, sandbox.Options{Nodes: 2})
			a.start()
			b := a.secondSite("on")
			a.close(a.Nodes()...)
			backlog := a.write(3)
			b.mustRegent("switchover", "--leader", b.Leader.Name(), "--candidate", b.Standbys()[0].Name(), "--force")
			b.follows(a)
			for _, n := range a.Nodes() {
				n.PowerOff()
				a.Must(n.KillNode())
			}
			a.lacksAll(backlog...)
			b.mustRegent("promote-cluster", "--force")
			b.Whole()
			b.gets(backlog...)
			b.isRestorable()

			a.open(a.Nodes()...)
			a.Must(a.PowerOn())
			a.Whole()
			if c.switches {
				a.switchover(a.Standbys()[0])
				a.Whole()
			}
			written := a.write(6)
			if c.restores {
				a.gets(written...)
			}
			b.isRestorable()

			host, port := b.AsRemote()
			out, err := a.regent("demote-cluster", "--host", host, "--port", port, "--restore-command", a.restoreCommand(), "--force")
			stuck := c.switches && !c.restores
			if (err != nil) != stuck || stuck && !strings.Contains(out, "regent reinit demo "+a.Leader.Name()) {
				t.Fatalf("demote-cluster: %v\n%s", err, out)
			}
			if stuck {
				a.haveAll(a.Leader)
				a.mustRegent("reinit", "demo", a.Leader.Name(), "--force", "--wait")
				a.mustRegent("reinit", "demo", a.Standbys()[0].Name(), "--force", "--wait")
			}
			b.write(6)
			b.isRestorable()
			a.follows(b)

			host, port = a.AsRemote()
			b.mustRegent("demote-cluster", "--host", host, "--port", port, "--force", "--timeout", "60")
			a.mustRegent("promote-cluster", "--force")
			a.Whole()
			a.settles()
			b.follows(a)
			b.restoreHasAll()
		})
	}
}

// secondSite starts a standby cluster for which the archive is never closed.
func (a *archive) secondSite(mode string) *archive {
	host, port := a.AsRemote()
	b := &archive{tool: a.tool, dir: a.dir, cluster: prepare(a.T, sandbox.Options{
		Nodes: 2, Scope: "far", Twin: a.Cluster, Postgres: a.restoreSettings(),
		Shared: fmt.Sprintf("standby_cluster: {host: %q, port: %q}", host, port),
	}, "archive_mode: '"+mode+"'", fmt.Sprintf("archive_command: 'test ! -f %[1]s/wal/%%f && cp %%p %[1]s/wal/%%f'", a.dir))}
	b.Must(b.PowerOn())
	b.follows(a)
	return b
}

// follows waits until all members stream, and have exactly the remote's rows.
func (a *archive) follows(remote *archive) {
	a.T.Helper()
	a.rows = remote.rows
	a.haveAll(a.Nodes()...)
	leader, err := sandbox.AwaitStandbyLeader(a.Ctx, a.Nodes()...)
	a.Must(err)
	a.Leader = leader
}

func (a *archive) isRestorable() {
	a.T.Helper()
	a.gets(a.write(1)...)
	a.restoreHasAll()
}

// restoreHasAll restores the first backup beside the cluster, and counts its rows.
func (a *archive) restoreHasAll() {
	a.T.Helper()
	dir, bin := pgtest.SocketDir(a.T)+"/copy", pgtest.BinDir(a.T)
	defer func() { _ = exec.Command(bin+"/pg_ctl", "stop", "-m", "immediate", "-D", dir+"/data").Run() }()
	a.mustRegent("restore", "--into", dir, "--port", "5433")
	out, err := exec.CommandContext(a.Ctx, bin+"/psql", "-XAt", "-h", dir+"/run", "-p", "5433", "-U", "postgres",
		"-c", "SELECT count(*) FROM t").CombinedOutput()
	if strings.TrimSpace(string(out)) != fmt.Sprint(a.rows) {
		a.T.Fatalf("of %d rows the restore has %s (%v)", a.rows, out, err)
	}
}

// The first site goes on after the second was promoted. Without a host it can't be rewound.
func TestADemotionToAnArchiveThatHasDivergedFails(t *testing.T) {
	testset.OnlyAll(t)
	a := archived(t, plainCopy, false, sandbox.Options{Nodes: 1})
	a.start()
	b := a.secondSite("on")
	b.mustRegent("promote-cluster", "--force", "--ignore-remote")
	b.gets(b.write(6)...)
	a.write(2)
	out, err := a.regent("demote-cluster", "--restore-command", a.restoreCommand(), "--force", "--timeout", "60")
	if err == nil || !strings.Contains(out, "has diverged") {
		t.Fatalf("demote-cluster: %v\n%s", err, out)
	}
	a.haveAll(a.Leader)
	b.isRestorable()
}

func TestAPromotionThroughTheConfigurationLeavesNoGap(t *testing.T) {
	testset.OnlyAll(t)
	for _, mode := range []string{"on", "always"} {
		t.Run(mode, func(t *testing.T) {
			a := archived(t, plainCopy, false, sandbox.Options{Nodes: 1})
			a.start()
			b := a.secondSite(mode)
			a.close(a.Leader)
			backlog := a.write(3)
			b.follows(a)
			a.Leader.PowerOff()
			a.Must(a.Leader.KillNode())
			b.Must(b.Leader.PatchConfig(b.Ctx, `{"standby_cluster": null}`))
			b.Whole()
			b.gets(backlog...)
			b.settles()
			b.restoreHasAll()
		})
	}
}
