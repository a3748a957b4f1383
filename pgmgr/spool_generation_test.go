package pgmgr

import (
	"errors"
	"os"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestASpoolIsArchivedOnlyUnderItsOwnGeneration(t *testing.T) {
	const system = "7723971885467111030"
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	want := func(when string, archived bool, steps ...error) {
		t.Helper()
		if err := errors.Join(steps...); err != nil {
			t.Fatal(err)
		}
		if err := cfg.spooledFor(system); (err == nil) != archived {
			t.Errorf("%s: %v", when, err)
		}
	}
	fill := func() error {
		return errors.Join(os.MkdirAll(cfg.dataPath("global"), 0o700), os.WriteFile(cfg.dataPath(liveControl), nil, 0o600))
	}
	want("during a copy", true, cfg.makeSpool(), cfg.writeSpooled(spoolLedger, ledger{Cluster: system + "new"}))
	want("with its data", true, fill(), writePrivate(cfg.dataPath(stampName), []byte("new")))
	want("during the copy after --revert", false, os.Rename(cfg.DataDir, cfg.retainedDir("new")))
	want("with the old data", false, fill(), os.RemoveAll(cfg.retainedDir("new")))
	want("the old data's own", true, cfg.writeSpooled(spoolLedger, ledger{Cluster: system}))
}

// The gap begins where timeline 1 ends, and what is known of timeline 1 is cut there.
func TestWhatIsKnownToBeArchivedNeverSpansAGap(t *testing.T) {
	const size = 1 << 20
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	if err := errors.Join(cfg.makeSpool(), cfg.writeSpooled(spoolGap, gap{From: 14 * size, To: 16 * size})); err != nil {
		t.Fatal(err)
	}
	history := walHistory{
		timeline: 3, size: size, lineage: []events.HistoryLine{{Timeline: 1, LSN: 14*size + 80}, {Timeline: 2, LSN: 20*size + 80}},
	}
	for _, known := range []events.Archived{{Timeline: 1, From: 16 * size, To: 16 * size}, {Timeline: 1, From: 10 * size, To: 14 * size}} {
		s := survey{cfg: cfg, history: history, ledger: ledger{Known: known}}
		if err := s.advance(21*size, 3); err != nil || s.ledger.Known != (events.Archived{Timeline: 3, From: 16 * size, To: 21 * size}) {
			t.Errorf("from %+v: %+v, %v", known, s.ledger.Known, err)
		}
	}
}
