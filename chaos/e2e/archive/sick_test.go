package archive

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// sickRestore comes before the real restore_command. It notes each call, and runs the file "fault".
const sickRestore = `#!/bin/sh
dir=$(dirname "$0")
echo "$1" >>"$dir/calls.$MEMBER"
. "$dir/fault"
`

// The faults of an archive. A call that hangs ends when the test removes the fault.
const (
	slow  = "sleep 3"
	fails = "sleep 8; exit 2"
	hangs = `while [ -s "$dir/fault" ]; do sleep 0.5; done`
)

const (
	inQuorum = "synchronous_mode: quorum\n    "
	strict   = "synchronous_mode_strict: true\n    "
	// impatient would have a promotion abandoned that waits for two failing calls.
	impatient = "primary_start_timeout: 10\n    "
)

// sickly starts a cluster whose restore_command can be given a fault.
func sickly(t *testing.T, with tool, o sandbox.Options) *archive {
	a := archived(t, with, true, o)
	a.allowFaults()
	a.start()
	if strings.Contains(o.Shared, inQuorum) {
		a.Eventually("all standbys are in the quorum", func() error {
			out, _ := a.regent("list") // only the output matters
			return holds(strings.Count(out, "Quorum Standby") == len(a.Standbys()), out)
		})
	}
	a.write(2)
	a.commit()
	a.haveAll(a.Nodes()...)
	return a
}

func (a *archive) allowFaults() {
	a.Must(os.WriteFile(a.dir+"/restore", []byte(sickRestore), 0o700))
	a.fault("")
	for _, n := range a.Nodes() {
		a.Must(n.AmendConfig(a.restoreCommand(), a.dir+"/restore %f && "+a.restoreCommand()))
	}
}

func (a *archive) fault(shell string) {
	for _, n := range a.Nodes() {
		a.Must(os.RemoveAll(a.dir + "/calls." + n.Name()))
	}
	a.Must(os.WriteFile(a.dir+"/fault", []byte(shell), 0o600))
}

// commit adds one row, however long the primary waits for a standby.
func (a *archive) commit() {
	a.T.Helper()
	a.rows++
	a.Eventually("a commit is acknowledged", func() error {
		_, err := a.Leader.Ask(a.Ctx, fmt.Sprintf("BEGIN; LOCK t IN EXCLUSIVE MODE; DELETE FROM t WHERE id = -%d; "+
			"INSERT INTO t VALUES (-%[1]d); COMMIT", a.rows))
		return err
	})
}

// recovers heals the archive, and checks that a restore from it has every acknowledged row.
func (a *archive) recovers(down ...*sandbox.Node) {
	a.T.Helper()
	a.haveAll(a.Leader)
	a.fault("")
	for _, n := range down {
		a.Must(n.PowerOn())
	}
	a.Whole()
	a.settles()
	a.restoresAll()
}

func (a *archive) isOnTimeline(tl int) {
	a.T.Helper()
	if got := a.SQL(a.Leader, "SELECT substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8)"); got != fmt.Sprintf("%08X", tl) {
		a.T.Errorf("the primary is on timeline %s, want %d", got, tl)
	}
}

// The fault lasts until the new primary has acknowledged a commit. In strict mode that takes a standby with a new stream.
func TestAChangeOfThePrimaryEndsWithASickArchive(t *testing.T) {
	testset.OnlyAll(t)
	dies := func(a *archive) []*sandbox.Node { a.Must(a.Leader.KillNode()); return a.replaced() }
	evicted := func(a *archive) []*sandbox.Node { a.Must(a.Leader.StopAgent(a.Ctx)); return a.replaced() }
	switches := func(a *archive) []*sandbox.Node { a.switchover(a.Standbys()[0]); return nil }
	for _, c := range []struct {
		name, fault, shared string
		version, witnesses  int
		change              func(*archive) []*sandbox.Node
	}{
		{"slow-14", slow, inQuorum + strict, 14, 0, dies},
		{"slow-pgBackRest", slow, inQuorum, 15, 0, dies},
		{"fails", fails, inQuorum + impatient, 15, 0, dies},
		{"fails-async", fails, impatient, 15, 0, dies},
		{"hangs", hangs, inQuorum + strict, 17, 0, dies},
		{"hangs-12", hangs, inQuorum + strict, 12, 0, dies},
		{"hangs-switchover", hangs, inQuorum + strict, 15, 0, switches},
		{"hangs-switchover-13", hangs, "", 13, 0, switches},
		{"hangs-switchover-of-two", hangs, inQuorum + strict, 15, 1, switches},
		{"hangs-eviction", hangs, "", 15, 0, evicted},
	} {
		t.Run(c.name, func(t *testing.T) {
			with := plainCopy
			if strings.HasSuffix(c.name, string(backRest)) {
				with = backRest
			}
			a := sickly(t, with,
				sandbox.Options{Shared: c.shared, Nodes: 3 - c.witnesses, Witnesses: c.witnesses, PGBin: pgtest.BinDirOf(t, c.version)})
			a.fault(c.fault)
			began := time.Now()
			down := c.change(a)
			promoted := time.Since(began)
			a.commit()
			calls, _ := os.ReadFile(a.dir + "/calls." + a.Leader.Name()) // there may have been none
			t.Logf("promoted after %s, committed after %s; the successor asked for %s", promoted, time.Since(began), strings.Fields(string(calls)))
			a.isOnTimeline(2)
			for _, n := range a.Nodes() {
				if logged(n, "failed to promote") {
					t.Errorf("%s has abandoned its promotion", n.Name())
				}
			}
			a.recovers(down...)
		})
	}
}

// replaced waits for another primary, and returns the former one.
func (a *archive) replaced() []*sandbox.Node {
	a.T.Helper()
	former := a.Leader
	a.failsOver()
	return []*sandbox.Node{former}
}

var longWait = regexp.MustCompile(`restore_command has not delivered \S+ for [345]\ds`)

// Without synchronous mode, the last commits can be in the archive alone. The wait for them outlasts primary_start_timeout.
func TestWALThatOnlyASlowArchiveHasIsAwaited(t *testing.T) {
	testset.OnlyAll(t)
	a := sickly(t, plainCopy, sandbox.Options{Shared: impatient})
	a.holdSenders()
	a.gets(a.write(2)...)
	a.fault(hangs)
	former := a.Leader
	a.Must(former.KillNode())
	a.Leader = a.Standbys()[0] // for its configuration
	a.Eventually("list and why name the archive", func() error {
		list, _ := a.regent("list") // only the output matters
		why, _ := a.regent("why")
		return holds(strings.Contains(list, "Waiting for the WAL archive") && longWait.MatchString(why), list+why)
	})
	a.Leader = former
	a.fault("")
	a.failsOver()
	a.isOnTimeline(2)
	a.recovers(former)
}

// The old primary's last segment reaches the archive after the promotion. It goes on beyond the fork.
func TestNoStandbyReplaysAnAbandonedSegment(t *testing.T) {
	testset.OnlyAll(t)
	a := sickly(t, plainCopy, sandbox.Options{Witnesses: 2})
	late := a.Standbys()[0]
	a.Must(late.StopAgent(a.Ctx))
	a.holdSenders()
	a.gets(a.write(1)...)
	a.rows--
	a.fault("exit 1")
	a.Must(a.Leader.KillNode())
	down := a.replaced()
	a.gets("00000002.history")
	a.fault("")
	a.Must(late.PowerOn())
	a.commit()
	a.Answers(late, fmt.Sprint("SELECT count(*) FROM t WHERE id = -", a.rows), "1")
	if logged(late, "rewinding") {
		t.Errorf("%s had to be rewound", late.Name())
	}
	a.recovers(down...)
}

// scripts/versions.sh runs this on every version.
func TestAQuorumFailsOverWithASlowArchive(t *testing.T) {
	testset.OnlyAll(t)
	a := sickly(t, plainCopy, sandbox.Options{Shared: inQuorum + strict})
	a.fault(slow)
	a.Must(a.Leader.KillNode())
	a.failsOver()
	a.commit()
	a.isOnTimeline(2)
	a.haveAll(a.Leader)
}

// Nobody can tell whether the dead successor has archived timeline 2.
func TestTheTimelineOfASuccessorThatDiesIsNotUsedAgain(t *testing.T) {
	testset.OnlyAll(t)
	a := sickly(t, plainCopy, sandbox.Options{Witnesses: 2, Shared: impatient})
	a.fault(hangs)
	down := []*sandbox.Node{a.Leader}
	a.Must(a.Leader.KillNode())
	a.Eventually("a standby has the leader lock", func() error {
		for i, n := range a.Standbys() {
			if logged(n, "trigger=race_won") && logged(a.Standbys()[1-i], "following a leader ("+n.Name()) {
				down = append(down, n)
			}
		}
		return holds(len(down) == 2, "none")
	})
	a.Must(down[1].KillNode())
	a.fault("exit 2")
	a.failsOver()
	a.isOnTimeline(3)
	a.commit()
	a.gets("00000002.history", "00000003.history")
	a.recovers(down...)
}
