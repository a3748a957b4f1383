package pgmgr

import (
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/fakepg"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestOnlyADelayedReplicaWithoutPagesBeyondTheForkLosesWAL(t *testing.T) {
	const fork = 1000
	for name, c := range map[string]struct {
		change func(*Config, *localPosition)
		want   bool
	}{
		"it has replayed up to the fork": {func(*Config, *localPosition) {}, true},
		"and beyond":                     {func(_ *Config, l *localPosition) { l.control.MinRecoveryLSN++ }, false},
		"its checkpoint is at the fork":  {func(_ *Config, l *localPosition) { l.control.CheckpointLSN++ }, false},
		"it has no delay":                {func(c *Config, _ *localPosition) { c.RecoveryConf["recovery_min_apply_delay"] = "0s" }, false},
		"it is writable":                 {func(_ *Config, l *localPosition) { l.writable = true }, false},
		"it last ran as a primary":       {func(_ *Config, l *localPosition) { l.control.State = pgdata.StateShutDown }, false},
		"it has pages of timeline 2":     {func(_ *Config, l *localPosition) { l.control.MinRecoveryTL = 2 }, false},
		"its segments have no size":      {func(_ *Config, l *localPosition) { l.control.WALSegmentSize = 0 }, false},
		"it knows another timeline 2": {func(_ *Config, l *localPosition) {
			l.newerHistories = map[events.Timeline]pgdata.Lineage{2: {{Timeline: 1, LSN: 8}}}
		}, false},
	} {
		cfg := Config{DataDir: t.TempDir(), RecoveryConf: map[string]string{"recovery_min_apply_delay": "1h"}}
		local := localPosition{timeline: 1, control: pgdata.Control{
			State: pgdata.StateShutDownInRecovery, CheckpointTL: 1, CheckpointLSN: fork - 1, MinRecoveryLSN: fork, WALSegmentSize: 1,
		}}
		up := upstreamPosition{Lineage: pgdata.Lineage{{Timeline: 1, LSN: fork}},
			Timeline: 2}
		c.change(&cfg, &local)
		if onlyUnreplayed(cfg, local, up) != c.want {
			t.Errorf("%s: %t", name, !c.want)
		}
	}
}

func stoppedStandby(t *testing.T) *Manager {
	dir := t.TempDir()
	cfg := Config{BinDir: dir, DataDir: dir + "/data", RunDir: dir}
	fakepg.Controldata(t, dir, pgdata.Control{State: pgdata.StateShutDownInRecovery, CheckpointTL: 1})
	fakepg.Write(t, cfg.DataPath(LiveControl), "")
	return Offline(cfg, slog.New(slog.DiscardHandler))
}

// The standby has segments 3 to 5 of timeline 1, and segment 5 of timeline 2. Each is marked as done.
func TestOnlyTheWALAfterTheForkIsRemoved(t *testing.T) {
	const size = fakepg.SegmentSize
	for name, c := range map[string]struct {
		fork          events.LSN
		failing, lost string
		want          string
	}{
		"inside a segment":        {fork: 4*size + 40, want: "13.done 25.done 13 14(cut) 25"},
		"at its beginning":        {fork: 4 * size, want: "13.done 25.done 13 25"},
		"a failure leaves no gap": {fork: 3 * size, failing: "fsync", want: "13.done 14.done 25.done 13 14 25 failed"},
		"a cut must be on disk":   {fork: 5*size + 40, failing: "fsync", want: "13.done 14.done 25.done 13 14 15(cut) 25 failed"},
		"a mark goes first":       {fork: 5*size + 40, failing: "unlink", want: "13.done 14.done 15.done 25.done 13 14 15 25 failed"},
		"without a control file":  {lost: "global", want: "13.done 14.done 15.done 25.done 13 14 15 25 failed"},
		"without pg_wal":          {lost: "pg_wal", want: "failed"},
	} {
		m := stoppedStandby(t)
		cfg, wal := m.Config(), map[string]string{}
		for _, at := range [][2]int{{1, 3}, {1, 4}, {1, 5}, {2, 5}} {
			timeline, start := events.Timeline(at[0]), events.LSN(at[1]*size)
			file := pgdata.Control{WALSegmentSize: size}.WALFile(timeline, start)
			wal[file] = fakepg.Segment(timeline, start)
			fakepg.Write(t, cfg.WALPath(file), wal[file])
			fakepg.Write(t, cfg.WALPath("archive_status/"+file+".done"), "")
		}
		if c.lost != "" && os.RemoveAll(cfg.DataPath(c.lost)) != nil {
			t.Fatal("cannot remove", c.lost)
		}
		err := procs.Failing(c.failing, func() error { return m.dropUnreplayed(t.Context(), 1, c.fork) })
		marks, _ := filepath.Glob(cfg.WALPath("archive_status/0*"))
		files, _ := filepath.Glob(cfg.WALPath("0*"))
		var left []string
		for _, path := range append(marks, files...) {
			file := filepath.Base(path)
			content, _ := os.ReadFile(path)
			short := file[7:8] + file[23:]
			switch string(content) {
			case wal[file]:
				left = append(left, short)
			case wal[file][:min(40, len(wal[file]))] + string(make([]byte, size-40)):
				left = append(left, short+"(cut)")
			default:
				left = append(left, short+"(damaged)")
			}
		}
		if err != nil {
			left = append(left, "failed")
		}
		if got := strings.Join(left, " "); got != c.want {
			t.Errorf("%s: %s, want %s: %v", name, got, c.want, err)
		}
	}
}

func TestDataCountsAsRewoundUntilAnotherLabelComes(t *testing.T) {
	const rewound = "BACKUP METHOD: pg_rewind\n"
	for labels, want := range map[[2]string]bool{{}: false, {rewound}: true, {"", rewound}: true, {"LABEL: nightly", rewound}: false} {
		m := stoppedStandby(t)
		for i, name := range []string{BackupLabel, BackupLabel + ".old"} {
			if labels[i] != "" {
				fakepg.Write(t, m.Config().DataPath(name), labels[i])
			}
		}
		if m.holdsRewound() != want {
			t.Errorf("%q: %t", labels, !want)
		}
	}
}
