package chronicle

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/explain/story"
)

// digest holds the significant content of one or more segments.
type digest struct {
	member    events.NodeName
	entries   []Entry
	sightings []Sighting
	spans     []Span
	// broken is set if there is a gap after the last span, and gapBefore if there is one before the first.
	broken, gapBefore bool
	// replaced is set if the state machine has just started on the data of an upgrade or restore.
	replaced bool
	// ends is set if the digest reaches the journal's end.
	ends bool
	// view is the newest view in this run of the agent. Its Time is zero if there is none.
	view Sighting
	// informed is when the member last got back in touch with the store. It is zero while it is out of touch.
	informed time.Time
	// newest is that view in full.
	newest  events.ClusterView
	tracker story.SuccessionTracker
	// recorded holds the failures and waits that have an entry since the last change of phase, to suppress repeats.
	recorded map[string]bool
	// postgres is the newest observation, and the last of looks is made from it.
	postgres events.PostgresState
	looks    []look
	// stream is that of the last entry of a lost stream, until the member streams again.
	stream *LostStream
	// marks are the beginnings and ends of misses. awaitedBy is the leader, if its commits wait for this member. lost says since
	// when members have been unreachable.
	marks     []Miss
	awaitedBy events.NodeName
	lost      map[events.NodeName]time.Time
}

func digestOf(p journal.Place) (*digest, error) {
	d := &digest{recorded: map[string]bool{}, lost: map[events.NodeName]time.Time{}}
	var before struct { // all that is needed of a snapshot, whatever its schema
		State struct {
			Self     events.NodeName
			Phase    fsm.Phase
			Postgres struct{ State events.PostgresState }
			Store    struct {
				Known     bool
				DownSince events.Instant
				View      events.ClusterView
			}
		}
	}
	for e := range p.Read() {
		if e.Kind != journal.KindGap {
			_ = json.Unmarshal(e.Payload, &before) // if this fails, later events supply the same information
			break
		}
	}
	d.member = before.State.Self
	for c, err := range story.Skim(p) {
		if err != nil {
			return nil, err
		}
		if _, started := c.Event.(events.AgentStarted); len(d.spans) == 0 && c.Note == "" && !started && before.State.Store.Known {
			d.see(c.Wall, before.State.Store.View)
			if before.State.Store.DownSince == 0 {
				d.informed = c.From.Add(-catchingUp)
			}
			d.tracker.See(d.member, d.newest)
			d.postgres = before.State.Postgres.State
			d.looks = append(d.looks, lookAt(c.From, before.State.Phase, d.postgres))
			d.looks[len(d.looks)-1].carried = true
		}
		d.take(c)
	}
	return d, nil
}

func (d *digest) take(c story.Chapter) {
	started, restarts := c.Event.(events.AgentStarted)
	if restarts {
		d.member, d.view = started.Node, Sighting{}
	}
	if restarts || c.Note != "" {
		d.tracker = story.SuccessionTracker{}
		d.interrupt()
		d.broken, d.gapBefore = true, d.gapBefore || len(d.spans) == 0
	}
	if c.Note != "" {
		if c.Wall.IsZero() && len(d.spans) > 0 {
			c.Wall = d.spans[len(d.spans)-1].To
		}
		if d.replaced = c.DataReplaced; !d.replaced { // the steps of the upgrade or restore cover that time
			d.add(c, Entry{What: "the journal lacks records", Why: c.Note, Failure: true})
		}
		return
	}
	d.fact(c)
	d.observe(c)
	j := c.Journaled
	if j == nil {
		return
	}
	d.spend(c.Wall, j.To)
	if j.From == fsm.Init && j.To != fsm.Init {
		d.informed = c.Wall
	}
	// An agent that is starting first sees its own stale copy of the store.
	if n := len(d.sightings); j.To != fsm.Init && !d.view.Time.IsZero() && (n == 0 || d.sightings[n-1].Leader != d.view.Leader) {
		d.sightings = append(d.sightings, d.view)
	}
	if j.To != fsm.Init && !d.view.Time.IsZero() {
		d.tracker.See(d.member, d.newest)
	}
	if j.From != j.To && !restarts {
		clear(d.recorded)
		what := story.Doing(j.To)
		if d.replaced && j.To == fsm.Reviving {
			what = "is starting as the primary"
		}
		d.replaced = d.replaced && j.To == fsm.Joining
		s := d.tracker.Turn(d.member, j.To, j.Trigger, j.Text)
		d.add(c, Entry{What: what, Why: reasonOf(j), Phase: j.To, Trigger: j.Trigger, Succession: s,
			Synchronous: s != nil && s.Commits == story.CommitsAcknowledged})
	} else if what := decisions[j.Rule]; what != "" && c.Quiet == nil && (j.Rule == "leading/sync-key" || d.first(j.Rule)) {
		d.add(c, Entry{What: what, Why: j.Text, Waits: j.Rule == "racing/defer"})
	} else if why, is := strings.CutPrefix(j.Text, barred); is && d.first(fmt.Sprint(barred, len(d.sightings), d.isOn("pause"))) {
		d.add(c, Entry{What: "may not take the free leader lock", Why: why, Waits: true})
	}
}

// barred begins the reason of a standby that stays out of the leader race.
const barred = "there is no leader, and this member may not lead: "

// stage matches a reason that only names the stage of some work.
var stage = regexp.MustCompile(`^[a-z ]+: [a-z-]+$`)

// reasonOf returns the reason for a change of phase: the rule's, or the transition table's if that is more informative.
func reasonOf(j *fsm.Derived) string {
	for _, e := range fsm.Table() {
		if e.Trigger == j.Trigger && e.To == j.To && stage.MatchString(j.Text) {
			return e.Why
		}
	}
	return j.Text
}

// decisions describes the rules that are significant even though the phase doesn't change.
var decisions = map[string]string{
	"racing/defer": "doesn't take the leader lock", "racing/take": "tries to take the leader lock",
	"racing/head-start": "lets another candidate go first",
	"leading/sync-key":  "changes the synchronous standbys", "leading/refuse-switchover": "refuses a switchover",
	"leading/failsafe":     "keeps running without the store",
	"leading/unresponsive": "finds PostgreSQL hanging", "following/unresponsive": "finds PostgreSQL hanging",
	"demoting/moving-key": "tries to hand over", "stopping/moving-key": "tries to hand over",
	"rejoining/rewind": "rewinds", "rejoining/stuck": "can't rejoin", "joining/data-broken": "can't use its data",
}

func (d *digest) first(what string) bool {
	defer func() { d.recorded[what] = true }()
	return !d.recorded[what]
}

func (d *digest) fact(c story.Chapter) {
	var e Entry
	switch ev := c.Event.(type) {
	case events.ClusterObserved:
		d.see(c.Wall, ev.View)
		return
	case events.OutageMeasured:
		e.Outage = &ev
	case events.ActionFinished:
		d.outcome(c, ev)
		return
	case events.PostgresDown:
		e.Down, e.Failure = true, !ev.Ours || ev.Fenced
	case events.PulseChanged:
		d.tracker.Hear(ev)
		d.hear(c.Wall, ev)
		if e.Failure = ev.Pulse == events.PulseSilent || ev.Pulse == events.PulseGone; !e.Failure {
			return
		}
		e.Missed = ev.Member
	case events.StallChanged:
		e.Hangs = ev.Hangs != "" || ev.Cause == events.StallVolume || ev.Cause == events.StallSessions
		e.Answers, e.Failure = !e.Hangs, e.Hangs || ev.Cause != "" && ev.Cause != events.StallFull
	case events.WalReceiverEnded:
		e.Stream = &LostStream{}
		d.stream = e.Stream
	case events.TimeJumped:
		e.Frozen, e.Failure, d.informed = ev.By, true, c.Wall
	case events.DCSUnavailable:
		e.NoStore, e.Failure, d.informed = true, true, time.Time{}
	case events.DCSRestored:
		e.StoreBack, d.informed = true, c.Wall
	case events.AgentStarted:
		e.Started, d.informed = true, time.Time{}
	case events.PauseChanged:
		d.notePause(c, ev)
		return
	case events.LeaseLost: // each request that was under way reports it
		if n := len(d.entries); n > 0 && d.entries[n-1].What == story.Sentence(ev) {
			return
		}
	case events.DCSReplaced, events.FenceBegun, events.KeeperLost, events.UnexpectedPrimary, events.PrimaryStartTimeout:
		e.Failure = true
	case events.ShutdownRequested, events.SyncLost, events.JournalDegraded,
		events.SwitchoverRequested, events.FailoverRequested, events.RestartRequested, events.ReinitRequested, events.LeaderRequestRefused:
	default:
		return
	}
	e.What = story.Sentence(c.Event)
	d.add(c, e)
}

// catchingUp is how long a member that was away may take to see the changes that it has missed.
const catchingUp = 2 * time.Second

// notePause adds a change of maintenance mode. Only a member that was watching knows when somebody made it. One that starts
// applies the configuration that it had when it stopped, and then the current one, though nobody has changed anything.
func (d *digest) notePause(c story.Chapter, ev events.PauseChanged) {
	e := Entry{What: story.Sentence(ev), Switch: ev.Revision, Late: d.informed.IsZero() || c.Wall.Sub(d.informed) < catchingUp}
	switch {
	case c.Phase() == fsm.Init, ev.Paused && d.informed.IsZero():
		return
	case e.Late && ev.Paused:
		e.What = "finds maintenance mode on"
	case e.Late:
		e.What = "finds maintenance mode off"
	}
	d.add(c, e)
	d.entries[len(d.entries)-1].Paused = ev.Paused
}

func (d *digest) outcome(c story.Chapter, ev events.ActionFinished) {
	switch r := ev.Result; {
	case r.GivenUp != nil:
		d.add(c, Entry{What: "discards its diverged WAL", Why: r.GivenUp.Loss(), GivenUp: r.GivenUp, Failure: true})
	case r.Divergence != nil && r.Divergence.Verdict != events.VerdictWait && d.first(string(r.Divergence.Verdict)):
		e := Entry{What: "has compared its history with the leader's", Why: r.Divergence.Why, Verdict: r.Divergence.Verdict}
		if r.Postgres != nil {
			e.Compared = &Compared{ID: r.Postgres.Data.ID, Behind: r.Divergence.Behind}
		}
		d.add(c, e)
	case ev.Class != events.Done && r.Postgres != nil && d.first(ev.Action): // failures of the store are reported once, by DCSUnavailable
		what := ev.Action + " failed"
		if ev.Action == "judge" {
			what = "can't compare its history with the leader's"
		}
		d.add(c, Entry{What: what, Why: ev.Why, Failure: true})
	}
}

func (d *digest) add(c story.Chapter, e Entry) {
	e.Time, e.Seq, e.What, e.Why = c.Wall, c.Seq, clip(e.What), clip(story.Plain(e.Why))
	e.Paused = c.Phase() != fsm.Init && d.isOn("pause")
	d.entries = append(d.entries, e)
}

func clip(text string) string {
	const longest = 400
	if text = strings.Join(strings.Fields(story.Gist(text)), " "); len(text) > longest {
		return strings.ToValidUTF8(text[:longest], "") + "…"
	}
	return text
}

// see ignores a view that is older than the last one. If views are still older after some seconds, the store was
// restored, and they are accepted.
func (d *digest) see(at time.Time, v events.ClusterView) {
	if v.Revision >= d.view.Revision || at.Sub(d.view.Time) > 10*time.Second {
		d.view = Sighting{Time: at, Leader: v.Leader.Name, Revision: v.Revision}
		d.newest = v
		d.view.Paused = v.Leader.Name == "" && d.postgres.Streaming && d.isOn("pause")
		d.noteAwaited(at)
	}
}

// isOn reports whether a setting is on in the newest view.
func (d *digest) isOn(setting string) bool {
	config, _ := pyjson.Parse(d.newest.Config.Raw) // an unreadable one proves nothing
	return config.Get(setting).IsOn()
}

// spend extends the last span until at, and starts a new one if the phase differs.
func (d *digest) spend(at time.Time, phase fsm.Phase) {
	n := len(d.spans)
	goesOn := n > 0 && !d.broken && !at.Before(d.spans[n-1].To)
	if goesOn {
		d.spans[n-1].To = at
	}
	if !goesOn || d.spans[n-1].Phase != phase {
		d.spans = append(d.spans, Span{From: at, To: at, Phase: phase})
	}
	d.broken = false
}

// interrupt notes that nothing is known from the last record on.
func (d *digest) interrupt() {
	clear(d.lost)
	if n := len(d.spans); n > 0 {
		d.looks = append(d.looks, look{at: d.spans[n-1].To, broken: true})
		d.marks = append(d.marks, Miss{From: d.spans[n-1].To, Open: true})
	}
}

// join adds the digest of the next segment.
func (d *digest) join(next *digest) {
	d.member = next.member
	looks := next.looks
	if next.gapBefore {
		d.interrupt()
	} else if len(d.looks) > 0 && len(looks) > 0 && looks[0].carried {
		looks = looks[1:]
	}
	d.looks, d.marks = append(d.looks, looks...), append(d.marks, next.marks...)
	d.entries, d.sightings = append(d.entries, next.entries...), append(d.sightings, next.sightings...)
	if len(next.spans) > 0 {
		d.broken = d.broken || next.gapBefore
		d.spend(next.spans[0].From, next.spans[0].Phase)
		d.spend(next.spans[0].To, next.spans[0].Phase)
		d.spans = append(d.spans, next.spans[1:]...)
	}
	d.broken = d.broken || next.broken
}
