package archive

import (
	"errors"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/internal/instance"
	"github.com/pgregent/regent/pgmgr/internal/spec"
)

// withCopy is a survey whose waiting file has an equal copy in the directory FIRST, from which restore_command reads.
func withCopy(t *testing.T, command string) *survey {
	t.Helper()
	s, first := afterFork(t, beforeFork), t.TempDir()
	s.cfg.Parameters = map[string]string{"archive_command": strings.ReplaceAll(command, "FIRST", first), "archive_library": ""}
	s.cfg.RecoveryConf = map[string]string{"restore_command": "cp " + first + "/%f %p"}
	s.Instance = instance.Offline(s.cfg, slog.New(slog.DiscardHandler))
	err := os.Mkdir(s.cfg.DataPath("global"), 0o700)
	for _, path := range []string{s.cfg.WALPath(beforeFork), first + "/" + beforeFork, s.cfg.DataPath(spec.LiveControl)} {
		err = errors.Join(err, os.WriteFile(path, []byte("WAL"), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestACopyCountsOnlyIfTheCommandRefusesTheFileForIt(t *testing.T) {
	const repoDown = "echo 'WARN: WAL file already exists in the repo1 archive with the same checksum'; " +
		"echo 'ERROR: [104]: archive-push command encountered error(s):'; echo 'repo2: [HostConnectError] timeout'; exit 104"
	// own is a file that only this member can have archived. Another member may have archived a queued one.
	for name, c := range map[string]struct {
		command     string
		own, queued bool
	}{
		"it tests its only destination":          {"test ! -f FIRST/%f && cp %p FIRST/%f", true, true},
		"it renames the file":                    {"test ! -f FIRST/%f && cp %p FIRST/%f.tmp && mv FIRST/%f.tmp FIRST/%f && sync", true, true},
		"it names only the directory":            {"test ! -f FIRST/%f && cp %p FIRST/", true, true},
		"it says that the file exists":           {"ln %p FIRST/%f", true, true},
		"it gives no reason":                     {"exit 1", false, true},
		"it tests the first of two destinations": {"test ! -f FIRST/%f && cp %p FIRST/%f && cp FIRST/%f FIRST/far/", false, true},
		"its second destination fails":           {"cp %p FIRST/%f && cp %p FIRST/far/%f", false, false},
		"it skips the first, and then fails":     {"echo 'already exists, skipping'; echo 'upload failed'; exit 1", false, false},
		"a repository is down":                   {repoDown, false, false},
		"it is killed":                           {"kill -9 $$", false, false},
		"the copy is in another archive":         {"test ! -f FIRST/far/%f && cp %p FIRST/far/%f", false, false},
	} {
		t.Run(name, func(t *testing.T) {
			s := withCopy(t, c.command)
			if err := s.push(t.Context(), s.cfg, s.cfg.WALPath(beforeFork), time.Minute); (err == nil) != c.queued {
				t.Errorf("archiving a queued file: %v", err)
			}
			s.archive.finishing.Store(true)
			if err := s.push(t.Context(), s.cfg, s.cfg.WALPath(beforeFork), time.Minute); (err == nil) != c.own {
				t.Errorf("archiving what a stopped primary has left: %v", err)
			}
			err := s.skipDuplicates(t.Context(), []string{beforeFork})
			if skipped := disk.Exists(statusPath(s.cfg, beforeFork, statusDone)); err != nil || skipped != c.own {
				t.Errorf("PostgreSQL's archiver skips the file: %t, %v", skipped, err)
			}
		})
	}
}
