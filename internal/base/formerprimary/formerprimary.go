// Package formerprimary handles the standby.signal that the keeper leaves when a primary has ended (S65). With it, pg_ctl
// or a distribution's unit starts a standby and not a second primary.
//
// PostgreSQL ignores the file's content, so that tells it from the empty file of a real standby. If the content is lost,
// as on a full disk, the agent starts the data as a standby too, and promotes it if it leads.
//
// A start with a grant removes the file, and so do a major upgrade and the exit of the cluster's last agent. It can't be there
// while the primary runs, because backups would copy it. A rewind leaves it too, except while postgres --single starts and
// while pg_rewind writes.
package formerprimary

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/internal/base/atomicfile"
)

// Keepers and agents of different releases compare this text, so it must not change.
const text = "Regent left this file when the primary ended. Another member may be the primary now: start the agent.\n"

func path(dataDir string) string { return filepath.Join(dataDir, "standby.signal") }

// Mark creates the file, unless there is one or the directory holds no cluster. It is durable once the directory is synced.
func Mark(dataDir string) error {
	control, err := os.Stat(filepath.Join(dataDir, "global", "pg_control"))
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(path(dataDir), os.O_WRONLY|os.O_CREATE|os.O_EXCL, control.Mode().Perm())
	}
	switch {
	case errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrExist):
		return nil
	case err != nil:
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// Marked reports whether the directory's standby.signal comes from Mark.
func Marked(dataDir string) bool {
	content, _ := os.ReadFile(path(dataDir)) // a file that can't be read counts as a real standby's
	return string(content) == text
}

// Unmark removes the file that Mark has created, and no other.
func Unmark(dataDir string) error {
	if !Marked(dataDir) {
		return nil
	}
	return errors.Join(os.Remove(path(dataDir)), atomicfile.SyncDir(dataDir))
}
