package pgmgr

import (
	"os"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// The member is on timeline 2, whose only record is a shutdown checkpoint. The upstream can't be reached, so whatever has to be
// compared with its WAL is an error.
func TestWhichWALHasDiverged(t *testing.T) {
	const began, record, end = 8, fakepg.SegmentSize + 40, fakepg.SegmentSize + 160
	type facts struct {
		localPosition
		up upstreamPosition
		// wal is the content of the segment, "" if there is none, or "/" if it can't be read.
		wal string
		// started is set if the control file has changed since it was read.
		started bool
	}
	leftAt := func(fork events.LSN, changes ...func(*facts)) func(*facts) {
		return func(f *facts) {
			f.up.Timeline, f.up.Lineage = 3, lineageWith(began, fork)
			for _, change := range changes {
				change(f)
			}
		}
	}
	wrote := func(f *facts) { f.writable = true }
	shutDown := func(f *facts) { f.control.State, f.control.CheckpointTL = pgdata.StateShutDown, 2 }
	applied := func(f *facts) { f.applied, f.lsn, f.answered = end, end, true }
	wal := func(content string) func(*facts) { return func(f *facts) { f.wal = content } }
	for name, c := range map[string]struct {
		change func(*facts)
		want   string
	}{
		"a standby ends at the fork":         {leftAt(end, applied), ""},
		"it has replayed more":               {leftAt(record, applied), "this member is at"},
		"only its pg_wal has more":           {leftAt(record), "the local WAL goes on to 0/10000A0"},
		"its pg_wal can't be read":           {leftAt(record, wal("/")), "error"},
		"it is behind the fork":              {leftAt(end+8, shutDown), ""},
		"so is a crashed primary":            {leftAt(end+8, wrote), ""},
		"and one that was started again":     {leftAt(end+8, wrote, shutDown, func(f *facts) { f.running = true }), ""},
		"a stopped primary ends at the fork": {leftAt(end, wrote, shutDown), ""},
		"it may be an older copy":            {leftAt(end+8, wrote, shutDown), "error"},
		"it is started meanwhile":            {leftAt(end, wrote, shutDown, func(f *facts) { f.started = true }), "the control file says"},
		"a copy without pg_wal":              {leftAt(end, wrote, shutDown, wal("")), ""},
		"one that ends beyond the fork":      {leftAt(end-8, wrote, shutDown, wal("")), "the local timeline ended at 0/10000A0"},
		"another ancestry":                   {leftAt(record, applied, func(f *facts) { f.up.Lineage = f.up.Lineage[:1] }), "isn't an ancestor"},
		"a standby on the same timeline":     {applied, ""},
		"it is ahead":                        {func(f *facts) { applied(f); f.up.LSN = record }, "has WAL up to 0/10000A0"},
		"it may be ahead":                    {func(f *facts) { f.lsn, f.up.LSN, f.wal = end, record, "/" }, "error"},
		"both were its primary":              {func(f *facts) { wrote(f); shutDown(f) }, "error"},
		"two timelines may have its number":  {func(f *facts) { f.up.Lineage = lineageWith(record) }, "error"},
		"it knows a later one": {func(f *facts) {
			f.up.Lineage, f.newerHistories = lineageWith(record), map[events.Timeline]pgdata.Lineage{3: nil}
		}, "00000003.history"},
	} {
		f := facts{
			localPosition{timeline: 2, control: pgdata.Control{
				SystemID: fakepg.System, State: pgdata.StateInProduction, CheckpointTL: 1, CheckpointLSN: record, RedoLSN: record,
				WALBlockSize: fakepg.BlockSize, WALSegmentSize: fakepg.SegmentSize,
			}},
			upstreamPosition{Timeline: 2, Lineage: lineageWith(began), LSN: 2 * end}, fakepg.Segment(2, fakepg.SegmentSize), false,
		}
		c.change(&f)
		m := stoppedStandby(t)
		control := f.control
		if f.started {
			control.State = pgdata.StateInProduction
		}
		fakepg.Controldata(t, m.Config().BinDir, control)
		fakepg.Write(t, m.Config().WALPath("archive_status/none"), "")
		path := m.Config().WALPath("000000020000000000000001")
		switch f.wal {
		case "":
		case "/":
			if err := os.Symlink(path, path); err != nil {
				t.Fatal(err)
			}
		default:
			fakepg.Write(t, path, f.wal+string(make([]byte, fakepg.BlockSize)))
		}
		got, err := m.divergence(t.Context(), f.localPosition, f.up, events.Upstream{Name: "b", Host: m.Config().RunDir, Port: 1})
		if err != nil {
			got = "error: " + err.Error()
		}
		if (got == "") != (c.want == "") || !strings.Contains(got, c.want) {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestWhereAStoppedServerIs(t *testing.T) {
	const standby, checkpoint = pgdata.StateShutDownInRecovery, 100
	for name, c := range map[string]struct {
		state           string
		recovered, want events.LSN
		backup, wrote   bool
	}{
		"a standby":                    {state: standby, recovered: 200, want: 200},
		"one at its checkpoint":        {state: standby, recovered: 50, want: checkpoint},
		"a primary":                    {state: pgdata.StateShutDown, recovered: 200, want: checkpoint, wrote: true},
		"one in its crash recovery":    {state: standby, want: checkpoint, wrote: true},
		"a base backup of the primary": {state: pgdata.StateInProduction, backup: true, want: checkpoint},
	} {
		cfg := Config{DataDir: t.TempDir()}
		if c.backup {
			fakepg.Write(t, cfg.DataPath(BackupLabel), "")
		}
		p := localPosition{control: pgdata.Control{State: c.state, CheckpointLSN: checkpoint, MinRecoveryLSN: c.recovered}}
		p.fromControl(cfg)
		if p.lsn != c.want || p.applied != c.want || p.writable != c.wrote {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

// The standby heads for timeline 3, which left timeline 2 at 0/20.
func TestAStandbyBeyondTheForkIsOnTheTimelineThatItReplays(t *testing.T) {
	dir := t.TempDir()
	fakepg.Write(t, dir+"/pg_wal/00000003.history", "2\t0/20\n")
	for _, c := range []struct {
		replaying, want events.Timeline
		applied, at     events.LSN
	}{{2, 2, 0x28, 0x28}, {2, 3, 0x20, 0x99}, {1, 3, 0x28, 0x99}} {
		p := localPosition{timeline: 3, lsn: 0x99, replaying: c.replaying, applied: c.applied}
		p.noteMissedFork(dir)
		if p.timeline != c.want || p.lsn != c.at {
			t.Errorf("%+v: timeline %d at %s", c, p.timeline, p.lsn)
		}
	}
}
