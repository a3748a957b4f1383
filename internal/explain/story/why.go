package story

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/health"
)

// Answer says which decision was in effect at a given time, and what led to it. GET /why sends it, and Text prints it.
type Answer struct {
	Member events.NodeName `json:"member,omitempty"`
	// At is the time that was asked for. Now is set if the question is about the present.
	At  time.Time `json:"at"`
	Now bool      `json:"now,omitempty"`
	// Known is false when the journal begins later; then nothing else is set.
	Known bool `json:"known"`
	// Brief is the situation in short; empty where the journal has no decision.
	Brief Brief `json:"brief,omitzero"`
	// Health is the assessment of the whole cluster, from a running agent that is asked about the present.
	Health *health.Assessment `json:"health,omitempty"`
	// Failover is the one that made the present leader, if it is recent. It is set only with Health.
	Failover *Failover `json:"failover,omitempty"`
	// Outage is the latest one, if it is recent, and commits hung in it or it goes on. It is set only with Health, and not if
	// it is that of Failover.
	Outage *Outage `json:"outage,omitempty"`
	// Seq and Time are those of the last event that was processed.
	Seq  uint64    `json:"seq,omitempty"`
	Time time.Time `json:"time,omitzero"`
	// Phase, and since when, as far as the journal goes back.
	Phase fsm.Phase `json:"phase,omitempty"`
	Since time.Time `json:"since,omitzero"`
	// These fields hold the decision as it was journaled.
	Rule    string      `json:"rule,omitempty"`
	Reason  string      `json:"reason,omitempty"`
	Trigger fsm.Trigger `json:"trigger,omitempty"`
	From    fsm.Phase   `json:"from,omitempty"`
	Edge    string      `json:"edge,omitempty"`
	Status  string      `json:"status,omitempty"`
	Ordered []string    `json:"ordered,omitempty"`
	// Upkeep has the reasons for those of the actions that the rule did not order.
	Upkeep []fsm.UpkeepReason `json:"upkeep,omitempty"`
	// Fact is the event that first led to the decision, with no other decision since. Again is the last event that led to
	// it, if that is a different one.
	Fact  *Moment `json:"fact,omitempty"`
	Again *Moment `json:"again,omitempty"`
	// Confirmed is set if the decision lasted through a quiet stretch.
	Confirmed *Confirmed `json:"confirmed,omitempty"`
	// Rejected lists the rules that were checked first and didn't apply, in order. Unsure says why that list is missing or
	// unreliable.
	Rejected []fsm.Rejected `json:"rejected,omitempty"`
	Unsure   string         `json:"unsure,omitempty"`
	// Hole describes a gap after the last event. Later events may be missing.
	Hole string `json:"hole,omitempty"`
	// Ends is set if the journal has no later records.
	Ends bool `json:"-"`
	// GivenUp is what the member lost when it last rejoined, for as long as a copy of it is kept.
	GivenUp string `json:"given_up,omitempty"`
	// Turns are the latest changes of phase, oldest first.
	Turns []Turn `json:"turns,omitempty"`
	// Steps are the latest steps of an upgrade or restore, oldest first.
	Steps []Step `json:"steps,omitempty"`
}

// Failover is an unplanned change of the primary.
type Failover struct {
	// Time is when To accepted writes, after an outage that long. With AtLeast it may have been longer.
	Time    time.Time       `json:"time"`
	From    events.NodeName `json:"from"`
	To      events.NodeName `json:"to"`
	Outage  time.Duration   `json:"outage"`
	AtLeast bool            `json:"at_least,omitempty"`
	// Ongoing is set if To has taken over at Time, and no commit has succeeded yet.
	Ongoing bool   `json:"ongoing,omitempty"`
	Cause   string `json:"cause"`
	// Loss says what was lost. Lost is set if that is known to be WAL which may have acknowledged commits.
	Loss string `json:"loss"`
	Lost bool   `json:"lost,omitempty"`
	Do   string `json:"do"`
}

// Outage is a time without writes.
type Outage struct {
	Began  time.Time     `json:"began"`
	Length time.Duration `json:"length"`
	// AtLeast is set if it may have been longer, and Ongoing if it is not over.
	AtLeast bool `json:"at_least,omitempty"`
	Ongoing bool `json:"ongoing,omitempty"`
	// Waited is set if for some of the time there was a primary that took no writes.
	Waited bool `json:"waited,omitempty"`
	// Planned is set if it is that of an upgrade or restore.
	Planned bool   `json:"-"`
	What    string `json:"what"`
	Cause   string `json:"cause"`
}

// Moment is an event and when it was processed.
type Moment struct {
	Seq  uint64    `json:"seq"`
	Time time.Time `json:"time"`
	Text string    `json:"text"`
}

// Confirmed summarizes one or more consecutive quiet stretches.
type Confirmed struct {
	Count uint64              `json:"count"`
	Kinds map[events.Kind]int `json:"kinds"`
	Since time.Time           `json:"since"`
	Last  time.Time           `json:"last"`
}

// Turn is a change of phase.
type Turn struct {
	Moment
	From    fsm.Phase `json:"from"`
	To      fsm.Phase `json:"to"`
	Reason  string    `json:"reason"`
	Ordered []string  `json:"ordered,omitempty"`
	// Upkeep is as in Answer.
	Upkeep []fsm.UpkeepReason `json:"upkeep,omitempty"`
}

// maxTurns is how many changes of phase an answer lists. maxLookBack is how many segments are searched for them, and
// for the beginning of the decision.
const (
	maxTurns    = 5
	maxLookBack = 8
)

// Ask reads the journal in dir up to the given time. It replays only the segment that contains that time, and searches
// a few before it, so its cost doesn't depend on the journal's length.
func Ask(dir string, at time.Time) (Answer, error) {
	a, err := askMachine(dir, at)
	if err != nil {
		return a, err
	}
	return a.withSteps(dir)
}

func askMachine(dir string, at time.Time) (Answer, error) {
	places, err := journal.Find(dir, at.UnixNano(), maxLookBack)
	if err != nil {
		return Answer{At: at}, err
	}
	a, err := answer(places, search{at: at, answer: Answer{At: at}})
	if err != nil || !a.Ends || a.Phase == fsm.Stopped {
		return a, err
	}
	// Each run of an agent begins a segment.
	newer, err := journal.Newest(dir, math.MaxInt)
	if i := slices.Index(newer, places[0]); i > 0 {
		a.Ends = false
		if back, ok := startOf(newer[i-1]); ok && a.Brief.What != "" {
			a.Brief = Brief{
				What: "The agent may not have been running then. Its last record before that: " + a.Brief.What,
				Why:  "it ended without a record of a shutdown, and was started again at " + back.UTC().Format(TimeLayout) + " UTC",
				Do:   "`regent incident` shows what the other members saw.",
			}
		}
	}
	return a, err
}

// startOf is when the agent was started, if a segment begins with that.
func startOf(p journal.Place) (time.Time, bool) {
	for c, err := range Skim(p) {
		if err != nil || c.Note == "" {
			_, started := c.Event.(events.AgentStarted)
			return c.Wall, started
		}
	}
	return time.Time{}, false
}

// AskNow is Ask for the present. It uses the journal's end regardless of the timestamps there, because the clock may
// have been wrong or set back.
func AskNow(dir string, now time.Time) (Answer, error) {
	places, err := journal.Newest(dir, maxLookBack)
	if err != nil {
		return Answer{At: now}, err
	}
	forever := time.Unix(1<<40, 0).In(now.Location())
	a, err := answer(places, search{at: forever, answer: Answer{At: now, Now: true}})
	if err != nil {
		return a, err
	}
	return a.withSteps(dir)
}

func answer(places []journal.Place, s search) (Answer, error) {
	if len(places) == 0 {
		return s.answer, nil
	}
	for c, err := range readEntries(places[0].Read(), s.at.Location()) {
		if err != nil {
			return s.answer, err
		}
		s.take(c)
	}
	if s.last.Seq == 0 {
		return s.answer, nil
	}
	for _, p := range places[1:] {
		if s.settled && len(s.turns) >= maxTurns {
			break
		}
		if err := s.before(p); err != nil {
			return s.answer, err
		}
	}
	s.conclude()
	return s.answer, nil
}

// search collects an answer's chapters.
type search struct {
	at     time.Time
	answer Answer
	last   Chapter // the decision in effect at the time
	// first is the earliest known chapter with this decision. settled is set once it is certain to be the first.
	first   Chapter
	settled bool
	// fact is the last external event, and cause is the external event that led to first.
	fact, cause Chapter
	// confirmed are the quiet stretches of the same decision.
	confirmed []Chapter
	turns     []Chapter
	hole      string
	// later is set if the segment continues after the time.
	later bool
	// early is first's event record while that has not been decoded.
	early journal.Record
}

// take processes the next chapter of the segment that contains the time.
func (s *search) take(c Chapter) {
	switch {
	case c.From.After(s.at):
		s.later = true
		return // keep reading, because the clock may have been set back later
	case c.Note != "":
		s.hole, s.first, s.settled, s.confirmed = c.Note, Chapter{}, true, nil
		return
	}
	if _, again := c.Event.(events.Reconsider); !again {
		s.fact = c
	}
	if s.first.Seq == 0 || !sameRule(s.last, c) {
		s.settled = s.settled || s.last.Seq != 0
		s.first, s.cause, s.confirmed = c, s.fact, nil
	}
	if c.Quiet != nil {
		s.confirmed = append(s.confirmed, c)
	}
	s.last, s.hole = c, ""
	if c.Turned() {
		s.turns = append(s.turns, c)
		s.turns = s.turns[max(0, len(s.turns)-maxTurns):]
	}
}

// before searches an earlier segment backwards from its end. It recomputes nothing, and decodes only the records that
// matter, because most decisions just confirm the next one.
func (s *search) before(p journal.Place) error {
	var entries []journal.Entry
	for e, err := range p.Read() {
		var damage *journal.Damage
		switch {
		case errors.As(err, &damage):
			s.settled = true
		case err != nil:
			return err
		default:
			entries = append(entries, e)
		}
	}
	same := s.confirms()
	for i := len(entries) - 1; i > 0 && (!s.settled || len(s.turns) < maxTurns); i-- {
		rec := entries[i].Record
		switch {
		case rec.Kind == journal.KindGap:
			s.settled = true
		case rec.Kind == replay.KindDecision && (s.settled || same(rec.Payload)) && !bytes.Contains(rec.Payload, []byte(`"trigger":`)):
			if !s.settled {
				s.first, s.early = Chapter{}, entries[i-1].Record
			}
		case rec.Kind == replay.KindDecision || rec.Kind == replay.KindQuiet:
			s.earlier(entries[i-1], rec)
		}
	}
	if s.early.Kind != "" {
		s.first = s.only(s.early)
		s.early = journal.Record{}
	}
	return nil
}

// confirms returns a quick test on a decision's bytes. If the test is true, the record certainly has the current
// decision.
func (s *search) confirms() func(payload []byte) bool {
	d, ok := s.last.derived()
	rule, err := json.Marshal(d.Rule)
	if !ok || err != nil || d.Trigger != "" {
		return func([]byte) bool { return false }
	}
	part := append([]byte(`"rule":`), rule...)
	return func(payload []byte) bool { return bytes.Contains(payload, part) }
}

// earlier processes a decision or a quiet stretch that precedes everything seen so far.
func (s *search) earlier(fact journal.Entry, rec journal.Record) {
	r := reader{zone: s.at.Location(), yield: func(c Chapter, _ error) bool {
		switch {
		case s.settled:
		case !sameRule(s.last, c):
			s.settled = true
		case c.Quiet != nil:
			s.first, s.early = c, journal.Record{}
			s.confirmed = slices.Insert(s.confirmed, 0, c)
		default:
			s.first, s.early = c, journal.Record{}
		}
		if c.Turned() && len(s.turns) < maxTurns {
			s.turns = slices.Insert(s.turns, 0, c)
		}
		return true
	}}
	if rec.Kind == replay.KindDecision {
		r.fact(fact.Record)
	}
	r.take(rec)
}

// only returns the chapter of an event without its decision.
func (s *search) only(fact journal.Record) (c Chapter) {
	r := reader{zone: s.at.Location(), yield: func(told Chapter, _ error) bool {
		c = told
		return true
	}}
	r.fact(fact)
	r.flush()
	return c
}

// conclude puts the answer together.
func (s *search) conclude() {
	a, c := &s.answer, s.last
	a.Known, a.Seq, a.Time, a.Hole = true, c.Seq, c.Wall, s.hole
	a.Ends = !s.later && c.Wall.Before(s.at)
	a.Member = c.Member
	if c.Known {
		if c.Agrees() {
			a.Brief = BriefOf(&c.State).withHang(&c.State)
		}
		if g := c.State.Postgres.State.Data.GivenUp; g != nil {
			a.GivenUp = g.Loss()
		}
	}
	for _, t := range s.turns {
		d, _ := t.derived()
		a.Turns = append(a.Turns, Turn{Moment: moment(t), From: d.From, To: d.To, Reason: d.Text, Ordered: d.Actions, Upkeep: d.Upkeep})
	}
	d, ok := c.derived()
	if !ok {
		a.Unsure = "the journal has no decision for this event"
		return
	}
	a.Phase, a.Rule, a.Reason, a.Status, a.Ordered, a.Upkeep = d.To, d.Rule, d.Text, d.Status, d.Actions, d.Upkeep
	if a.Brief.What == "" {
		a.Brief = journaledBrief(a.Member, d)
	}
	if d.Trigger != "" {
		a.Trigger, a.From, a.Edge = d.Trigger, d.From, edgeText(d)
	}
	if n := len(s.turns); n > 0 && s.turns[n-1].Phase() == d.To {
		a.Since = s.turns[n-1].Wall
	} else if c.Known && c.State.Since != 0 {
		a.Since = c.Wall.Add(-c.State.Now.Sub(c.State.Since)) // the change itself is further back
	}
	if s.first.Quiet == nil {
		m := moment(s.first)
		if _, again := s.first.Event.(events.Reconsider); again && s.cause.Seq != 0 {
			m = moment(s.cause)
		}
		a.Fact = &m
	}
	if c.Quiet == nil && s.first.Seq != c.Seq {
		a.Again = new(moment(c))
	}
	for _, q := range s.confirmed {
		a.confirm(*q.Quiet, q.Wall)
	}
	if a.Confirmed != nil && a.Confirmed.Last.After(a.Time) {
		a.Time = a.Confirmed.Last
	}
	a.Rejected, a.Unsure = rejected(c)
}

// confirm adds a quiet stretch, which comes after those before.
func (a *Answer) confirm(q fsm.Stretch, last time.Time) {
	if a.Confirmed == nil {
		a.Confirmed = &Confirmed{Kinds: map[events.Kind]int{}, Since: time.Unix(0, q.Since).In(last.Location())}
	}
	a.Confirmed.Count += q.Count
	a.Confirmed.Last = last
	for kind, n := range q.Kinds {
		a.Confirmed.Kinds[kind] += n
	}
}

// Continue adds what a running agent knows beyond its journal: the quiet stretch that is not written yet, and the
// decision that it confirms.
func (a *Answer) Continue(member events.NodeName, d fsm.Decision, q fsm.Stretch, last time.Time) {
	a.Member, a.Now = member, true
	if q.Count == 0 {
		return
	}
	if !a.Known || a.Rule != d.Reason.Rule || a.Phase != d.To {
		// The journal's end is still being written.
		a.Known, a.Fact, a.Again, a.Confirmed, a.Since, a.Edge, a.Trigger, a.From = true, nil, nil, nil, time.Time{}, "", "", ""
	}
	a.Phase, a.Rule, a.Reason, a.Status, a.Ordered, a.Upkeep = d.To, d.Reason.Rule, d.Reason.Text, d.Status, nil, nil
	a.Rejected, a.Unsure, a.Hole = d.Reason.Rejected, "", ""
	a.Trigger, a.From, a.Edge = "", "", ""
	a.Seq, a.Time = max(a.Seq, d.Seq), last
	a.confirm(q, last)
}

// sameRule reports whether two chapters have the same decision, even if the numbers in the reason differ. A transition
// is followed by at most one more of the same rule.
func sameRule(a, b Chapter) bool {
	x, okX := a.derived()
	y, okY := b.derived()
	return okX && okY && x.Rule == y.Rule && x.To == y.To && x.Trigger == y.Trigger
}

func moment(c Chapter) Moment {
	text := c.Kind
	switch {
	case c.Quiet != nil:
		text = "nothing new"
	case c.Event != nil:
		text = Sentence(c.Event)
	}
	return Moment{Seq: c.Seq, Time: c.Wall, Text: text}
}

// edgeText returns the transition that was taken, with its explanation from the transition table.
func edgeText(d fsm.Derived) string {
	s := string(d.From) + " -" + string(d.Trigger) + "-> " + string(d.To)
	for _, e := range fsm.Table() {
		if e.Trigger == d.Trigger && e.To == d.To && slices.Contains(e.From, d.From) {
			return s + ": " + e.Why
		}
	}
	return s
}

// rejected lists the rules that were checked before the one that applied. A journal doesn't keep them, so they are
// recomputed. They are returned only if the recomputed decision equals the journaled one.
func rejected(c Chapter) ([]fsm.Rejected, string) {
	switch {
	case !c.Known:
		return nil, "The rejected alternatives can't be recomputed: the journal has no usable snapshot before this."
	case !c.Agrees():
		return nil, "This version of Regent would decide differently: " + c.Decision.Reason.Text
	}
	return c.Decision.Reason.Rejected, ""
}
