package archive

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// withCopy is a survey whose waiting file has an equal copy in the directory FIRST, from which restore_command reads.
func withCopy(t *testing.T, command, name string) *survey {
	t.Helper()
	s, first := afterFork(t, name), t.TempDir()
	s.cfg.Parameters = map[string]string{"archive_command": strings.ReplaceAll(command, "FIRST", first), "archive_library": ""}
	s.cfg.RecoveryConf = map[string]string{"restore_command": "cp " + first + "/%f %p"}
	s.Instance = instance.Offline(s.cfg, slog.New(slog.DiscardHandler))
	err := os.Mkdir(s.cfg.DataPath("global"), 0o700)
	for _, path := range []string{s.cfg.WALPath(name), first + "/" + name, s.cfg.DataPath(spec.LiveControl)} {
		err = errors.Join(err, os.WriteFile(path, []byte("WAL"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestACopyCountsOnlyIfNoDestinationCanLackTheFile(t *testing.T) {
	const repoDown = "echo 'WARN: WAL file already exists in the repo1 archive with the same checksum'; " +
		"echo 'ERROR: [104]: archive-push command encountered error(s):'; echo 'repo2: [HostConnectError] timeout'; exit 104"
	// always is for any file. queued is for a queued one, while the command works for the primary's own WAL.
	for name, c := range map[string]struct {
		command, suffix string
		always, queued  bool
	}{
		"it tests its only destination":          {"test ! -f FIRST/%f && cp %p FIRST/%f", "", true, true},
		"it renames the file":                    {"test ! -f FIRST/%f && cp %p FIRST/%f.t && mv FIRST/%f.t FIRST/%f && sync", "", true, true},
		"it names only the directory":            {"test ! -f FIRST/%f && cp %p FIRST/", "", true, true},
		"no recovery reads the file":             {"echo 'repo1: [ArchiveDuplicateError] another checksum'; exit 45", ".partial", true, true},
		"it gives no reason":                     {"exit 1", "", false, true},
		"it has one message for all failures":    {"echo 'ERROR: archiving failed'; exit 1", "", false, true},
		"it tests the first of two destinations": {"test ! -f FIRST/%f && cp %p FIRST/%f && cp FIRST/%f FIRST/far/", "", false, true},
		"it skips the first, and then fails":     {"echo 'already archived locally'; cp %p FIRST/far/%f", "", false, true},
		"a repository is down":                   {repoDown, "", false, false},
		"it is killed":                           {"kill -9 $$", "", false, false},
		"the copy is in another archive":         {"test ! -f FIRST/far/%f && cp %p FIRST/far/%f", "", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			file := "000000020000000000000006" + c.suffix
			s := withCopy(t, c.command, file)
			push := func(what string, want bool) {
				if err := s.push(t.Context(), s.cfg, s.cfg.WALPath(file), time.Minute); (err == nil) != want {
					t.Errorf("archiving %s: %v", what, err)
				}
			}
			survey := func(peers ArchivePeers) {
				if _, err := s.SurveyArchive(t.Context(), peers); err != nil {
					t.Fatal(err)
				}
			}
			push("a queued file before the first survey", c.always)
			survey(ArchivePeers{LeaderBehind: true})
			push("a queued file while the leader fails too", c.always)
			survey(ArchivePeers{})
			push("a queued file", c.queued)
			s.archive.finishing.Store(true)
			push("what a stopped primary has left", c.always)
			err := s.skipDuplicates(t.Context(), []string{file})
			if skipped := disk.Exists(statusPath(s.cfg, file, statusDone)); err != nil || skipped != c.always {
				t.Errorf("PostgreSQL's archiver skips the file: %t, %v", skipped, err)
			}
		})
	}
}

// KeepThroughPromotion marks such files, and the former primary may have archived them.
func TestADuplicateOfAnEarlierTimelineDoesNotBlockTheArchiver(t *testing.T) {
	s := withCopy(t, "test -e FIRST/%f && exit 1; cp %p FIRST/", beforeFork)
	if err := s.skipDuplicates(t.Context(), []string{beforeFork}); err != nil {
		t.Fatal(err)
	}
	if ready, _ := ReadyFiles(s.cfg); len(ready) > 0 || QueuedPath(s.cfg, beforeFork) == "" {
		t.Errorf("the archiver has %v, and the queue %q", ready, QueuedPath(s.cfg, beforeFork))
	}
}

func TestAnArchiverThatAnotherMemberHasOvertakenSkipsItsCopies(t *testing.T) {
	const refuses = "test -e FIRST/%f && exit 1; cp %p FIRST/"
	segment := func(n byte) string { return "00000002000000000000000" + string(n) }
	// Each round has the segments that have become ready, those that have reached the archive, and those that are left waiting.
	type round struct{ ready, copies, left string }
	for name, c := range map[string]struct {
		mode, command string
		rounds        []round
	}{
		"it stays behind":                  {"always", refuses, []round{{"5", "5", "5"}, {"6", "6", ""}, {"7", "7", ""}}},
		"it has archived one by itself":    {"always", refuses, []round{{"56", "56", ""}, {"8", "8", "8"}}},
		"it is ahead again":                {"always", refuses, []round{{"567", "56", "7"}}},
		"its second destination is down":   {"always", "cp %p FIRST/ && exit 1", []round{{"567", "5", "567"}}},
		"the archive lacks the first file": {"always", "exit 1", []round{{"56", "6", "56"}}},
		"its tool archives ahead":          {"always", ": wal-g wal-push %p && exit 1", []round{{"56", "56", "56"}}},
		"a repository is down":             {"always", "echo 'repo2: [HostConnectError] timeout'; exit 104", []round{{"56", "56", "56"}}},
		"no other member archives":         {"on", refuses, []round{{"56", "56", "56"}}},
	} {
		t.Run(name, func(t *testing.T) {
			s := withCopy(t, c.command, beforeFork)
			first := strings.TrimSuffix(strings.Fields(s.cfg.RecoveryConf["restore_command"])[1], "%f")
			s.archive.seen.Store(&archiveInput{mode: c.mode})
			err := MarkDone(s.cfg, beforeFork)
			for i, r := range c.rounds {
				var want []string
				for _, n := range []byte(r.ready) {
					err = errors.Join(err, os.WriteFile(s.cfg.WALPath(segment(n)), []byte{n}, 0o600),
						os.WriteFile(statusPath(s.cfg, segment(n), statusReady), nil, 0o600))
				}
				for _, n := range []byte(r.copies) {
					err = errors.Join(err, os.WriteFile(first+segment(n), []byte{n}, 0o600))
				}
				for _, n := range []byte(r.left) {
					want = append(want, segment(n))
				}
				ready, unlisted := ReadyFiles(s.cfg)
				if err = errors.Join(err, unlisted, s.skipDuplicates(t.Context(), ready)); err != nil {
					t.Fatal(err)
				}
				if left, _ := ReadyFiles(s.cfg); !slices.Equal(left, want) {
					t.Errorf("round %d leaves %v, not %v", i+1, left, want)
				}
			}
		})
	}
}

func TestTheArchiverIsNotKnownToWorkUntilItLeavesItsFirstFile(t *testing.T) {
	var busy, idle archiving
	got := []bool{
		busy.archiverMoved([]string{"a"}), busy.archiverMoved([]string{"a", "b"}), busy.archiverMoved([]string{"b"}),
		idle.archiverMoved(nil), idle.archiverMoved([]string{"a"}),
	}
	if want := []bool{false, false, true, true, true}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
