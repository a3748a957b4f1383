package cutover

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/atomicfile"
	"github.com/pgregent/regent/internal/base/child"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

const noteName = "changeover.json"

// ReadNote implements Host.
func (p Postgres) ReadNote() (cutover.Note, error) {
	var n cutover.Note
	path := filepath.Join(p.RunDir, noteName)
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return cutover.Note{}, fmt.Errorf("read %s, which records the last upgrade or restore: %w", path, err)
	}
	return n, nil
}

// WriteNote implements Host.
func (p Postgres) WriteNote(n cutover.Note) error {
	b, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("write %s: %w", noteName, err)
	}
	return atomicfile.Write(filepath.Join(p.RunDir, noteName), b, 0o600)
}

// binDir returns the directory of the PostgreSQL binaries that match the data's version. It prefers the configured one.
// It reads only BinDir, BinName and DataDir of file.
func binDir(ctx context.Context, n cutover.Note, file pgmgr.Config) string {
	major := cmp.Or(file.DataVersion(), n.Has.Major)
	dir, known := n.Programs[major]
	if !known {
		return file.BinDir
	}
	if !child.Trusted(filepath.Join(file.BinDir, cmp.Or(file.BinName["postgres"], "postgres"))) {
		return dir
	}
	if has, err := pgmgr.ProgramsMajor(ctx, file); err == nil && has == major {
		return file.BinDir
	}
	return dir
}

// WithPrograms returns a member's configuration with the PostgreSQL binaries that match its data. On an error it
// returns c. The agent's user can choose those binaries, so root must run only trusted ones.
func WithPrograms(ctx context.Context, c *config.Config) (*config.Config, error) {
	p := c.Postgres
	if p.DataDir == "" {
		return c, nil
	}
	note, err := Postgres{RunDir: c.Regent.RunDir}.ReadNote()
	if dir := binDir(ctx, note, p.ForPrograms()); dir != p.BinDir {
		c = c.WithBinDir(dir)
	}
	return c, err
}

// Adjust changes PostgreSQL's configuration during a change. Until the change is finished, the member must not use
// backups or archived WAL of the old data. During a --hold, applications are kept out.
func Adjust(n cutover.Note, cfg *pgmgr.Config) {
	c := n.Record.Change
	cfg.Held = n.Held()
	if c.Back || !c.Open() || n.Has.ID != c.To.ID {
		return
	}
	cfg.Copies = nil
	if c.Kind == cutover.Upgrade {
		cfg.RecoveryConf = maps.Clone(cfg.RecoveryConf)
		delete(cfg.RecoveryConf, "restore_command")
	}
}
