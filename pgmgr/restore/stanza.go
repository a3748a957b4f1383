package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/script"
)

// A stanza accepts the WAL and the backups of one system identifier at a time. A major upgrade changes that, and so does
// its rollback. Until stanza-upgrade has run, the archiver fails and PostgreSQL keeps the WAL, so the archive gets no gap.

// asArchivePush finds `pgbackrest archive-push` at the beginning of an archive_command, unless only a shell can tell its options.
func asArchivePush(command string) (backRestLine, bool) {
	if end := strings.IndexAny(command, ";&|<>"); end >= 0 {
		command = strings.TrimSuffix(command[:end], " 2")
	}
	words, err := script.Split(command)
	if err != nil || strings.ContainsAny(command, "$`") {
		return backRestLine{}, false
	}
	return parseBackRest(slices.DeleteFunc(words, func(w string) bool { return strings.HasSuffix(w, "%p") }), "archive-push")
}

// mayFillAnotherArchive reports whether an archive_command may keep WAL anywhere but in a stanza that Regent can upgrade. Any
// further command may. A redirection is none.
func mayFillAnotherArchive(command string) bool {
	if _, direct := asArchivePush(command); !direct {
		return !pgconf.KeepsNothing(command)
	}
	return strings.ContainsAny(strings.ReplaceAll(strings.TrimRight(command, "; \n"), ">&", ">"), ";&|(`\n")
}

// CheckArchive adds to an upgrade's findings whether the new version can be archived. Every member may become the primary.
func (m *Restorer) CheckArchive(ctx context.Context, primary, held bool, f *events.Findings) {
	command, on, err := m.PrimaryArchiveCommand(ctx)
	if err != nil {
		f.Refuse("cannot tell where WAL is archived, because archive_command can't be read: %v", err)
	}
	if !on || f.To <= f.From {
		return
	}
	if failing := m.ArchiveReport().Failing; failing != "" {
		f.Refuse("WAL waits for the archive, and can't be archived after the upgrade: fix archive_command first (%s)", failing)
	}
	b, direct := asArchivePush(command)
	if direct {
		m.checkOnlyWriter(ctx, b, primary, f)
	}
	switch other := mayFillAnotherArchive(command); {
	case other && !held:
		f.Refuse("Regent prepares the archive only for a plain `pgbackrest archive-push`. In any other, the new version's WAL would mix " +
			"with the old version's: give --hold, and prepare it before --open")
	case !other && (!primary || !direct):
	case !other:
		f.Note("pgBackRest's stanza is upgraded when the cluster opens; restore_command is left out until --finish")
	case direct:
		f.NeedsHold = true
		f.Note("pgBackRest's stanza is upgraded, but any other archive is yours to prepare; restore_command is left out until --finish")
	default:
		f.NeedsHold = true
		f.Note("the new version's WAL needs an archive of its own (pgBackRest: stanza-upgrade), and a new backup; " +
			"restore_command is left out until --finish")
	}
	if !direct {
		if b.executable = m.backRestBehind(command); b.executable == "" {
			return
		}
	}
	version, failed := b.version(ctx)
	if err := backrest.Reads(version, f.To); failed != nil {
		f.Note("%v: `%s version` has failed: %v", backrest.Reads("", f.To), b.executable, failed)
	} else if errors.Is(err, backrest.ErrUnknown) {
		f.Note("%v: see its release notes", err)
	} else if err != nil {
		f.Refuse("%v", err)
	}
}

// checkOnlyWriter keeps a copy of a cluster from taking the stanza from the original, whose WAL would be refused from then on. A
// copy that is on the original's timeline fails to archive instead. A standby is checked too, because it may have another stanza.
func (m *Restorer) checkOnlyWriter(ctx context.Context, b backRestLine, primary bool, f *events.Findings) {
	own := m.ReadOwn(ctx, events.RestoreOptions{})
	lineage, _ := own.lineage(own.Timeline) // the first timeline has none
	s, err := b.info(ctx)
	if err = cmp.Or(err, backrest.Stanza(s).Unreadable()); err == nil && (len(s.DB) == 0 || own.Timeline == 0) { // as when a share is away
		err = fmt.Errorf("the stanza or this member's control file can't be read: %.500s", s.complaints())
	}
	all := slices.DeleteFunc(s.backups(), func(k backup) bool { return k.system != own.control.SystemID })
	var other rival
	if err == nil && len(all) > 0 {
		other, err = b.rival(ctx, all, course{timeline: own.Timeline, lineage: lineage})
	}
	_, foreign := s.needsUpgrade(own.control.SystemID, own.control.SystemID, m.upgradeByHand(ctx, b))
	switch {
	case err != nil && primary:
		f.Refuse("cannot tell whether another cluster writes to the archive: %v. Make `pgbackrest info` and `pgbackrest repo-ls` work", err)
	case err != nil:
		f.Note("this standby can't read its archive, so archiving may fail when it leads: %v", err)
	case foreign != nil: // as when this member has not led since the last upgrade or rollback
		f.Refuse("%v", foreign)
	case !primary && other.timeline > own.Timeline: // a delayed standby doesn't know its primary's latest timeline
	case time.Since(other.last) < time.Hour:
		f.Refuse("another server has written timeline %d to the stanza %s until %s, and the upgrade would lock it out. If this cluster "+
			"is a copy, give it its own stanza. Otherwise stop that server, and wait for an hour", other.timeline, s.Name, LogTime(other.last))
	}
}

// backRestBehind returns the pgBackRest that an archive_command with a wrapper presumably runs, or "".
func (m *Restorer) backRestBehind(command string) string {
	for _, method := range m.Config().Copies {
		if b, ok := AsBackRest(method); ok {
			return b.executable
		}
	}
	for word := range strings.FieldsSeq(command) {
		if word = strings.Trim(word, `'"`); filepath.Base(word) == "pgbackrest" {
			return word
		}
	}
	return ""
}

// UpgradeStanza makes pgBackRest accept this primary's data in place of that of the system before. The old backups stay.
// It does nothing unless archive_command calls pgBackRest. It never takes a stanza from any other system, nor from a cluster that has
// written to it since left, when this one had stopped using the system before.
func (m *Restorer) UpgradeStanza(ctx context.Context, before events.SystemID, left time.Time) (events.ArchiveState, error) {
	command, on, err := m.PrimaryArchiveCommand(ctx)
	b, direct := asArchivePush(command)
	switch {
	case err != nil:
		return "", err
	case !on:
		return events.ArchiveOff, nil
	case !direct:
		return events.ArchiveManual, nil
	}
	control, err := m.Control(ctx)
	if err != nil {
		return "", err
	}
	s, err := b.info(ctx)
	if err != nil {
		return "", err
	}
	due, err := s.needsUpgrade(before, control.SystemID, m.upgradeByHand(ctx, b))
	if err != nil {
		return "", err
	}
	if due {
		if err := b.mustBeUnused(ctx, s, before, left); err != nil {
			return "", fmt.Errorf("%w. If this cluster is a copy, give this member a stanza of its own. If no other cluster uses it, "+
				"run `%s` on this member, as PostgreSQL's user", err, m.upgradeByHand(ctx, b))
		}
		if _, err := b.ask(ctx, "stanza-upgrade", m.upgradeOptions(b)...); err != nil {
			return "", err
		}
		m.Log.Info("pgBackRest's stanza is upgraded, and needs a new backup", "stanza", s.Name)
	}
	m.WakeArchiver() // also if the operator has upgraded it
	return events.ArchiveReady, nil
}

// StanzaLacksBackup reports whether archive_command fills a stanza that has no backup of a system which reaches a position. Backups
// from before the last stanza-upgrade don't count. It fails if the stanza is not for that system, or if an unread repository may have one.
func (m *Restorer) StanzaLacksBackup(ctx context.Context, system events.SystemID, at events.LSN) (bool, error) {
	command, on, err := m.PrimaryArchiveCommand(ctx)
	b, direct := asArchivePush(command)
	if !on || !direct {
		return false, err
	}
	s, err := b.info(ctx)
	if err != nil {
		return false, err
	}
	for _, k := range s.backups() {
		if k.system == system && k.Database == s.current()[k.Database.Repo].Database && k.stop() >= at {
			return false, nil
		}
	}
	_, err = s.needsUpgrade(system, system, m.upgradeByHand(ctx, b))
	return err == nil, err
}

// mustBeUnused fails if a system's archive has got WAL after a time, or if that is unknown. The upgrade's check may be months old.
func (b backRestLine) mustBeUnused(ctx context.Context, s stanza, system events.SystemID, since time.Time) error {
	since = since.Add(time.Minute) // the repository has another clock
	if time.Now().Before(since) {
		return nil
	}
	const unknown = "cannot tell whether another cluster writes to the stanza %s: %w"
	for _, db := range s.current() {
		if events.SystemID(db.System) != system {
			continue
		}
		wal := archivedWAL{}
		err := b.with("repo", "--repo="+strconv.Itoa(db.Repo)).list(ctx, s.archiveOf(db), wal)
		for _, a := range s.Archive { // a stanza that only a standby has is empty by rights
			if a.Database == db.Database && a.Max != "" && len(wal) == 0 {
				err = cmp.Or(err, errors.New("its WAL has vanished, as when a share is away"))
			}
		}
		if err != nil {
			return fmt.Errorf(unknown, s.Name, err)
		}
		var last int64
		for _, seconds := range wal {
			last = max(last, seconds)
		}
		backups := slices.DeleteFunc(s.backups(), func(k backup) bool { return k.Database != db.Database })
		switch at := time.Unix(last, 0); {
		case !at.After(since):
		case len(backups) > 0 && wal.copied(backups[0]).After(since):
			return fmt.Errorf(unknown, s.Name, fmt.Errorf("the repository has been copied since the upgrade, at about %s, which gave "+
				"its files new times. The latest WAL is of %s", LogTime(wal.copied(backups[0])), LogTime(at)))
		default:
			return fmt.Errorf("the stanza %s has got WAL of the former data from another server, until %s", s.Name, LogTime(at))
		}
	}
	return nil
}

// current returns the system that the stanza is for, in each repository.
func (s stanza) current() map[int]backrest.System {
	current := map[int]backrest.System{}
	for _, db := range s.DB { // they are in order
		current[db.Repo] = db
	}
	return current
}

// upgradeOptions let stanza-upgrade work without a login, and on a standby.
func (m *Restorer) upgradeOptions(b backRestLine) []string {
	paths := slices.DeleteFunc(slices.Clone(b.options), func(o string) bool { return !optionNamed("lock-path|log-path")(o) })
	return append(paths, "--no-online", "--pg1-path="+m.Config().DataDir)
}

// upgradeByHand is the command line that UpgradeStanza runs, for an operator's shell.
func (m *Restorer) upgradeByHand(ctx context.Context, b backRestLine) string {
	return shellquote.Join(b.command(ctx, "stanza-upgrade", m.upgradeOptions(b)...).Args...)
}

// needsUpgrade fails unless every repository has the stanza, for one of the two systems.
func (s stanza) needsUpgrade(before, now events.SystemID, byHand string) (due bool, err error) {
	current := s.current()
	if len(current) < max(1, len(s.Repo)) {
		return false, fmt.Errorf("pgBackRest can't read the stanza %s: %.500s", s.Name, s.complaints())
	}
	for _, db := range current {
		system := events.SystemID(db.System)
		if system != now && system != before {
			return false, fmt.Errorf("the stanza %s is for other data, with the system identifier %s: "+
				"if no other cluster uses it, run `%s` on this member, as PostgreSQL's user", s.Name, system, byHand)
		}
		due = due || system != now
	}
	return due, nil
}

// CheckUpgrade tries the new binaries with this member's configuration while its server keeps running, and checks the archive.
func (m *Restorer) CheckUpgrade(ctx context.Context, generation string, o events.UpgradeOptions, primary bool) events.Findings {
	f := m.Upgrader.CheckNewVersion(ctx, generation, o, primary)
	m.CheckArchive(ctx, primary, o.Held, &f)
	return f
}
