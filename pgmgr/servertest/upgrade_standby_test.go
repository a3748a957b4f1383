package servertest

import (
	"errors"
	"os"
	"os/exec"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestTheCheckOfAnUpgradeTellsWhichStandbysNeedACopy(t *testing.T) {
	testset.OnlyAll(t)
	a := beforeUpgrade(t, 15, 17)
	b := a.standby("b")
	notes := func() []string {
		f := b.CheckUpgrade(b.ctx(), upgraded, events.UpgradeOptions{BinDir: a.next, Transfer: events.TransferLink}, false)
		b.must("scrap", b.ScrapUpgrade(b.ctx(), upgraded))
		if len(f.Problems) > 0 {
			t.Fatal(f.Problems)
		}
		return f.Notes
	}
	usual := len(notes())
	a.sql("CREATE ROLE weak LOGIN PASSWORD 'weak'")
	b.with(func(c *pgmgr.Config) { c.Rewind = pgmgr.Credentials{Username: "weak", Password: "weak"} })
	found := notes()
	wantFinding(t, found, "FULL COPY", "as weak", "permission denied")
	if len(found) != usual+1 {
		t.Errorf("%d notes before, and now %q", usual, found)
	}
	b.stop()
	b.with(func(c *pgmgr.Config) {
		c.Rewind.Username, c.RecoveryConf = "nobody", map[string]string{"recovery_min_apply_delay": "1h"}
	})
	b.startReplica(a.node)
	found = notes()
	wantFinding(t, found, "FULL COPY", "as nobody")
	wantFinding(t, found, "FULL COPY", "delayed replica")
}

func TestAStandbyThatReusesItsFilesKeepsItsOwnCertificate(t *testing.T) {
	testset.OnlyAll(t)
	a := beforeUpgrade(t, 15, 17)
	b := a.standby("b")
	for _, n := range []*node{a.node, b} {
		cfg := n.Config()
		out, err := exec.CommandContext(n.ctx(), pgtest.Tool(t, "openssl", "/usr/bin/openssl"), "req",
			"-x509", "-nodes", "-subj", "/CN="+n.name,
			"-newkey", "rsa:2048", "-keyout", n.short("key"), "-out", cfg.DataPath("server.crt")).CombinedOutput()
		n.must(string(out), errors.Join(err, os.Symlink(n.short("key"), cfg.DataPath("server.key"))))
		n.param("ssl", "on")
	}
	own, err := os.ReadFile(b.Config().DataPath("server.crt"))
	b.must("read", err)
	f := b.checkUpgradeTo(17, false)
	wantFinding(t, f.Notes, "server.key is in the data directory")
	if len(f.Problems) > 0 {
		t.Fatal(f.Problems)
	}
	a.stopAll(b)
	a.upgrade()
	b.exchange("", upgraded, a.next)
	a.startPrimary()
	b.must("reuse", b.ReuseFiles(b.ctx(), a.options(false), &pgmgr.Gauge{}))
	b.startReplica(a.node).awaitStreaming(a.node)
	if now, _ := os.ReadFile(b.Config().DataPath("server.crt")); string(now) != string(own) ||
		b.sql("SHOW ssl") != "on" || b.Config().Stamp() != upgraded {
		t.Errorf("it has another certificate, or TLS is off, or it is of generation %q", b.Config().Stamp())
	}
}
