package pgmgr

import (
	"context"
	"errors"
	"regexp"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/choice"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// ErrUnusable marks a failed rewind or start whose cause is known to be in the data. Only such a failure may lead to a
// reinitialization (S45). Any other, including one with an unknown message, is an obstacle that may pass.
var ErrUnusable = errors.New("the data cannot be used")

// unusable adds ErrUnusable to an error without changing its text.
type unusable struct{ error }

func (u unusable) Unwrap() []error { return []error{u.error, ErrUnusable} }

var (
	// cannotRewind matches pg_rewind's reasons for which it will never work on this data.
	cannotRewind = regexp.MustCompile(`could not (find previous WAL record|read WAL record|restore file|find common ancestor)|` +
		`needs to use either data checksums|full_page_writes"? must be enabled|unexpected (control file|page modification)|` +
		`in history file|pg_wal/\w+\.history" for reading: No such file|WAL record modifies a relation|` +
		`is of different type|" (in source )?is not a (directory|symbolic link|regular file)`)
	// cannotRecover matches the server's reasons for which recovery will never end. A PANIC is one, unless the host is the cause.
	cannotRecover = regexp.MustCompile(`PANIC: |WAL redo at|could not (locate|find) .*checkpoint record|WAL ends before|` +
		`invalid (page in block|pages among blocks|data in file)|is not a child of this server|does not contain minimum recovery point|` +
		`inconsistent with control file|could not access status of transaction|WAL was generated with|` +
		`Could not access (commit|subtransaction status|(member|offset) of multixact|multixact member)`)
	// hostTrouble matches causes outside the data. They can accompany any of the messages above.
	hostTrouble = regexp.MustCompile(`No space left|quota exceeded|File too large|Read-only file system|Permission denied|not permitted|` +
		`Input/output error|Stale file handle|Too many open files|out of (shared )?memory|Cannot allocate memory|` +
		`insufficient parameter settings|is a lower setting|resource manager with ID|directory "[^"]*" does not exist`)
)

// blameData adds ErrUnusable to err if the output shows one of the reasons, and no trouble with the host.
func blameData(err error, output string, reasons *regexp.Regexp) error {
	if reasons.MatchString(output) && !hostTrouble.MatchString(output) {
		return unusable{err}
	}
	return err
}

// confirmCause fails unless the data, as it is now, shows the cause for which it is to be replaced (S45).
func (m *Manager) confirmCause(ctx context.Context, cause events.ReplaceCause, primary events.Upstream) error {
	d, err := m.Judge(ctx, primary)
	var walGone bool
	if err == nil && cause == events.ReplaceWALRemoved && d.Verdict == events.VerdictFollow {
		walGone, err = m.nobodyHasNextWAL(ctx, primary)
	}
	if err != nil {
		return err
	}
	return Refused("keep the data", choice.ConfirmDeletion(cause, d, m.holdsRewound(), walGone))
}

// holdsRewound reports whether pg_rewind has made this data. A start renames its label.
func (m *Manager) holdsRewound() bool {
	label := m.Config().DataPath(BackupLabel)
	return hasRewindLabel(label) || !disk.Exists(label) && hasRewindLabel(label+".old")
}
