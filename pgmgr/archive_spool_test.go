package pgmgr

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/recorded"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

func TestASpoolIsArchivedOnlyUnderItsOwnGeneration(t *testing.T) {
	const system = "7723971885467111030"
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	want := func(when string, archived bool, steps ...error) {
		t.Helper()
		if err := errors.Join(steps...); err != nil {
			t.Fatal(err)
		}
		if err := spooledFor(cfg, system); (err == nil) != archived {
			t.Errorf("%s: %v", when, err)
		}
	}
	fill := func() error {
		return errors.Join(os.MkdirAll(cfg.DataPath("global"), 0o700), os.WriteFile(cfg.DataPath(LiveControl), nil, 0o600))
	}
	want("during a copy", true, MakeSpool(cfg), writeSpooled(cfg, spoolLedger, archiveLedger{Cluster: system + "new"}))
	want("with its data", true, fill(), disk.WritePrivate(cfg.DataPath(StampName), []byte("new")))
	want("during the copy after --revert", false, os.Rename(cfg.DataDir, cfg.RetainedDir("new")))
	want("with the old data", false, fill(), os.RemoveAll(cfg.RetainedDir("new")))
	want("the old data's own", true, writeSpooled(cfg, spoolLedger, archiveLedger{Cluster: system}))
}

// The gap begins where timeline 1 ends, and what is known of timeline 1 is cut there.
func TestWhatIsKnownToBeArchivedNeverSpansAGap(t *testing.T) {
	const size = 1 << 20
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	if err := errors.Join(MakeSpool(cfg), writeSpooled(cfg, spoolGap, archiveGap{From: 14 * size, To: 16 * size})); err != nil {
		t.Fatal(err)
	}
	history := pgdata.WALHistory{
		Timeline: 3, Size: size, Lineage: []events.HistoryLine{{Timeline: 1, LSN: 14*size + 80}, {Timeline: 2, LSN: 20*size + 80}},
	}
	for _, known := range []events.Archived{{Timeline: 1, From: 16 * size, To: 16 * size}, {Timeline: 1, From: 10 * size, To: 14 * size}} {
		s := archiveSurvey{cfg: cfg, history: history, ledger: archiveLedger{Known: known}}
		if err := s.advance(21*size, 3); err != nil || s.ledger.Known != (events.Archived{Timeline: 3, From: 16 * size, To: 21 * size}) {
			t.Errorf("from %+v: %+v, %v", known, s.ledger.Known, err)
		}
	}
}

// Timeline 1 ends within segment 5, timeline 2 began and ended within it, and timeline 3 was abandoned.
func TestOnlyTheSurvivingHistoryIsNamed(t *testing.T) {
	const mb = 1 << 20
	h := pgdata.WALHistory{Timeline: 4, Size: mb, Lineage: pgdata.Lineage{{Timeline: 1, LSN: 5*mb + 100}, {Timeline: 2, LSN: 5*mb + 900}}}
	for at, want := range map[events.LSN]string{5*mb - 1: "000000010000000000000004", 5 * mb: "000000040000000000000005"} {
		if got := h.Segment(at); got != want {
			t.Errorf("%s is in %s, not %s", at, want, got)
		}
	}
	if got := h.Within(events.Archived{Timeline: 3, From: mb, To: 9 * mb}); got != (events.Archived{}) {
		t.Errorf("a timeline that was given up tells of %+v", got)
	}
	known := h.Within(events.Archived{Timeline: 1, From: 2 * mb, To: 9 * mb}) // its primary went on beyond the fork
	for name, want := range map[string]bool{
		"000000010000000000000001": false, "000000010000000000000002": true, "000000010000000000000004": true,
		"000000010000000000000005": false, "000000040000000000000005": false, "000000030000000000000004": false,
		"00000002.history": false, "000000010000000000000004.partial": false,
	} {
		if h.Covers(known, name) != want {
			t.Errorf("%s is known to be archived: %t", name, !want)
		}
	}
}

func TestTheFilesOf567c756OpenWhole(t *testing.T) {
	filesOpenWhole(t, recorded.Member(t), recorded.Name, recorded.System, "6SQL3IH4UKP7SZDY",
		"00000001000000000000001B", "00000001000000000000001C")
}

// Its queue is in pg_wal/unarchived.
func TestTheFilesOfD22623aOpenWhole(t *testing.T) {
	filesOpenWhole(t, recorded.SiteMember(t), recorded.SiteName, recorded.SiteSystem, "2BTAKQAZSKLH5WU2",
		"000000020000000000000012", "000000020000000000000013")
}

func TestTheFilesOfA7e6c35OpenWhole(t *testing.T) {
	filesOpenWhole(t, recorded.JoinedMember(t), recorded.JoinedName, recorded.JoinedSystem, "4OHBGINAWCDALZIN")
}

func TestTheFilesOf0eb5a2fOpenWhole(t *testing.T) {
	filesOpenWhole(t, recorded.QuorumMember(t), recorded.QuorumName, recorded.QuorumSystem, "4VDVGFP4UFXZCC3L")
}

func filesOpenWhole(t *testing.T, dir, name string, system events.SystemID, data events.DataID, want ...string) {
	c := Config{Name: name, DataDir: filepath.Join(dir, "data"), RunDir: filepath.Join(dir, "run")}
	if id, err := readIdentity(c); id != data || err != nil {
		t.Errorf("the data's identity is %q: %v", id, err)
	}
	var l archiveLedger
	stored, err := os.ReadFile(SpoolPath(c, spoolLedger))
	if err != nil || readSpooled(c, spoolLedger, &l) != nil || l.Cluster != string(system)+c.Stamp() {
		t.Fatalf("the record of the archive is %+v: %v", l, err)
	}
	recorded.Whole(t, stored, l)
	queued, err := QueuedFiles(c)
	if err != nil || !slices.Equal(queued, want) {
		t.Fatalf("queued for the archive: %v, %v", queued, err)
	}
	for _, name := range queued {
		if _, err := os.Stat(QueuedPath(c, name)); err != nil || spooledFor(c, system) != nil {
			t.Errorf("the queued WAL would not be archived: %v, %v", err, spooledFor(c, system))
		}
	}
}
