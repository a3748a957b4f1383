package pgmgr

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// The cluster is known to have reached 0/200 on timeline 1, and has no leader.
func TestWhichTimelineInTheArchiveIsKeptFromAStandby(t *testing.T) {
	for name, c := range map[string]struct {
		files map[string]string
		pin   events.Timeline
	}{
		"none":                        {nil, 0},
		"one that gives known WAL up": {map[string]string{"00000002.history": "1\t0/1FF\n"}, 1},
		"one that goes on from there": {map[string]string{"00000002.history": "1\t0/200\n"}, 0},
		"one that can't be read":      {map[string]string{"00000002.history": "nonsense"}, 1},
		"one that the standby has received": {
			map[string]string{"00000002.history": "1\t0/100\n", "data/pg_wal/000000020000000000000000": ""}, 0,
		},
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "data/pg_wal"), 0o700); err != nil {
			t.Fatal(err)
		}
		for file, content := range c.files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(content), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		m := withoutKeeper(spec.Config{
			RunDir:  t.TempDir(),
			DataDir: filepath.Join(dir, "data"), RecoveryConf: map[string]string{"restore_command": "cp '" + dir + "/%f' %p"},
		})
		if got := m.server.PinBeforeStart(t.Context(), StartOptions{Standby: true, Timeline: 1, Position: 0x200}); got != c.pin {
			t.Errorf("%s: pinned to %d, want %d", name, got, c.pin)
		}
		if got := m.server.PinBeforeStart(WithRules(t.Context(), pinToSeven{}), StartOptions{Standby: true, Timeline: 1}); got != 7 {
			t.Errorf("%s: pinned to %d, against the caller's rules", name, got)
		}
	}
}

type pinToSeven struct{ Rules }

func (pinToSeven) Pin(events.PinFacts) events.Timeline { return 7 }

// The DCS still says timeline 1.
func TestTheArchiveIsAskedForTheTimelineAfterTheUpstreams(t *testing.T) {
	t.Parallel()
	a, b := decodingPair(t)
	b.promote()
	cfg, archived := a.config(), t.TempDir()
	cfg.RecoveryConf = map[string]string{"restore_command": "cp '" + archived + "/%f' %p"}
	o := StartOptions{Standby: true, Timeline: 1, Upstream: new(b.upstream())}
	for _, c := range []struct {
		file string
		pin  events.Timeline
	}{{"00000002.history", 0}, {"00000003.history", 2}} {
		a.must("archive", os.WriteFile(filepath.Join(archived, c.file), []byte("1\t0/100\n"), 0o600))
		if got := withoutKeeper(cfg).server.PinBeforeStart(a.ctx(), o); got != c.pin {
			t.Errorf("with %s: pinned to %d, want %d", c.file, got, c.pin)
		}
	}
}
