package pgmgr

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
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
	b.stop()
	stopped := b.observe()
	b.startReplica(a).awaitStreaming(a)
	if st := b.observe(); st.CanBypassArchive != (st.ServerVersion >= 140000) || stopped.CanBypassArchive != st.CanBypassArchive {
		t.Fatalf("version %d can bypass the archive: %t, and while stopped: %t", st.ServerVersion, st.CanBypassArchive, stopped.CanBypassArchive)
	} else if !st.CanBypassArchive {
		t.Skip("restore_command can be reloaded since PostgreSQL 14")
	}
	return b
}

func (b archiveReader) put(name, content string) {
	b.must("write "+name, os.WriteFile(b.archive+"/"+name, []byte(content), 0o600))
}

const strayHistory = "1\t0/1000028\tpromoted by hand\n"

func TestABypassedArchiveIsNotCalledInAPromotion(t *testing.T) {
	t.Parallel()
	b := newArchiveReader(t)
	for range 2 {
		b.must("bypass", b.BypassArchive(b.ctx(), 1, time.Hour))
	}
	b.put("calls", "")
	b.detach() // it writes postgresql.conf
	b.must("review", b.ReviewBypass(1))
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

func TestOnlyAnArchiveWithoutALaterTimelineIsBypassed(t *testing.T) {
	t.Parallel()
	b := newArchiveReader(t)
	refused := func(ctx context.Context, when string) {
		if err := b.BypassArchive(ctx, 1, time.Hour); err == nil || b.observe().BypassesArchive {
			t.Fatalf("the archive is bypassed after %q: %v", when, err)
		}
	}
	for _, fault := range []string{"exit 2", "echo connection refused; exit 1", "kill $$"} {
		b.put("fault", fault)
		refused(b.ctx(), fault)
	}
	b.put("fault", "tail -f /dev/null")
	ctx, cancel := context.WithTimeout(b.ctx(), 300*time.Millisecond)
	defer cancel()
	refused(ctx, "a hang")

	b.put("calls", "")
	b.put("fault", "while [ -s $A/fault ]; do sleep 0.01; done")
	late := make(chan error, 1)
	go func() { late <- b.BypassArchive(b.ctx(), 1, time.Hour) }()
	b.eventually("the archive is asked", func() error { return pgdata.ReadAt(b.archive+"/calls", make([]byte, 1), 0) })
	b.must("begin a failover", b.ReviewBypass(0))
	if b.put("fault", ""); <-late == nil {
		t.Fatal("an answer that came after a failover has begun a bypass")
	}

	b.put("00000002.history", strayHistory)
	refused(b.ctx(), "a later timeline")
	b.must("clean the archive", os.Remove(b.archive+"/00000002.history"))
	b.sql("ALTER SYSTEM SET restore_command = 'false'")
	b.sql("SELECT pg_reload_conf()")
	refused(b.ctx(), "ALTER SYSTEM")
}

// The archive gets a timeline after it was asked. No reload ends these bypasses.
func TestAnOutdatedBypassReusesNoTimeline(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		limit          time.Duration
		checked, stray events.Timeline
		taken          []events.HistoryLine
	}{
		"expired":  {0, 1, 2, nil},
		"failover": {time.Hour, 0, 2, nil},
		"reserved": {time.Hour, 1, 3, []events.HistoryLine{{Timeline: 1, LSN: 0x1000028}}},
	} {
		t.Run(name, func(t *testing.T) {
			b := newArchiveReader(t)
			b.must("bypass", b.BypassArchive(b.ctx(), 1, c.limit))
			b.put(pgdata.HistoryFile(c.stray), strayHistory)
			b.must("reserve", b.ReserveTimelines(c.taken))
			b.must("review", b.ReviewBypass(c.checked))
			if tl := b.promote(); tl != c.stray+1 {
				t.Errorf("timeline %d, want %d", tl, c.stray+1)
			}
		})
	}
}
