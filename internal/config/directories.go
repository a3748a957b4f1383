package config

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
)

// maxSocketPath is what fits into a Unix socket address.
const maxSocketPath = 107

// longestSocket is the longest name of a socket in the run directory. That is PostgreSQL's; the keeper's is shorter.
const longestSocket = ".s.PGSQL.65535"

// volatile lists directories that are in memory. Service managers also delete a service's files there when it stops.
var volatile = []string{"/run", "/var/run", "/dev/shm"}

// directories checks where the agent's directories are. None may be inside the data directory, because base backups and
// pg_rewind copy or delete everything there.
func (v *validator) directories() {
	data := v.c.Postgres.DataDir
	if data == "" {
		return
	}
	if data == "/" {
		v.add(Error, "postgresql.data_dir", "is the root directory", "write the data directory's path")
		return
	}
	for _, f := range []struct{ path, dir, holds string }{
		{"regent.run_dir", v.c.Regent.RunDir, "the record of an interrupted copy of the data, and an embedded store that is kept there"},
		{"regent.journal.dir", v.c.Regent.JournalDir, ""},
		{"raft.data_dir", v.c.Raft.DataDir, "this member's copy of the embedded store"},
	} {
		if f.path != "regent.run_dir" && v.root.At(f.path) == nil {
			continue // it is derived from the run directory, which is checked too
		}
		if f.dir != "" && within(f.dir, data) && (f.path != "raft.data_dir" || v.c.Store == "raft") {
			v.add(Error, f.path, "lies in the data directory, where base backup and pg_rewind copy or delete it",
				"choose a directory beside it, for example "+data+".regent")
		}
		if f.dir != "" && f.dir != data && within(data, f.dir) && f.path != "regent.run_dir" {
			v.add(Error, f.path, "contains the data directory", "choose a directory of its own")
		}
		if f.holds != "" && slices.ContainsFunc(volatile, func(dir string) bool { return f.dir != "" && within(f.dir, dir) }) {
			v.add(Warning, f.path, "is emptied when the host boots, which loses "+f.holds,
				"choose a directory on a disk, for example "+data+".regent")
		}
	}
	if dir := v.c.Postgres.ConfigDir; dir != data && !filepath.IsAbs(dir) {
		v.add(Error, "postgresql.config_dir", "isn't an absolute path", "for example /etc/postgresql/15/main")
	}
	if name := v.c.Postgres.ConfigBaseName; name != filepath.Base(name) || strings.HasSuffix(name, ".conf") {
		v.add(Error, "postgresql.config_base_name", "is not a file name without .conf", "for example postgresql, for postgresql.conf")
	}
	if n := len(filepath.Join(v.c.Regent.RunDir, longestSocket)); n > maxSocketPath {
		v.add(Error, "regent.run_dir",
			fmt.Sprintf("is %d bytes too long: a socket's path has at most %d", n-maxSocketPath, maxSocketPath),
			"set regent.run_dir to a short path, for example /var/lib/regent/"+v.c.Scope)
	}
}

// within reports whether dir is parent or below it, by their names alone.
func within(dir, parent string) bool {
	rel, err := filepath.Rel(parent, dir)
	return err == nil && rel != ".." && !strings.HasPrefix(rel, ".."+string(filepath.Separator))
}
