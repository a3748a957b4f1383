package cutover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/backup"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/explain/story"
)

// pollUntil reads the cluster repeatedly until done returns true. It waits for a store that is temporarily down.
func pollUntil(ctx context.Context, s *session.Session, done func(session.Cluster) (bool, error)) error {
	for heard := time.Now(); ; {
		c, err := s.View(ctx)
		if err == nil {
			heard = time.Now()
			if ok, err := done(c); ok || err != nil {
				return err
			}
		} else if errors.Is(err, dcs.ErrBroken) || time.Since(heard) > time.Minute {
			return err
		}
		if err := routines.Wait(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}

// changeLog prints the progress of a change, without repeating itself.
type changeLog struct {
	app  *session.App
	said map[string]string
	at   map[string]time.Time
	last time.Time
	// failures are how often each member's step had failed when the command began.
	failures map[events.NodeName]int
}

func newChangeLog(a *session.App) *changeLog {
	return &changeLog{app: a, said: map[string]string{}, at: map[string]time.Time{}, failures: map[events.NodeName]int{}}
}

// say prints a text, unless it equals the last text of its topic, or that was printed less than every ago.
func (l *changeLog) say(topic, text string, every time.Duration) {
	if l.said[topic] == text || time.Since(l.at[topic]) < every {
		return
	}
	l.said[topic], l.at[topic], l.last = text, time.Now(), time.Now()
	l.app.Printf("%s %s\n", l.app.Env.Now().Format(time.TimeOnly), session.Printable(text))
}

// tell prints what has changed in a view, and reports whether the change is complete.
func (l *changeLog) tell(c session.Cluster) bool {
	ch := c.Record.Change
	if ch.Failure != "" {
		l.say("failure", "the new data could not be made or started, so the cluster goes back", 0)
	}
	if ch.Result != "" && !ch.Back {
		result, _, _ := strings.Cut(ch.Result, events.ResultWarning) // the warning comes last, where it is seen
		l.say("result", result, 0)
		if old := ch.Reports[cmp.Or(ch.Former, ch.Primary)].Reached; old != nil && old.End != 0 {
			l.say("old end", fmt.Sprintf("the old data goes up to %s of timeline %d", old.End, old.Timeline), 0)
		}
	}
	l.say("step", ch.Progress(), 0)
	if !ch.Up.IsZero() {
		text := fmt.Sprintf("Outage: %s", ch.Up.Sub(ch.Down).Round(100*time.Millisecond))
		if ch.Held() {
			text += " until the primary was up; applications keep waiting until --open"
		} else if ch.Hold && ch.Back && ch.Served && ch.Failure == "" {
			text += " for going back, after that of the " + string(ch.Kind) + " and the hold"
		} else if commitsNeedStandby(c) {
			text += "; commits keep waiting until a replica follows"
		}
		l.say("outage", text, 0)
	}
	expected := slices.DeleteFunc(slices.Clone(ch.Members), func(n events.NodeName) bool { return slices.Contains(ch.Absent, n) })
	late := c.Record.Unsettled(inCutover(c), expected)
	for _, name := range expected {
		r, who := ch.Reports[name], string(name)
		if r.Reused && !ch.Back {
			l.say("files of "+who, who+" has reused its relation files", 0)
		} else if r.NotReused != "" && !ch.Back {
			l.say("files of "+who, who+" makes a new copy: "+r.NotReused, 0)
		}
		switch {
		case r.Problem != "" && r.NotReused != "" && strings.HasSuffix(r.Problem, r.NotReused): // said above
		case r.Problem != "":
			l.say("problem of "+who, who+" has failed to "+story.Gist(r.Problem), 0)
		case r.Doing != "":
			l.say("work of "+who, who+": "+r.Doing, 3*time.Second)
		case !ch.Halts() && name != c.Leader.Name && !slices.Contains(late, name):
			l.say("place of "+who, who+" follows "+string(c.Leader.Name), 0)
		}
	}
	if ch.Analyzed && !ch.Back {
		l.say("statistics", "ANALYZE is done", 0)
	}
	if ch.Halts() {
		if late = session.MemberNames(c.All, func(session.Member) bool { return true }); len(late) == 0 {
			late = []events.NodeName{ch.Primary}
		}
	}
	if len(late) > 0 && time.Since(l.last) > 2*session.ReplyTimeout {
		l.say("waiting", "nothing new from "+cutover.Names(late)+
			", whose step may just be long. If an agent is down, start it; --revert [--member NAME] goes back", 0)
	}
	return ch.Short() || !ch.Halts() && !ch.OwesArchive(c.Leader.Name) &&
		(ch.Races() || len(late) == 0 && (ch.Back || ch.Analyzed || ch.Kind != cutover.Upgrade))
}

// stuck returns an error if a member keeps failing at the same step. An attempt that began after this command must have
// failed, so that an operator who has just fixed the cause doesn't see an old error.
func (l *changeLog) stuck(ch cutover.Change) error {
	for _, name := range ch.Members {
		r := ch.Reports[name]
		if before, seen := l.failures[name]; !seen || r.Failures < before {
			l.failures[name] = r.Failures
		}
		if r.Stuck() && r.Failures > l.failures[name]+1 {
			return session.Fail("%s has failed %d times to %s. Fix the cause: its agent keeps trying",
				name, r.Failures, session.Printable(r.Problem))
		}
	}
	return nil
}

// watchChange follows the agents' work to its end. back is set if the change is expected to end with the old data.
func watchChange(ctx context.Context, s *session.Session, back bool) error {
	log := newChangeLog(s.App)
	var ch cutover.Change
	err := pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		ch = c.Record.Change
		return ch.Phase != "" && log.tell(c), log.stuck(ch) // a store that has lost the record gets it back
	})
	if err != nil {
		s.Println("The agents continue without this command: --resume watches again, --revert goes back.")
		return err
	}
	switch {
	case ch.Short():
		return session.Fail("The restore is incomplete: %s. Cluster %s stays down until you do one of these:\n"+
			"  To try again, repair the archive, and repeat the same command.\n"+
			"  To go back to the old data: regent restore --revert\n"+
			"  To lose all writes after the gap: regent restore --resume --discard-writes", session.Printable(ch.Gap), s.Name)
	case ch.Back:
		s.Printf("Cluster %s is back at its data from before the %s.\n", s.Name, ch.Kind)
		if ch.Served && ch.Kind == cutover.Upgrade {
			s.Println(archiveAdvice(ch))
			if len(ch.OtherArchives) > 0 && ch.Archive != events.ArchiveManual { // that advice covers them
				s.Printf("If you have prepared another archive of %s for the new version, do that again for this one.\n",
					cutover.Names(ch.OtherArchives))
			}
		}
	case ch.Held():
		next := "--open or --revert"
		if ch.Links() && len(ch.Members) == 1 { // nobody has the old data
			next = "--open"
		}
		s.Printf("Cluster %s runs on the new data, closed to applications. Check it as the superuser, then use %s.\n", s.Name, next)
		if ch.Kind == cutover.Upgrade {
			s.Println("The new version begins at timeline 1. Before --open, give it its own place in each archive.\n" +
				"Regent does that only if the check has said that it upgrades pgBackRest's stanza.")
		}
	case ch.Kind == cutover.Upgrade:
		s.Printf("Cluster %s runs PostgreSQL %d.\n%s\n", s.Name, ch.To.Major, archiveAdvice(ch))
	case ch.Gap != "":
		s.Printf("Cluster %s runs on the restored data, which lacks everything that was written after a gap in the archive.\n", s.Name)
	default:
		s.Printf("Cluster %s is restored. Applications can write again. Make a new backup.\n", s.Name)
	}
	if kept := keptData(ch, ch.Members); kept != "" {
		s.Printf("Retained until `regent %s --finish`:\n%s", ch.Kind, kept)
	}
	if !ch.Back {
		backup.PrintWarning(s.App, ch.Result)
	}
	if ch.Back && !back {
		return session.Fail("The %s was rolled back: %s", ch.Kind, cmp.Or(session.Printable(story.Gist(ch.Failure)), "--revert was requested"))
	}
	return nil
}

// archiveAdvice says what is left to do for the archive and the backups, after an upgrade or its rollback.
func archiveAdvice(ch cutover.Change) string {
	untouched, backup := ch.Back && ch.Hold, "Make a new backup."
	if ch.BacksUp {
		backup = "The primary is making a new backup: `regent list` shows when it is done."
	}
	switch {
	case untouched && (ch.Archive == events.ArchiveReady || ch.Archive == events.ArchiveOff):
		return "The new version has archived no WAL, and the backups are still valid."
	case untouched:
		return "The new version has archived no WAL. If you have prepared the archive for it (pgBackRest: " +
			"stanza-upgrade), do that again for this one, and make a backup."
	case ch.Archive == events.ArchiveReady:
		return "pgBackRest's stanza is upgraded to this version. " + backup
	case ch.Archive == events.ArchiveOff:
		return backup
	}
	return "If you archive WAL, give this version its own archive now (pgBackRest: stanza-upgrade). " + backup
}

// awaitArchive waits until the primary has prepared the archive.
func awaitArchive(ctx context.Context, s *session.Session) error {
	log := newChangeLog(s.App)
	return pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		ch, who := c.Record.Change, c.Leader.Name
		if !ch.OwesArchive(who) {
			s.Println(archiveAdvice(ch))
			return true, nil
		}
		if problem := ch.Reports[who].Problem; problem != "" {
			log.say("problem", string(who)+" has failed to "+story.Gist(problem), 0)
		}
		return false, log.stuck(ch)
	})
}
