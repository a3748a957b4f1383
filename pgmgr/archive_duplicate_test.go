package pgmgr

import (
	"errors"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// withCopy is a survey whose waiting file has an equal copy in the directory FIRST, from which restore_command reads.
func withCopy(t *testing.T, command, name string) *archiveSurvey {
	t.Helper()
	s, first := afterFork(t, name), t.TempDir()
	s.cfg.Parameters = map[string]string{"archive_command": strings.ReplaceAll(command, "FIRST", first), "archive_library": ""}
	s.cfg.RecoveryConf = map[string]string{"restore_command": "cp " + first + "/%f %p"}
	s.Manager = Offline(s.cfg, slog.New(slog.DiscardHandler))
	err := os.Mkdir(s.cfg.DataPath("global"), 0o700)
	for _, path := range []string{s.cfg.WALPath(name), first + "/" + name, s.cfg.DataPath(LiveControl)} {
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
				if err := s.pushWAL(t.Context(), s.cfg, s.cfg.WALPath(file), time.Minute); (err == nil) != want {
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
			s.archive.seen.Store(&archiveInput{mode: "always"})
			survey(ArchivePeers{})
			push("a queued file of a member that may have its own archive", c.always)
			s.archive.seen.Store(&archiveInput{mode: "on"})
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

// keepThroughPromotion marks such files, and the former primary may have archived them.
func TestADuplicateOfAnEarlierTimelineDoesNotBlockTheArchiver(t *testing.T) {
	s := withCopy(t, "test -e FIRST/%f && exit 1; cp %p FIRST/", beforeFork)
	if err := s.skipDuplicates(t.Context(), []string{beforeFork}); err != nil {
		t.Fatal(err)
	}
	if ready, _ := ReadyFiles(s.cfg); len(ready) > 0 || QueuedPath(s.cfg, beforeFork) == "" {
		t.Errorf("the archiver has %v, and the queue %q", ready, QueuedPath(s.cfg, beforeFork))
	}
}

// With archive_mode=always, restore_command may read another member's archive, while this member's own is down.
func TestCopiesOfLaterSegmentsLetTheArchiverSkipNothing(t *testing.T) {
	names := []string{"000000020000000000000005", "000000020000000000000006"}
	s := withCopy(t, "cp %p FIRST/own/%f", names[0])
	s.archive.seen.Store(&archiveInput{mode: "always"})
	first := strings.TrimSuffix(strings.Fields(s.cfg.RecoveryConf["restore_command"])[1], "%f")
	for _, path := range []string{s.cfg.WALPath(names[1]), statusPath(s.cfg, names[1], statusReady), first + names[1]} {
		if err := os.WriteFile(path, []byte("WAL"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	err := s.skipDuplicates(t.Context(), names)
	if left, _ := ReadyFiles(s.cfg); err != nil || !slices.Equal(left, names) {
		t.Errorf("only %v still wait: %v", left, err)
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
