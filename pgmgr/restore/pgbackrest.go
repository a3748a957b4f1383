package restore

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kballard/go-shellquote"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgdata"
	"github.com/pgregent/regent/pgmgr/pgproc"
	"github.com/pgregent/regent/pgmgr/retained"
	"github.com/pgregent/regent/pgmgr/script"
)

// pgBackRest is the only backup tool with special support. A restore queries it for its backups, and tells it which one
// to restore and where.

// infoTimeout limits a query of the repository.
const infoTimeout = time.Minute

// backRestLine is a method's call of pgBackRest. Each option is one word: --name or --name=value.
type backRestLine struct {
	executable string
	options    []string
}

// AsBackRest parses the method's command. It returns false if that is not `pgbackrest restore`.
func AsBackRest(m pgmgr.Method) (backRestLine, bool) {
	words, err := script.Split(m.Command)
	if err != nil {
		return backRestLine{}, false
	}
	return parseBackRest(slices.Concat(words, m.Args), "restore")
}

// parseBackRest returns false unless the words are that command of pgBackRest, with options only.
func parseBackRest(words []string, command string) (backRestLine, bool) {
	if len(words) == 0 || filepath.Base(words[0]) != "pgbackrest" {
		return backRestLine{}, false
	}
	b, found := backRestLine{executable: words[0]}, false
	for _, word := range words[1:] {
		switch last := len(b.options) - 1; {
		case strings.HasPrefix(word, "--"):
			b.options = append(b.options, word)
		case word == command && !found:
			found = true
		case last >= 0 && !strings.Contains(b.options[last], "="):
			b.options[last] += "=" + word
		default:
			return backRestLine{}, false
		}
	}
	return b, found
}

// into returns the method with its command replaced by this one.
func (b backRestLine) into(m pgmgr.Method) pgmgr.Method {
	m.Command, m.Args = shellquote.Join(slices.Concat([]string{b.executable}, b.options, []string{"restore"})...), nil
	return m
}

func optionNamed(names string) func(string) bool {
	return regexp.MustCompile(`^--(no-|reset-)?(` + names + `)(=|$)`).MatchString
}

func (b backRestLine) value(name string) string {
	for _, o := range b.options {
		if value, ok := strings.CutPrefix(o, "--"+name+"="); ok {
			return value
		}
	}
	return ""
}

// timeline returns the recovery_target_timeline that the options name, or "".
func (b backRestLine) timeline() string {
	return cmp.Or(b.value("target-timeline"), b.value("recovery-option=recovery_target_timeline"),
		b.value("recovery-option=recovery-target-timeline"))
}

// with replaces the options whose names match: pgBackRest refuses one that is given twice.
func (b backRestLine) with(names string, options ...string) backRestLine {
	b.options = append(slices.DeleteFunc(slices.Clone(b.options), optionNamed(names)), options...)
	return b
}

// aimed passes the operator's target on. pgBackRest chooses a backup by it, and checks that the backup is on the timeline.
func (b backRestLine) aimed(o events.RestoreOptions) backRestLine {
	if (o.By == "time" || o.By == "lsn") && !slices.ContainsFunc(o.Args, optionNamed("type")) {
		b = b.with("type|target", "--type="+o.By, "--target="+o.Target)
	}
	if o.Timeline == "" {
		return b
	}
	return b.along(o.Timeline)
}

// along sets the timeline.
func (b backRestLine) along(timeline string) backRestLine {
	if slices.Contains([]string{"immediate", "none", "preserve"}, b.value("type")) { // these take no timeline
		b = b.with("type|target-action")
	}
	return b.with("target-timeline", "--target-timeline="+timeline)
}

// backup is one backup, with what its stanza says about it.
type backup struct {
	backrest.Backup

	Major  int
	system events.SystemID
	// archives are the directories of its cluster's WAL in the repository, the latest first. A reverted upgrade begins another.
	archives []string
	// lastWAL is the last segment that the repository has for its cluster, on any timeline.
	lastWAL string
	// successor is the major version of the data that the stanza has now, if that is not the backup's. Otherwise it is 0.
	successor int
}

// timeline is the one on which the backup ended, or 0 if that is unknown.
func (k backup) timeline() events.Timeline {
	return pgdata.ParseTimelineHex(k.Archive.Stop[:min(8, len(k.Archive.Stop))])
}

// stop is the position at which the backup ended, or 0 if pgBackRest is too old to report it.
func (k backup) stop() events.LSN {
	stop, _ := events.ParseLSN(k.LSN.Stop)
	return stop
}

func (k backup) ended() string {
	return time.Unix(k.Timestamp.Stop, 0).UTC().Format(events.TargetTimeLayout)
}

// errNotAsked means that the answer cannot be parsed, so nothing is known that speaks against the restore.
var errNotAsked = errors.New("the answer of `pgbackrest info` can't be read")

// command prepares a command on the method's repositories.
func (b backRestLine) command(ctx context.Context, command string, more ...string) *exec.Cmd {
	shared := optionNamed(`stanza|config.*|repo.*|cmd-ssh|(io|protocol)-timeout|sck-.*|tcp-.*`)
	args := slices.DeleteFunc(slices.Clone(b.options), func(o string) bool { return !shared(o) })
	cmd := exec.CommandContext(ctx, b.executable,
		slices.Concat(args, []string{"--log-level-console=off", "--log-level-stderr=error", command}, more)...)
	cmd.WaitDelay = pgmgr.ReapDelay
	return cmd
}

// version returns what `pgbackrest version` prints.
func (b backRestLine) version(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, b.executable, "version")
	cmd.WaitDelay = pgmgr.ReapDelay
	out, err := cmd.Output()
	return string(out), err
}

// ask runs a short command.
func (b backRestLine) ask(ctx context.Context, command string, more ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, infoTimeout)
	defer cancel()
	var said bytes.Buffer
	cmd := b.command(ctx, command, more...)
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return nil, fmt.Errorf("pgbackrest %s: %w: %s", command, cmp.Or(context.Cause(ctx), err), pgproc.Complaint(said.String()))
	}
	return out, nil
}

// stanza is the answer of `pgbackrest info`.
type stanza backrest.Stanza

func (s stanza) complaints() string {
	if err := backrest.Stanza(s).Unreadable(); errors.Is(err, backrest.ErrCipher) {
		return err.Error()
	}
	why := []string{s.Status.Message}
	for _, repo := range s.Repo {
		why = append(why, strings.Join(strings.Fields(repo.Status.Message), " "))
	}
	return strings.Join(slices.Compact(why), ": ")
}

func (b backRestLine) info(ctx context.Context, more ...string) (stanza, error) {
	out, err := b.ask(ctx, "info", append(more, "--output=json")...)
	if err != nil {
		return stanza{}, err
	}
	stanzas, err := backrest.ParseInfo(out)
	switch {
	case err != nil || len(stanzas) > 1:
		return stanza{}, errors.Join(errNotAsked, err)
	case len(stanzas) == 0:
		return stanza{}, errors.New("pgBackRest's repository has no stanza")
	}
	return stanza(stanzas[0]), nil
}

// Backups lists the backups in the method's repositories, oldest first. It fails if there are none.
func (b backRestLine) Backups(ctx context.Context, more ...string) ([]backup, error) {
	s, err := b.info(ctx, more...)
	if err != nil {
		return nil, err
	}
	if len(s.Backup) == 0 && backrest.Stanza(s).Unreadable() != nil {
		return nil, fmt.Errorf("pgBackRest cannot read the stanza %s: %.500s", s.Name, s.complaints())
	}
	if len(s.Backup) == 0 {
		return nil, fmt.Errorf("pgBackRest has no backup of stanza %s: %.500s", s.Name, s.complaints())
	}
	return s.backups(), nil
}

// archiveOf returns the directory of a system's WAL in its repository.
func (s stanza) archiveOf(db backrest.System) string {
	return fmt.Sprintf("archive/%s/%s-%d", s.Name, db.Version, db.ID)
}

func (s stanza) backups() (all []backup) {
	for _, reported := range s.Backup {
		k := backup{Backup: reported}
		for _, db := range s.DB {
			if db.Database == k.Database {
				k.Major, k.system = pgmgr.Atoi(db.Version), events.SystemID(db.System)
			} else if db.ID > k.Database.ID && db.Repo == k.Database.Repo { // they are in order, and an upgrade may have been reverted
				k.successor = 0
				if events.SystemID(db.System) != k.system {
					k.successor = pgmgr.Atoi(db.Version)
				}
			}
		}
		for _, db := range slices.Backward(s.DB) {
			if db.Repo == k.Database.Repo && events.SystemID(db.System) == k.system && pgmgr.Atoi(db.Version) == k.Major {
				k.archives = append(k.archives, s.archiveOf(db))
			}
		}
		for _, a := range s.Archive {
			if a.Database == k.Database {
				k.lastWAL = a.Max
			}
		}
		all = append(all, k)
	}
	return all
}

// course chooses the timeline by the history files in the repositories. The result is nil if those can't be read, as with a
// release before 2.33.
func (b backRestLine) course(
	ctx context.Context, all []backup, major int, own ownData, o events.RestoreOptions, named string,
) (*course, error) {
	all = slices.DeleteFunc(slices.Clone(all), func(k backup) bool { return k.Major != major || k.timeline() == 0 })
	if len(all) == 0 {
		return nil, nil
	}
	system := all[len(all)-1].system
	if i := slices.IndexFunc(all, func(k backup) bool { return k.Label == b.value("set") }); i >= 0 {
		system = all[i].system
	}
	all = slices.DeleteFunc(all, func(k backup) bool { return k.system != system })
	h, failed := b.chronology(ctx, all, own)
	// A share that is away for a moment seems to lack a history file. That must not make an earlier timeline the latest.
	last := all[len(all)-1].lastWAL
	h.backups = append(h.backups, sighting{pgdata.ParseTimelineHex(last[:min(8, len(last))]), farFuture})
	h.rival = func(c course) rival {
		r, err := b.rival(ctx, all, c)
		*failed = errors.Join(*failed, err)
		return r
	}
	c, err := h.choose(o, named)
	if *failed != nil {
		return nil, context.Cause(ctx)
	}
	c.system = system
	return &c, err
}

// chronology is for the backups of one cluster. failed is set when a history file can't be read. archive-get can't fetch
// those, because it needs the cluster's data directory.
func (b backRestLine) chronology(ctx context.Context, all []backup, own ownData) (_ chronology, failed *error) {
	h := chronology{own: own.of(all[0].system), oldest: time.Unix(all[0].Timestamp.Stop, 0)}
	for _, k := range all {
		h.backups = append(h.backups, sighting{k.timeline(), time.Unix(k.Timestamp.Stop, 0)})
	}
	failed = new(error)
	h.begun, *failed = b.begun(ctx, all)
	h.archived = func(tl events.Timeline) (pgdata.Lineage, bool) {
		if _, there := h.begun[tl]; !there {
			return nil, false
		}
		var errs error
		for repo, dir := range b.archives(all) {
			out, err := repo.ask(ctx, "repo-get", dir+"/"+pgdata.HistoryFile(tl))
			l, unread := pgdata.ParseHistory(string(out))
			if err == nil && unread == nil {
				return l, true
			}
			errs = errors.Join(errs, cmp.Or(err, unread))
		}
		*failed = fmt.Errorf("read %s: %w", pgdata.HistoryFile(tl), errs)
		return nil, false
	}
	return h, failed
}

// whyUnusable explains why a recovery from the backup cannot reach the target, or returns "" if no reason is known.
func (b backRestLine) whyUnusable(k backup, major int, o events.RestoreOptions, c *course) string {
	if k.Major != 0 && k.Major != major {
		return fmt.Sprintf("is from PostgreSQL %d, and this member runs %d", k.Major, major)
	}
	if wanted := pgmgr.Atoi(b.value("target-timeline")); wanted > 0 && int(k.timeline()) > wanted {
		return fmt.Sprintf("is on timeline %d, which comes after timeline %d", k.timeline(), wanted)
	}
	if c != nil && (k.system != c.system || !c.includes(k.timeline(), k.stop())) {
		return fmt.Sprintf("is on timeline %d, and not in the history of %s", k.timeline(), c)
	}
	switch o.By {
	case "time":
		// The backup's end is known only to the second, so the target must be in a later second, as pgBackRest also requires.
		if target, err := time.Parse(events.TargetTimeLayout, o.Target); err == nil && k.Timestamp.Stop >= target.Unix() {
			return "ended at " + k.ended() + ", which is not before the target"
		}
	case "lsn":
		if target, err := events.ParseLSN(o.Target); err == nil && k.stop() > target {
			return "ended at " + k.stop().String() + ", which is after the target"
		}
	}
	return ""
}

// Choose finds the backup to restore: that of --set, else the newest that fits in the first repository that has one.
func (b backRestLine) Choose(ctx context.Context, all []backup, major int, o events.RestoreOptions, c *course) (backup, error) {
	all = slices.Clone(all)
	if set := b.value("set"); set != "" && set != "latest" {
		if all = slices.DeleteFunc(all, func(k backup) bool { return k.Label != set }); len(all) == 0 {
			return backup{}, fmt.Errorf("pgBackRest has no backup %s: `pgbackrest info` lists them", set)
		}
	}
	slices.Reverse(all)
	slices.SortStableFunc(all, func(x, y backup) int { return x.Database.Repo - y.Database.Repo })
	i := slices.IndexFunc(all, func(k backup) bool { return b.whyUnusable(k, major, o, c) == "" })
	if i < 0 {
		k := slices.MinFunc(all, func(x, y backup) int { return cmp.Compare(x.Timestamp.Stop, y.Timestamp.Stop) })
		if j := slices.IndexFunc(all, func(k backup) bool { return k.Major == major }); k.Major != major && j >= 0 {
			k = all[j]
		}
		return backup{}, fmt.Errorf("no backup of pgBackRest can be restored to this target: backup %s %s",
			k.Label, b.whyUnusable(k, major, o, c))
	}
	k := all[i]
	if details, err := b.Backups(ctx, "--set="+k.Label); err == nil { // older releases report no details
		for _, d := range details {
			if d.Label == k.Label && d.Tablespace != nil {
				k.Tablespace = d.Tablespace
			}
		}
	}
	return k, nil
}

// pinned adds the chosen backup to the command, so that the restore uses the backup that was checked. If the target is
// a name or a transaction, and the method has a time or an LSN of its own, that one chooses the backup instead.
func (b backRestLine) pinned(k backup, o events.RestoreOptions) (line backRestLine, pinned bool) {
	if own := b.value("type"); (own == "time" || own == "lsn") && b.value("target") != o.Target && b.value("set") == "" {
		return b, false
	}
	return b.with("set", "--set="+k.Label), true
}

// despiteDamage lets a backup with damaged pages be restored. From 2.60 on, pgBackRest would refuse it when the cluster is already down.
func (b backRestLine) despiteDamage(ctx context.Context, k backup) backRestLine {
	if !k.Error || slices.ContainsFunc(b.options, optionNamed("checksum-page-error")) {
		return b
	}
	if version, err := b.version(ctx); err != nil || backrest.Before(version, "2.60") {
		return b
	}
	return b.with("checksum-page-error", "--no-checksum-page-error")
}

// placed makes pgBackRest restore tablespaces and WAL to where this member had them. A backup records the locations of
// the member on which it was taken. Mappings that the command already has are kept. locations are where the tablespaces
// will be.
func (b backRestLine) placed(cfg pgmgr.Config, k backup, had []retained.ExternalDir) (line backRestLine, locations []string) {
	own := map[string]string{}
	for _, o := range had {
		own[filepath.Base(o.Link)] = o.Place
	}
	mapped := func(option, key string) bool {
		return slices.ContainsFunc(b.options, func(o string) bool { return strings.HasPrefix(o, "--"+option+"="+key+"=") })
	}
	b.options = slices.Clone(b.options)
	if wal := own["pg_wal"]; wal != "" && !mapped("link-map", "pg_wal") {
		b.options = append(b.options, "--link-map=pg_wal="+wal)
	}
	for _, space := range k.Tablespace {
		oid := strconv.FormatInt(space.OID, 10)
		if b.value("tablespace-map-all") != "" || mapped("tablespace-map", oid) ||
			mapped("tablespace-map", space.Name) || !filepath.IsAbs(space.Destination) {
			continue
		}
		to := cmp.Or(own[oid], pgmgr.MapTablespace(cfg, filepath.Clean(space.Destination)))
		locations = append(locations, to)
		if to != disk.RealPath(space.Destination) {
			b.options = append(b.options, "--tablespace-map="+oid+"="+to)
		}
	}
	return b, locations
}
