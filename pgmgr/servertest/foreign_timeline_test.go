package servertest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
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
		"one that the standby has received": {map[string]string{
			"00000002.history": "1\t0/100\n", "data/pg_wal/00000002.history": "1\t0/100\n", "data/pg_wal/000000020000000000000000": "",
		}, 0},
		"one with the number of an interrupted promotion": {
			map[string]string{"00000002.history": "1\t0/100\n", "data/pg_wal/000000020000000000000000": ""}, 1,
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
		m := withoutKeeper(pgmgr.Config{
			RunDir:  t.TempDir(),
			DataDir: filepath.Join(dir, "data"), RecoveryConf: map[string]string{"restore_command": "cp '" + dir + "/%f' %p"},
		})
		if got := m.PinBeforeStart(t.Context(), pgmgr.StartOptions{Standby: true, Timeline: 1, Position: 0x200}); got != c.pin {
			t.Errorf("%s: pinned to %d, want %d", name, got, c.pin)
		}
	}
}
