package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

const (
	segmentSize, segmentsInLog = 16 << 20, 256
	// firstUserOID is the lowest OID of what initdb has not created.
	firstUserOID = 16384
)

// seed is a data directory that was shut down cleanly. All members of both agents start from copies of it.
// Its own databases and tables are shared instead, since nothing writes to them, and so many files take minutes to copy.
type seed struct {
	Size
	dir, pgBin string
}

// seedOf creates the seed of a size, unless the last call has. It removes that of another size.
func (o rig) seedOf(ctx context.Context, size Size) (seed, error) {
	size.Sessions, size.Slots = 0, 0 // they are not in the data
	parent := filepath.Join(o.Dir, "seed")
	s, done := seed{size, filepath.Join(parent, "data"), o.PGBin}, filepath.Join(parent, fmt.Sprint(size))
	if _, err := os.Stat(done); err == nil {
		return s, nil
	}
	if err := freshMemory(parent); err != nil {
		return s, err
	}
	for _, step := range []func(context.Context) error{s.initdb, s.age, s.fill} {
		if err := step(ctx); err != nil {
			return s, fmt.Errorf("prepare the data: %w", err)
		}
	}
	return s, os.WriteFile(done, nil, 0o600)
}

// freshMemory mounts an empty tmpfs, which ends with the namespace of the hosts at the latest.
func freshMemory(dir string) error {
	if !testbed.Inside() {
		return testbed.ErrUnavailable
	}
	_ = syscall.Unmount(dir, syscall.MNT_DETACH) // at first there is none
	return errors.Join(os.MkdirAll(dir, 0o700), syscall.Mount("seed", dir, "tmpfs", 0, "mode=0700"))
}

func (s seed) run(ctx context.Context, input, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(s.pgBin, program), args...)
	cmd.Stdin, cmd.Env = strings.NewReader(input), []string{"LC_ALL=C", "LD_LIBRARY_PATH=" + os.Getenv("LD_LIBRARY_PATH")}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out[max(0, len(out)-500):])
	}
	return nil
}

// sql runs one statement from each line, without fsync.
func (s seed) sql(ctx context.Context, lines string) error {
	return s.run(ctx, lines, "postgres", "--single", "-F", "-D", s.dir, "-c", "exit_on_error=on", "-c", "wal_level=logical",
		"-c", "wal_log_hints=on", "-c", "wal_recycle=off", "-c", "password_encryption=scram-sha-256", "postgres")
}

func (s seed) initdb(ctx context.Context) error {
	return s.run(ctx, "", "initdb", "--no-sync", "--username=postgres", "--encoding=UTF8", "--locale=C", "--data-checksums", s.dir)
}

func segmentName(timeline, n int) string {
	return fmt.Sprintf("%08X%08X%08X", timeline, n/segmentsInLog, n%segmentsInLog)
}

// age moves the WAL's end behind the timelines and the unarchived segments. Each timeline has lasted for one segment.
func (s seed) age(ctx context.Context) error {
	// Without -o, single-user mode would go on with the OIDs of the system.
	err := s.run(ctx, "", "pg_resetwal", "-o", fmt.Sprint(firstUserOID),
		"-l", segmentName(max(s.Timelines, 1), s.Timelines+s.Segments+1), s.dir)
	var history []byte
	for ended := 1; ended < s.Timelines && err == nil; ended++ {
		at := uint64(ended)*segmentSize + 0xA0 // behind a shutdown checkpoint
		history = fmt.Appendf(history, "%d\t%X/%X\tno recovery target specified\n", ended, at>>32, uint32(at))
		err = os.WriteFile(filepath.Join(s.dir, "pg_wal", fmt.Sprintf("%08X.history", ended+1)), history, 0o600)
		history = append(history, '\n')
	}
	return err
}

func (s seed) fill(ctx context.Context) error {
	lines := "CREATE USER replicator REPLICATION\n"
	for i := range s.Databases {
		lines += fmt.Sprintf("CREATE DATABASE d%d TEMPLATE template0\n", i)
	}
	space := s.dir + ".tables"
	if s.Relations > 0 {
		lines += "CREATE TABLESPACE tables LOCATION '" + space + "'\n"
	}
	err := errors.Join(os.Mkdir(space, 0o700), s.sql(ctx, lines))
	const batch = 10000 // a process slows down as its caches grow
	const tables = "DO $$ BEGIN FOR i IN %d..%d LOOP EXECUTE format('CREATE TABLE t%%s (id int) TABLESPACE tables', i); " +
		"IF i %% 50 = 0 THEN COMMIT; END IF; END LOOP; END $$\n"
	for made := 0; made < s.Relations && err == nil; made += batch {
		err = s.sql(ctx, fmt.Sprintf(tables, made+1, min(made+batch, s.Relations)))
	}
	if err != nil {
		return err
	}
	return s.sql(ctx, "VACUUM ANALYZE pg_class, pg_type, pg_attribute, pg_depend, pg_database\n")
}

// plant gives each member its data. All but the first are standbys.
func (s seed) plant(ctx context.Context, c *sandbox.Cluster) error {
	err := s.sql(ctx, fmt.Sprintf("ALTER USER postgres PASSWORD '%s'\nALTER USER replicator PASSWORD '%[1]s'\n", c.Password()))
	for i, n := range c.Nodes() {
		if err = errors.Join(err, s.copyTo(n.DataDir())); err != nil {
			return err
		}
		if i == 0 {
			err = s.addBacklog(filepath.Join(n.DataDir(), "pg_wal"))
		} else {
			err = os.WriteFile(filepath.Join(n.DataDir(), "standby.signal"), nil, 0o600)
		}
	}
	syscall.Sync() // or the switchover would wait for these writes
	return err
}

func (s seed) copyTo(dir string) error {
	return fs.WalkDir(os.DirFS(s.dir), ".", func(path string, entry fs.DirEntry, err error) error {
		from, to := filepath.Join(s.dir, path), filepath.Join(dir, path)
		switch {
		case err != nil:
			return err
		case entry.Type() == fs.ModeSymlink: // the tablespace
			return os.Symlink(from, to)
		case isOwnDatabase(path):
			return cmp.Or(os.Symlink(from, to), fs.SkipDir)
		case entry.IsDir():
			return os.Mkdir(to, 0o700)
		default:
			return procs.CopyFile(from, to, 0o600)
		}
	})
}

func isOwnDatabase(path string) bool {
	oid, _ := strconv.Atoi(strings.TrimPrefix(path, "base/"))
	return oid >= firstUserOID
}

// addBacklog creates the segments before the first real one as sparse files, which wait for the archive.
func (s seed) addBacklog(wal string) (err error) {
	for n := 1; n <= s.Segments && err == nil; n++ {
		name := segmentName(max(s.Timelines, 1), s.Timelines+n)
		file := filepath.Join(wal, name)
		err = errors.Join(os.WriteFile(file, nil, 0o600), os.Truncate(file, segmentSize),
			os.WriteFile(filepath.Join(wal, "archive_status", name+".ready"), nil, 0o600))
	}
	return err
}
