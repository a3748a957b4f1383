package changeover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

const noteName = "changeover.json"

// Note is what a member keeps in its run directory.
type Note struct {
	// Record is the newest that it has seen.
	Record Record `json:"record"`
	// Has is the generation in the data directory.
	Has Generation `json:"has"`
	// Aside: its machine doesn't run.
	Aside bool `json:"aside,omitempty"`
	// Left is the generation that it had when it went aside.
	Left string `json:"left,omitempty"`
	// Fresh: what the journal remembers is of other data, so the next machine begins without it.
	Fresh bool `json:"fresh,omitempty"`
	// Next is the generation that is taking Has's place; Shelved: that is out of the way.
	Next    *Generation `json:"next,omitempty"`
	Shelved bool        `json:"shelved,omitempty"`
	// Draft is the generation of an upgrade that no client has seen, and that may be thrown away.
	Draft string `json:"draft,omitempty"`
	// Programs are the folders of PostgreSQL's programs by major version.
	Programs map[int]string `json:"programs,omitempty"`
}

// ReadNote reads it; without one it is zero.
func ReadNote(runDir string) (Note, error) {
	var n Note
	path := filepath.Join(runDir, noteName)
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &n)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return Note{}, fmt.Errorf("read %s, which tells of the last upgrade or restore: %w", path, err)
	}
	return n, nil
}

func (n Note) write(runDir string) error {
	b, err := json.Marshal(n)
	if err != nil {
		return fmt.Errorf("write %s: %w", noteName, err)
	}
	return pgmgr.WriteDurably(filepath.Join(runDir, noteName), b)
}

// BinDir is the folder of the programs that fit the data: the configured one wherever that does. Of file only BinDir,
// BinName and DataDir count.
func (n Note) BinDir(ctx context.Context, file pgmgr.Config) string {
	major := file.DataMajor()
	if major == 0 {
		major = n.Has.Major
	}
	dir, known := n.Programs[major]
	if !known {
		return file.BinDir
	}
	if has, err := file.ProgramsMajor(ctx); err == nil && has == major {
		return file.BinDir
	}
	return dir
}

// WithPrograms is a member's configuration with the programs that fit its data. With an error it is c.
func WithPrograms(ctx context.Context, c *config.Config) (*config.Config, error) {
	p := c.Postgres
	if p.DataDir == "" {
		return c, nil
	}
	note, err := ReadNote(c.Regent.RunDir)
	if dir := note.BinDir(ctx, pgmgr.Config{BinDir: p.BinDir, BinName: p.BinName, DataDir: p.DataDir}); dir != p.BinDir {
		c = c.WithBinDir(dir)
	}
	return c, err
}

// Adjust keeps a member away from backups and archived WAL of the old data, until the change is finished.
func (n Note) Adjust(cfg *pgmgr.Config) {
	c := n.Record.Change
	if c.Back || !c.Open() || n.Has.ID != c.To.ID {
		return
	}
	cfg.Copies = nil
	if c.Kind == Upgrade {
		cfg.RecoveryConf = maps.Clone(cfg.RecoveryConf)
		delete(cfg.RecoveryConf, "restore_command")
	}
}
