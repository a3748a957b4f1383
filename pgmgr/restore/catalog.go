package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/pgmgr"
)

// Catalog is what pgBackRest's repositories have for a member.
type Catalog struct {
	// Backups are in the order of their ends.
	Backups []ListedBackup
	// System identifies the member's data.
	System events.SystemID
	// Partial says why a repository other than the first is left out, or is nil.
	Partial error

	line backRestLine
	all  []backup
	own  ownData
}

// ListedBackup is one backup.
type ListedBackup struct {
	// Type is full, diff or incr. Set is the label of the full backup that this one needs, or its own.
	Label, Type, Set string
	Repository       int
	Began, Ended     time.Time
	// Timeline and LSN are where it ended. Older releases of pgBackRest report no LSN.
	Timeline events.Timeline
	LSN      events.LSN
	// Size is that of the data. Copied is the part that this backup has copied, and Stored what that takes in the repository.
	Size, Copied, Stored int64
	// Present is set if it has the system identifier of the member's data. Damaged is set if it has damaged pages.
	Present, Damaged bool
	// Release is that of the pgBackRest that has made it. Newer is set if this host has an older one.
	Release string
	Newer   bool
}

// ReadCatalog asks the tool that a restore would use. It returns nil if that is not pgBackRest. It needs no running server.
func ReadCatalog(ctx context.Context, cfg pgmgr.Config, log *slog.Logger) (*Catalog, error) {
	cfg = cfg.OfRole(pgmgr.RolePrimary)
	cfg.RunDir = "/" // the working directory of its tools
	method, err := restoreMethod(cfg, events.RestoreOptions{})
	line, ok := AsBackRest(method)
	switch {
	case !ok:
		return nil, nil
	case err != nil:
		return nil, err
	}
	s, err := line.info(ctx)
	if err != nil {
		return nil, err
	}
	c := &Catalog{line: line, all: s.backups(), Partial: backrest.Stanza(s).Unreadable()}
	if c.Partial != nil && (len(s.Repo) < 2 || backrest.Stanza{Repo: s.Repo[:1]}.Unreadable() != nil) {
		return nil, fmt.Errorf("pgBackRest cannot read the stanza %s: %w", s.Name, c.Partial)
	}
	c.own = New(pgmgr.Offline(cfg, log)).ReadOwn(ctx, events.RestoreOptions{})
	if c.own.Timeline == 0 {
		return nil, errors.New("this member has no data to compare the backups with: ask another member")
	}
	c.System = c.own.control.SystemID
	slices.SortStableFunc(c.all, func(x, y backup) int { return cmp.Compare(x.Timestamp.Stop, y.Timestamp.Stop) })
	installed, _ := line.version(ctx) // then no backup counts as newer
	for _, k := range c.all {
		c.Backups = append(c.Backups, ListedBackup{
			Label: k.Label, Type: k.Type, Set: k.set(), Repository: k.Database.Repo, Timeline: k.timeline(), LSN: k.stop(),
			Began: time.Unix(k.Timestamp.Start, 0).UTC(), Ended: time.Unix(k.Timestamp.Stop, 0).UTC(),
			Size: k.Info.Size, Copied: k.Info.Delta, Stored: k.Info.Repository.Delta,
			Present: k.system == c.System, Damaged: k.Error,
			Release: k.Backrest.Version, Newer: backrest.Before(installed, k.Backrest.Version),
		})
	}
	return c, nil
}

func (k backup) set() string {
	full, _, _ := strings.Cut(k.Label, "_")
	return full
}

// DamagedFiles returns the files of a backup that have damaged pages, relative to the data directory.
func (c *Catalog) DamagedFiles(ctx context.Context, label string) (files []string, err error) {
	details, err := c.line.Backups(ctx, "--set="+label)
	for _, k := range details {
		files = append(files, k.ErrorList...)
	}
	return files, err
}
