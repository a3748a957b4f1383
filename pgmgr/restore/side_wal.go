package restore

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// notFetched precedes the name of a file in the server's log, if restore_command has failed. PostgreSQL doesn't log that.
const notFetched = "restore_command has not delivered"

// filterFile rewrites a segment on disk. It maps the file, because reading it costs as much CPU time as fetching it. The mapping
// is private, since restore_command may have linked to the archive's own file.
func filterFile(w *pgdata.WALFilter, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return err
	}
	segment, err := syscall.Mmap(int(f.Fd()), 0, int(info.Size()), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE)
	if err != nil {
		return fmt.Errorf("map %s: %w", path, err)
	}
	defer func() { _ = syscall.Munmap(segment) }()
	if !w.Rewrite(segment) {
		return nil
	}
	return disk.WritePrivate(path, segment)
}

// filterAll rewrites the segments in pg_wal, which PostgreSQL reads without restore_command.
func filterAll(w *pgdata.WALFilter, cfg pgmgr.Config) error {
	names, err := pgmgr.ArchivableIn(cfg.DataPath("pg_wal"))
	slices.SortStableFunc(names, func(a, b string) int { return strings.Compare(a[8:], b[8:]) }) // by position, whatever the timeline
	for _, name := range names {
		if err == nil && pgdata.SegmentName.MatchString(name) {
			err = filterFile(w, cfg.WALPath(name))
		}
	}
	return err
}

// serveFilteredWAL returns a restore_command that runs the given one and then has this process filter the file. The two talk through
// named pipes, so without this process no file gets through. stop returns why a file could not be filtered.
func serveFilteredWAL(w *pgdata.WALFilter, cfg pgmgr.Config, command string) (wrapped string, stop func() error, err error) {
	backedUp, err := pgmgr.ArchivableIn(cfg.DataPath("pg_wal"))
	if err = errors.Join(err, filterAll(w, cfg)); err != nil {
		return "", nil, err
	}
	var pipes [2]*os.File
	for i, name := range []string{"wal.ask", "wal.answer"} {
		path := filepath.Join(cfg.RunDir, name)
		if err = syscall.Mkfifo(path, 0o600); err == nil {
			pipes[i], err = os.OpenFile(path, os.O_RDWR, 0)
		}
		if err != nil {
			return "", nil, errors.Join(err, pipes[0].Close())
		}
	}
	var failed error
	var serving sync.WaitGroup
	serving.Go(func() {
		for asked := bufio.NewScanner(pipes[0]); asked.Scan(); {
			var err error
			if name, path, _ := strings.Cut(asked.Text(), " "); pgdata.SegmentName.MatchString(name) {
				err = filterFile(w, cfg.DataPath(path))
				// A record may continue in a segment that came with the backup.
				if i := slices.IndexFunc(backedUp, func(n string) bool {
					return pgdata.SegmentName.MatchString(n) && n[8:] > name[8:]
				}); err == nil && i >= 0 && disk.Exists(cfg.WALPath(backedUp[i])) {
					err = filterFile(w, cfg.WALPath(backedUp[i]))
				}
			}
			_, unsent := io.WriteString(pipes[1], fmt.Sprintln(err == nil))
			failed = errors.Join(failed, err, unsent)
		}
	})
	stop = func() error {
		err := pipes[0].Close()
		serving.Wait()
		return errors.Join(failed, err, pipes[1].Close(), os.Remove(pipes[0].Name()), os.Remove(pipes[1].Name()))
	}
	return fmt.Sprintf("(%s\n) || { code=$?; echo %s %%f >&2; exit $code; }; echo %%f %%p > %s && read ok < %s && $ok",
		command, notFetched, pipes[0].Name(), pipes[1].Name()), stop, nil
}
