package servertest

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// archiveReader is a standby whose restore_command notes its calls, and runs the archive's file "fault".
type archiveReader struct {
	*node
	archive, command string
}

func newArchiveReader(t *testing.T) archiveReader {
	a := newNode(t, "a").startPrimary()
	b := archiveReader{node: replicaOf(t, "b", a), archive: pgtest.SocketDir(t)}
	b.command = "A=" + b.archive + "; echo %f >>$A/calls; . $A/fault; cp $A/%f %p"
	b.put("fault", "")
	b.param("restore_command", b.command)
	a.sql("CREATE TABLE after_the_backup ()") // so that the last record is in the last segment
	b.stop()
	stopped := b.observe()
	b.startReplica(a).awaitStreaming(a)
	if st := b.observe(); !st.CanBypassArchive || !stopped.CanBypassArchive {
		t.Fatalf("a rule for the archive can apply: %t, and while stopped: %t", st.CanBypassArchive, stopped.CanBypassArchive)
	} else if st.ServerVersion < 140000 {
		t.Skip("restore_command can be reloaded since PostgreSQL 14")
	}
	return b
}

func (b archiveReader) put(name, content string) {
	b.must("write "+name, os.WriteFile(b.archive+"/"+name, []byte(content), 0o600))
}

// bypass applies the rule of a planned change for that long, and asks the archive for timeline 2.
func (b archiveReader) bypass(limit time.Duration) {
	planned := func() events.ArchiveRule { return events.ArchiveRule{On: true, SkipWAL: true} }
	_, err := b.Guard.Apply(b.Manager, planned, limit)
	b.must("bypass", errors.Join(err, b.AskArchiveAhead(b.ctx(), 1, limit)))
}

const strayHistory = "1\t0/1000028\tpromoted by hand\n"

func TestABypassedArchiveIsNotCalledInAPromotion(t *testing.T) {
	t.Parallel()
	b := newArchiveReader(t)
	for range 2 {
		b.bypass(time.Hour)
	}
	b.put("calls", "")
	b.detach() // it writes postgresql.conf
	if tl := b.promote(); tl != 2 || disk.Size(b.archive+"/calls") != 0 || !b.observe().BypassesArchive {
		t.Errorf("timeline %d, after calls for %q", tl, disk.ReadEnd(b.archive+"/calls", 0, 1000))
	}
	b.must("end the bypass", b.EndBypass(b.ctx()))
	b.eventually("the setting is back", func() error {
		if got := b.sql("SHOW restore_command"); got != b.command || b.observe().BypassesArchive {
			return errors.New(got)
		}
		return nil
	})
}

// under keeps a rule in effect until the test ends, as the agent does.
func (b archiveReader) under(t *testing.T, r events.ArchiveRule) {
	r.On = true
	apply := func() error { _, err := b.GuardArchive(func() events.ArchiveRule { return r }); return err }
	b.must("apply the rule", apply())
	var keeper sync.WaitGroup
	t.Cleanup(keeper.Wait)
	keeper.Go(func() {
		for routines.Wait(t.Context(), 20*time.Millisecond) == nil && apply() == nil {
		}
	})
}

func (b archiveReader) calls() []string {
	return strings.Fields(string(disk.ReadEnd(b.archive+"/calls", 0, 1000)))
}

// The guard comes when the standby is already in a call.
func TestAPromotionAsksForNoFileTwice(t *testing.T) {
	t.Parallel()
	b := newArchiveReader(t)
	b.put("calls", "")
	b.put("fault", "until [ -e $A/back ]; do sleep 0.05; done; sleep 1")
	pgproc.Process{PID: pgmgr.Atoi(b.sql("SELECT pid FROM pg_stat_wal_receiver"))}.Terminate()
	b.eventually("the call is seen", func() error {
		if call := b.observe().ArchiveCall; call.File != "00000002.history" || call.Guarded {
			return fmt.Errorf("%+v", call)
		}
		return nil
	})
	b.must("detach", b.repoint(b.ctx(), nil, true))
	b.under(t, events.ArchiveRule{Once: true})
	b.put("back", "")
	b.must("await the guard", b.AwaitArchiveGuard(b.ctx()))
	if tl := b.promote(); tl != 2 || len(b.calls()) != 2 {
		t.Errorf("timeline %d, after calls for %s", tl, b.calls())
	}
}

func TestAHangingCallIsEndedAndNoTimelineIsReused(t *testing.T) {
	t.Parallel()
	b := newArchiveReader(t)
	b.put("calls", "")
	b.put("fault", "trap '' TERM; exec tail -f /dev/null")
	b.under(t, events.ArchiveRule{Once: true, Patience: time.Second})
	b.detach()
	b.must("reserve", b.ReserveUpTo(1, 3))
	if tl := b.promote(); tl != 4 || len(b.calls()) != 1 {
		t.Errorf("timeline %d, after calls for %s", tl, b.calls())
	}
}

func TestAPlannedChangeRepeatsOnlyACallThatDelivered(t *testing.T) {
	t.Parallel()
	for fault, want := range map[string]events.Timeline{"exit 2": 2, "": 3} {
		b := newArchiveReader(t)
		b.put("00000002.history", strayHistory)
		b.put("fault", fault)
		b.under(t, events.ArchiveRule{SkipWAL: true, Optional: true})
		err := b.AskArchiveAhead(b.ctx(), 1, time.Hour)
		b.put("fault", "")
		b.detach()
		if tl := b.promote(); tl != want || err == nil {
			t.Errorf("timeline %d after %q, want %d and an error: %v", tl, fault, want, err)
		}
	}
}

// PostgreSQL creates a timeline's first segment before its history file, and asks the archive in between.
func TestAStandbyStartsAfterAKilledPromotionWithoutTheArchive(t *testing.T) {
	t.Parallel()
	testset.OnlyAll(t)
	b := newArchiveReader(t)
	b.stop()
	b.must("leave a segment", os.WriteFile(b.Config().WALPath("000000020000000000000003"), nil, 0o600))
	b.put("fault", "grep -qa /RECOVERY /proc/$$/cmdline || tail -f /dev/null")
	for _, known := range []events.Timeline{1, 2} {
		b.must("start", b.Start(b.ctx(), pgmgr.StartOptions{Standby: true, Timeline: known}))
		if pin := b.observe().PinnedTo; pin != 1 {
			t.Errorf("pinned to timeline %d", pin)
		}
		b.stop()
	}
}

// The archive gets a timeline after it was asked. No reload ends these bypasses.
func TestAnOutdatedBypassReusesNoTimeline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit time.Duration
		ended bool
		stray events.Timeline
		taken []events.HistoryLine
	}{
		"expired":  {0, false, 2, nil},
		"failover": {time.Hour, true, 2, nil},
		"reserved": {time.Hour, false, 3, []events.HistoryLine{{Timeline: 1, LSN: 0x1000028}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newArchiveReader(t)
			b.bypass(c.limit)
			b.put(pgdata.HistoryFile(c.stray), strayHistory)
			b.must("reserve", b.ReserveTimelines(c.taken))
			if c.ended {
				b.must("end the bypass", b.EndBypass(b.ctx()))
			}
			if tl := b.promote(); tl != c.stray+1 {
				t.Errorf("timeline %d, want %d", tl, c.stray+1)
			}
		})
	}
}
