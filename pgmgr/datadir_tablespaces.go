package pgmgr

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// A tablespace's files are outside the data directory, in a directory PG_<major>_<catalog> at the location that a link
// in pg_tblspc points to. pg_basebackup needs that location empty, so replacing a copy means removing those files too.
// A link alone does not prove who owns them: in a data directory that was copied by hand, it points to the original's
// files.

// OwnTablespaces lists the locations whose files belong to this data directory and to no other.
func (m *Manager) OwnTablespaces() []string {
	c := m.Config()
	k, marked := m.Marked()
	var own []string
	if marked && !k.Foreign {
		own = k.Tablespaces
	}
	// A link proves ownership only if this data has used it here. Otherwise the directory may be a copy that was made by hand, and
	// emptying the location would destroy the original's tablespace.
	worked := marked && !k.leavesWorthlessFiles() && !k.Foreign && !k.Started.IsZero() // pg_rewind or recovery wrote there
	if worked || RanOrCopiedHere(c) {
		own = slices.Concat(own, TablespacesOf(c.DataDir))
	}
	if len(own) == 0 {
		return nil
	}
	others, err := FindOthersTablespaces(c)
	slices.Sort(own)
	return slices.DeleteFunc(slices.Compact(own), func(dir string) bool { return err != nil || slices.Contains(others, disk.RealPath(dir)) })
}

// RanOrCopiedHere reports whether the data directory is where its server last ran, or where the agent's base backup or
// pg_rewind filled it. A copy made by hand still records the original's path.
func RanOrCopiedHere(c Config) bool {
	opts, err := os.ReadFile(c.DataPath(PostmasterOpts))
	if err == nil {
		ran := regexp.MustCompile(` "-D" "([^"]+)"`).FindSubmatch(opts)
		return ran != nil && disk.RealPath(string(ran[1])) == disk.RealPath(c.DataDir)
	}
	label, _ := os.ReadFile(c.DataPath(BackupLabel)) // a missing one matches nothing
	cloned := bytes.Contains(label, []byte(labelStart)) && bytes.Contains(label, []byte(" to "+c.DataDir+"\n"))
	return cloned || hasRewindLabel(c.DataPath(BackupLabel))
}

// TablespacesOf are the locations that a data directory's links lead to.
func TablespacesOf(dataDir string) []string {
	dir := filepath.Join(dataDir, "pg_tblspc")
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	var found []string
	for _, e := range entries {
		if to, err := os.Readlink(filepath.Join(dir, e.Name())); err == nil && filepath.IsAbs(to) {
			found = append(found, filepath.Clean(to))
		}
	}
	return found
}

// FindOthersTablespaces returns the resolved tablespace locations of other servers that run on this host. The upstream may
// be one of them. After an error, any location may be in use.
func FindOthersTablespaces(c Config) (found []string, err error) {
	seen := map[string]bool{disk.RealPath(c.DataDir): true}
	dirs, err := pgproc.WorkingDirs()
	for pid, cwd := range dirs {
		if seen[cwd] {
			continue
		}
		seen[cwd] = true
		for _, dir := range TablespacesOf(cwd) {
			if !mountedApart(pid, disk.RealPath(dir)) {
				found = append(found, disk.RealPath(dir))
			}
		}
	}
	return found, err
}

// mountedApart reports whether the process is known to have another directory at that path, as in a container.
func mountedApart(pid int, path string) bool {
	mine, err := os.Stat(path)
	theirs, unseen := os.Stat(fmt.Sprintf("/proc/%d/root%s", pid, path))
	return err == nil && unseen == nil && !os.SameFile(mine, theirs)
}

// tablespaceDirName matches the directory that this major version creates in a location.
func (m *Manager) tablespaceDirName(ctx context.Context) (*regexp.Regexp, error) {
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	return regexp.Compile(fmt.Sprintf(`^PG_%d_\d+$`, version/10000))
}

// emptyTablespaces removes this copy's files from its tablespaces' locations.
func (m *Manager) emptyTablespaces(ctx context.Context, locations []string) error {
	if len(locations) == 0 {
		return nil
	}
	dirName, err := m.tablespaceDirName(ctx)
	if err != nil {
		return err
	}
	for _, dir := range locations {
		if err := disk.RemoveEach(ctx, dir, dirName.MatchString); err != nil {
			return cmp.Or(context.Cause(ctx), fmt.Errorf("empty the tablespace: %w", err))
		}
	}
	return nil
}

// roomForTablespaces returns the locations that a copy of upstream will fill. It checks that they will be empty once
// the data directory is wiped. pg_basebackup would refuse them only after the wipe, and after a checkpoint on the
// upstream.
func (m *Manager) roomForTablespaces(ctx context.Context, cfg Config, up events.Upstream) ([]string, error) {
	locations, err := m.upstreamTablespaces(ctx, cfg, up)
	if err != nil {
		m.Log.Info("cannot query the upstream's tablespaces; checking those of the local data directory instead", "err", err)
		locations = TablespacesOf(cfg.DataDir)
	}
	if len(locations) == 0 {
		return nil, nil
	}
	dirName, err := m.tablespaceDirName(ctx)
	if err != nil {
		return nil, err
	}
	own := m.OwnTablespaces()
	for _, dir := range locations {
		err := mayFill(dir)
		if PathWithin(dir, cfg.DataDir) || cfg.inDataDir(dir) {
			err = fmt.Errorf("%s is inside the data directory, where pg_basebackup can't create it", dir)
		}
		if err != nil {
			return nil, Broken("make room for a tablespace", fmt.Errorf("%w: basebackup's tablespace-mapping can name another place", err))
		}
		entries, _ := os.ReadDir(dir) // it may be missing
		for _, e := range entries {
			if slices.Contains(own, dir) && dirName.MatchString(e.Name()) {
				continue
			}
			return nil, Broken("make room for a tablespace", fmt.Errorf(
				"%s holds %s, which may not be this member's: empty it, or name another place with basebackup's tablespace-mapping",
				dir, e.Name()))
		}
	}
	return locations, nil
}

// mayFill says why pg_basebackup could not put a tablespace or the WAL into a directory, even if that were empty.
func mayFill(dir string) error {
	existing := dir
	for !disk.Exists(existing) && existing != filepath.Dir(existing) {
		existing = filepath.Dir(existing)
	}
	if err := unix.Access(existing, fullAccess); err != nil {
		return fmt.Errorf("%s can't be filled: %s: %w", dir, existing, err)
	}
	return nil
}

// upstreamTablespaces are the places on this host where base backup will put the upstream's tablespaces.
func (m *Manager) upstreamTablespaces(ctx context.Context, cfg Config, up events.Upstream) (locations []string, err error) {
	var all []string
	err = m.withUpstream(ctx, up, cfg.RewindCredentials(), func(ctx context.Context, conn *pgconn.PgConn) error {
		all, err = QueryColumn(ctx, conn, "SELECT pg_catalog.pg_tablespace_location(oid) FROM pg_catalog.pg_tablespace")
		return err
	})
	for _, dir := range all {
		// The built-in tablespaces have no location, and in-place ones (for tests) are in the data directory.
		if filepath.IsAbs(dir) {
			locations = append(locations, MapTablespace(cfg, filepath.Clean(dir)))
		}
	}
	return locations, err
}

// MapTablespace applies base backup's options "tablespace-mapping", OLD=NEW with "\=" for an equals sign in a path.
func MapTablespace(c Config, dir string) string {
	const escaped = "\x00"
	for _, o := range c.Basebackup {
		from, to, ok := strings.Cut(strings.ReplaceAll(o.Value, `\=`, escaped), "=")
		if o.Name == "tablespace-mapping" && ok && filepath.Clean(strings.ReplaceAll(from, escaped, "=")) == dir {
			return filepath.Clean(strings.ReplaceAll(to, escaped, "="))
		}
	}
	return dir
}
