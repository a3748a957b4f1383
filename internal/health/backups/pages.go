package backups

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// PostgreSQL can't read a damaged page, so it never changes one in part. A page whose bytes differ has been replaced whole.
// That is the only proof that holds also after pg_rewind, or a reinitialization from the damaged backup.

const pageSize = 8192

// SumOf returns a digest of a page, or "" if the data directory has no such page.
func SumOf(dataDir string, p health.DamagedPage) (string, error) {
	if !filepath.IsLocal(p.File) || p.Block < 0 {
		return "", fs.ErrInvalid
	}
	f, err := os.Open(filepath.Join(dataDir, p.File))
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }() // nothing was written
	page, err := io.ReadAll(io.NewSectionReader(f, p.Block*pageSize, pageSize))
	if err != nil || len(page) == 0 {
		return "", err
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(page)), nil
}

// replaced reports whether none of the pages is left. A directory without a running server may be half copied or deleted.
func replaced(dataDir string, pages []health.DamagedPage) bool {
	server := func() string {
		text, _ := os.ReadFile(filepath.Join(dataDir, "postmaster.pid")) // without it, nothing is known
		return string(text)
	}
	before := server()
	return before != "" && len(pages) > 0 && !slices.ContainsFunc(pages, func(p health.DamagedPage) bool {
		sum, err := SumOf(dataDir, p)
		return err != nil || sum == p.Sum
	}) && server() == before
}

// Member is the one whose agent has the Tracker.
type Member struct {
	Name    events.NodeName
	DataDir string
	Store   dcs.Store
}

// Watch makes Run end that member's damage once its pages are replaced. They are read for each report.
func (t *Tracker) Watch(m Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.member = m
}

// reviewDamage returns what has to be merged into the record.
func (t *Tracker) reviewDamage() health.BackupRecord {
	t.mu.Lock()
	m, own := t.member, t.known.DamageOf(t.member.Name)
	t.mu.Unlock()
	if own.Over || !replaced(m.DataDir, own.Pages) {
		return health.BackupRecord{}
	}
	own.Over = true
	return health.BackupRecord{Damaged: []health.Damage{own}}
}

// publishEnd tells the store that the damage is over, so that the others still know that when this member is down.
func (t *Tracker) publishEnd(ctx context.Context) error {
	t.mu.Lock()
	m, own, stored := t.member, t.known.DamageOf(t.member.Name), t.stored.DamageOf(t.member.Name)
	t.mu.Unlock()
	if !own.Over || stored.Over || stored.Member == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	v, err := m.Store.View(ctx, dcs.Linearizable)
	if err != nil {
		return err
	}
	return Publish(ctx, m.Store, v, health.BackupRecord{Damaged: []health.Damage{own}})
}
