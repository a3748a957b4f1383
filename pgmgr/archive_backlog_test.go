package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

const (
	segmentSize = 16 << 20
	beforeFork  = "000000010000000000000004"
	withFork    = "000000010000000000000005"
)

// afterFork is a survey on timeline 2, which began in segment 5. Only the segments before 2 are known to be archived.
func afterFork(t *testing.T, ready ...string) *archiveSurvey {
	t.Helper()
	cfg := Config{DataDir: t.TempDir() + "/data", RunDir: t.TempDir()}
	err := errors.Join(MakeSpool(cfg), os.MkdirAll(cfg.WALPath("archive_status"), 0o700))
	for _, name := range ready {
		err = errors.Join(err, os.WriteFile(cfg.WALPath(name), nil, 0o600), os.WriteFile(statusPath(cfg, name, statusReady), nil, 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return &archiveSurvey{
		Manager: Offline(cfg, slog.New(slog.DiscardHandler)), cfg: cfg, at: 7 * segmentSize, waiting: &waitingList{},
		history: pgdata.WALHistory{Timeline: 2, Size: segmentSize, Lineage: pgdata.Lineage{{Timeline: 1, LSN: 5*segmentSize + 80}}},
		ledger:  archiveLedger{Known: events.Archived{Timeline: 1, To: 2 * segmentSize}},
	}
}

func TestAFormerPrimaryWithoutAStreamQueuesWhatItsSuccessorBuiltOn(t *testing.T) {
	const label = beforeFork + ".00000028.backup"
	for name, c := range map[string]struct {
		led    events.Timeline
		always bool
		want   []string
	}{
		"it has reached a later timeline": {led: 1, want: []string{beforeFork, label}},
		"it is still on its own":          {led: 2},
		"its own archiver goes on":        {led: 1, always: true},
	} {
		s := afterFork(t, beforeFork, label, withFork, "00000003.history")
		s.ledger.Led = c.led
		err := s.asStandby(t.Context(), ArchivePeers{}, c.always)
		if got, _ := QueuedFiles(s.cfg); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %v are queued, want %v: %v", name, got, c.want, err)
		}
	}
}

func TestWithArchiveModeAlwaysNoMemberArchivesForAnother(t *testing.T) {
	peers := ArchivePeers{Known: []events.Archived{{Timeline: 2, To: 7 * segmentSize}}}
	for _, always := range []bool{true, false} {
		s := afterFork(t)
		err := errors.Join(os.WriteFile(SpoolPath(s.cfg, SpoolQueue, beforeFork), nil, 0o600), s.asStandby(t.Context(), peers, always))
		if kept := QueuedPath(s.cfg, beforeFork) != ""; err != nil || kept != always {
			t.Errorf("always=%t: the file is still queued: %t, %v", always, kept, err)
		}
	}
}

func TestWithArchiveModeAlwaysANewPrimaryVouchesOnlyForItsOwnWAL(t *testing.T) {
	s := afterFork(t)
	peers := ArchivePeers{Known: []events.Archived{s.ledger.Known}}
	for range 2 {
		if err := s.asPrimary(t.Context(), peers, true); err != nil || s.history.Covers(s.ledger.Known, beforeFork) {
			t.Errorf("%+v counts as archived: %v", s.ledger.Known, err)
		}
	}
}

func TestAStandbyArchivesWhatTheNewPrimaryLacks(t *testing.T) {
	const archived, kept, inPlace = "000000010000000000000001", "000000010000000000000002", "000000010000000000000003"
	for from, want := range map[events.LSN][]string{0: nil, 4 * segmentSize: {kept, inPlace}} {
		s := afterFork(t, archived, inPlace, beforeFork)
		err := errors.Join(markDone(s.cfg, archived), markDone(s.cfg, inPlace), markDone(s.cfg, beforeFork),
			os.WriteFile(SpoolPath(s.cfg, SpoolReceived, kept), nil, 0o600),
			s.asStandby(t.Context(), ArchivePeers{Known: []events.Archived{{Timeline: 2, From: from, To: 7 * segmentSize}}}, false))
		if got, _ := QueuedFiles(s.cfg); err != nil || !slices.Equal(got, want) {
			t.Errorf("with a range from %s, %v are queued, want %v: %v", from, got, want, err)
		}
	}
}

// Otherwise the new primary archives the whole backlog again.
func TestAFormerPrimaryPublishesItsProgressAfterItsSuccessorsHistoryIsArchived(t *testing.T) {
	s := afterFork(t)
	s.ledger.Led, s.ledger.Saved = 1, true
	s.ledger.Known.Timeline = 2
	err := os.WriteFile(SpoolPath(s.cfg, SpoolQueue, beforeFork), nil, 0o600)
	for _, to := range []events.LSN{4 * segmentSize, 5 * segmentSize} {
		err = errors.Join(err, s.asStandby(t.Context(), ArchivePeers{}, false), dequeue(s.cfg, beforeFork))
		if want := (events.Archived{Timeline: 2, To: to}); err != nil || s.ledger.Known != want {
			t.Errorf("%+v counts as archived, want %+v: %v", s.ledger.Known, want, err)
		}
	}
}
