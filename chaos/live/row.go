package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox"
)

// Outcome is how a row ended.
type Outcome string

// The outcomes. Kept means that the row passed. The others are failures.
const (
	Kept   Outcome = "kept"
	Broken Outcome = "broken"
	NotRun Outcome = "not run"
)

// Result is the result of one row on one store. In JSON, times are in nanoseconds.
type Result struct {
	Row     string            `json:"row"`
	Script  string            `json:"script"`
	Store   sandbox.StoreKind `json:"store"`
	Program sandbox.Program   `json:"program"`

	TTL     time.Duration `json:"ttl"`
	Outcome Outcome       `json:"outcome"`
	// Why lists the violations, or the reason why the row could not run.
	Why []string `json:"why,omitempty"`
	// Notes lists the refused steps of a walk, and the losses that were unavoidable.
	Notes []string `json:"notes,omitempty"`
	// Unwatched means that nothing went wrong, but the host was too busy for the watcher to poll often enough. The row
	// counts as not run, although it has figures.
	Unwatched bool `json:"unwatched,omitempty"`
	// Undone means that a `do` step failed, so the figures are not those of the script's fault.
	Undone bool `json:"undone,omitempty"`
	// Happened lists what happened in a disturbance, although nothing should have.
	Happened []string `json:"happened,omitempty"`

	// Outage is the longest time between two acknowledged inserts. Two is the time with two primaries. Streaming is the
	// time until all members streamed and kept streaming. They are valid only if the row ran. If the script times a
	// Service of Kubernetes, Outage is that time instead, and Streaming counts from the same moment.
	Outage    time.Duration `json:"outage"`
	Lost      int           `json:"lost"`
	Failed    int           `json:"failed_writes"`
	Two       time.Duration `json:"two_primaries"`
	Streaming time.Duration `json:"streaming_again"`
	// Told is Regent's own figure for the writer's outage. It is nil for Patroni, and in older reports.
	Told *Told `json:"told,omitempty"`
	// Clients is what the application saw, if there is one.
	Clients map[ways.Way]ways.Seen `json:"clients,omitempty"`
	// OutageBegan is when the last insert before the outage was acknowledged.
	OutageBegan time.Time `json:"-"`
	// Acked counts the writer's acknowledged rows, and Failovers the new timelines.
	Acked     int `json:"acknowledged"`
	Failovers int `json:"failovers"`
	// After a power failure, AfterPowerOn is the time from its end to the first acknowledged insert. On the production
	// profile, Recovery is how long PostgreSQL alone needs to recover a copy of the primary.
	AfterPowerOn time.Duration `json:"after_power_on,omitempty"`
	Recovery     time.Duration `json:"crash_recovery,omitempty"`
	// StaleAcked counts the rows that frozen primaries acknowledged to clients that stayed connected, StaleLost those that are gone.
	StaleAcked int `json:"stale_acknowledged,omitempty"`
	StaleLost  int `json:"stale_lost,omitempty"`
	// Window is the longest time that a replaced primary stayed primary after a thaw. Slept counts the primaries whose
	// whole node was frozen. Pressed counts those with a connected client, without which the window is not measured.
	Window  time.Duration `json:"thaw_window,omitempty"`
	Slept   int           `json:"frozen_primaries,omitempty"`
	Pressed int           `json:"measured_thaws,omitempty"`
	// Takeovers counts the takeovers that began before the leader's lease ended. Deposed is how long the old primary kept
	// running after one, without acknowledging writes.
	Takeovers int           `json:"takeovers,omitempty"`
	Deposed   time.Duration `json:"deposed,omitempty"`
	// Lists and Questions count the lists and the operations that were checked for linearizability, in synchronous mode
	// only.
	Lists     int `json:"lists,omitempty"`
	Questions int `json:"questions,omitempty"`
	// Production is what the checks of the production profile found.
	Production *production.Report `json:"production,omitempty"`
	// Rate is the lowest number of polls per second of any member.
	Rate float64 `json:"looks_per_second"`
	// Decisions counts the decisions that were recomputed from the journals.
	Decisions int           `json:"decisions_replayed"`
	Tries     int           `json:"tries"`
	Took      time.Duration `json:"took"`
	Folder    string        `json:"folder,omitempty"` // the cluster's directory, if it was kept

	severity severity // of a Broken row
}

func (l *lab) result(s *Script) Result {
	ttl, _, _ := l.o.timingsOf(l.key)
	return Result{Row: s.Row, Script: s.Name, Store: l.key.store, Program: l.key.program, TTL: ttl, Outcome: NotRun}
}

// A row that the host was too busy to watch is retried at least this often and this long. Three tries of a short row
// alone could all fall into one burst of other work.
const leastTries, leastTrying = 3, 2 * time.Minute

// row plays a script, and repeats it while the result is inconclusive, within the limits above.
func (l *lab) row(ctx context.Context, s *Script) Result {
	began := time.Now()
	for try := 1; ; try++ {
		result := l.try(ctx, s)
		result.Tries, result.Took = try, time.Since(began)
		if !result.Unwatched || l.o.Once || try >= leastTries && result.Took >= leastTrying {
			return result
		}
	}
}

// try plays a script once.
func (l *lab) try(ctx context.Context, s *Script) Result {
	result := l.result(s)
	for _, need := range s.needs() {
		if err := l.lacks(need); err != nil {
			result.Why = []string{err.Error()}
			return result
		}
	}
	r := newRun(l, s)
	if err := r.settle(ctx); err != nil {
		r.disconnectApplication()
		result.Why = slices.Concat([]string{fmt.Sprintf("before it began: %v", err)}, l.Cluster.Bugs(), l.lastLogged())
		return result
	}
	r.play(ctx)
	result.Clients = r.disconnectApplication()
	if ctx.Err() != nil {
		result.Why = []string{fmt.Sprintf("interrupted: %v", context.Cause(ctx))}
		return result
	}
	result.Undone, result.Happened, result.Notes = r.undone, r.happened, r.notes
	e := r.evidence(ctx, &result)
	result.Decisions = r.journals(&e)
	for _, n := range r.Cluster.Nodes() {
		if len(e.Takeovers) == 0 {
			e.Takeovers = testbed.LoggedTakeovers(r.load.Origin, r.Cluster.TTL(), n, r.began)
		}
	}
	result.Told = r.compareOutage(ctx, &e)
	result.Production = r.verify(ctx, &e)
	e.Broken = append(e.Broken, l.Cluster.Bugs()...)
	r.timePowerFailure(ctx, &e, &result)
	if ctx.Err() != nil { // the checks failed for that reason
		result.Why = []string{fmt.Sprintf("interrupted: %v", context.Cause(ctx))}
		return result
	}
	v := judge.Judge(e)
	l.rememberLostRows(v)
	result.take(v, e)
	if l.key.quiet {
		result.Outage = 0 // nothing writes all the time
	}
	if t := &r.service; t.took > 0 {
		result.Outage, result.Streaming = t.took, max(0, r.from+result.Streaming-t.began)
	}
	result.OutageBegan = l.load.Origin.Add(v.Outage.From)
	if !v.OK() && !v.Inconclusive() {
		result.severity = severityOf(e, r.severities)
	}
	if len(r.broken) > len(r.severities) {
		result.Why = append(result.Why, l.lastLogged()...)
	}
	result.Slept, result.Pressed = r.frozenPrimaries, len(r.stale)
	if v.Inconclusive() {
		result.Outcome, result.Unwatched = NotRun, true
	}
	if (v.OK() || v.Inconclusive()) && !l.o.KeepSettings {
		if err := r.resetSettings(ctx); err != nil {
			result.Outcome, result.Unwatched, result.Why = Broken, false, []string{fmt.Sprintf("taking its settings back: %v", err)}
		}
	}
	return result
}

// lastLogged tells where each member is stuck.
func (l *lab) lastLogged() (lines []string) {
	if l.key.program == sandbox.Patroni {
		return nil
	}
	for _, n := range l.Cluster.Nodes() {
		agent, postgres := n.LastLogged()
		lines = append(lines, n.Name()+" decided last: "+agent, n.Name()+"'s PostgreSQL logged last: "+postgres)
	}
	return lines
}

func (res *Result) take(v judge.Verdict, e judge.Evidence) {
	res.Outcome = Kept
	if !v.OK() {
		res.Outcome = Broken
	}
	for _, x := range v.Violations {
		res.Why = append(res.Why, x.String())
	}
	res.Outage, res.Lost, res.Failed, res.Two = v.Outage.Length(), len(v.Lost), e.FailedWrites, v.Two
	res.Streaming, res.Rate, res.Lists, res.Questions = e.Streaming, v.Rate, v.Lists, v.Questions
	res.Takeovers, res.Deposed = len(e.Takeovers), v.Deposed
	for _, w := range v.Windows {
		res.Window = max(res.Window, w.Length)
	}
}

// resetSettings removes the settings of the script's header, except those that the production profile needs.
func (r *run) resetSettings(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepWithin)
	defer cancel()
	var errs []error
	for _, setting := range r.settings() {
		name, _, _ := strings.Cut(setting, "=")
		if r.Profile == nil || !production.Needs(name) {
			errs = append(errs, r.set(ctx, name+"=null"))
		}
	}
	return errors.Join(errs...)
}

// timePowerFailure adds the figures of a power failure, if there was one.
func (r *run) timePowerFailure(ctx context.Context, e *judge.Evidence, result *Result) {
	if r.poweredOn > 0 {
		result.AfterPowerOn = e.Writes.LongestGap(r.poweredOn, r.poweredOn).To - r.poweredOn
	}
	if !r.crashedCopy {
		return
	}
	var err error
	if result.Recovery, err = r.Profile.TimeRecovery(ctx); err != nil {
		e.Broken = append(e.Broken, fmt.Sprintf("time crash recovery: %v", err))
	}
}

// evidence collects what the judge needs. Figures that the judge doesn't need go into the result.
func (r *run) evidence(ctx context.Context, result *Result) judge.Evidence {
	ctx, cancel := context.WithTimeout(ctx, readWithin)
	defer cancel()
	a := r.load
	e := a.Evidence(ctx, r.from)
	e.Fault, e.Freezes, e.LostBefore, e.MayLose = "row "+r.script.Row, r.freezes, r.lost, r.mayLose && !r.script.Synchronous()
	e.MayBeTwo, e.Bounds, e.Broken, e.Noticed = r.mayBeTwo, r.bounds, append(r.broken, e.Broken...), map[string]time.Duration{}
	if r.script.disturbs() || r.key.quiet { // a promotion leaves a trace, however seldom a slowed member could be polled
		e.MinRate = 0
	}
	result.Acked = a.Writer.Acked() - r.acked
	if since := cmp.Or(r.wholeSince, time.Duration(r.streamed.Load())); since > 0 {
		e.Streaming = since - r.from
	} else {
		e.Trouble = "not all members stream"
	}
	for _, m := range r.serverFreezes {
		e.Mute = append(e.Mute, *m)
	}
	timeline, err := r.timeline(ctx)
	if err == nil { // a cluster without a primary fails for that reason
		result.Failovers = int(timeline - r.firstTimeline)
	}
	if e.Others, err = r.localWriterLogs(ctx); err != nil {
		e.Broken = append(e.Broken, err.Error())
	}
	if r.lists != nil {
		if e.Lists, err = r.lists.All(ctx); err != nil {
			e.Broken = append(e.Broken, err.Error())
		}
	}
	for _, s := range r.stale {
		e.WriterSpans = append(e.WriterSpans, s.Spans()...)
		lost, err := s.Lost(ctx, r.Cluster.DSN())
		result.StaleAcked, result.StaleLost = result.StaleAcked+s.Acked(), result.StaleLost+lost
		if err != nil {
			e.Broken = append(e.Broken, err.Error())
		} else if lost > 0 && r.script.Synchronous() {
			e.Broken = append(e.Broken, fmt.Sprintf("a thawed primary acknowledged %d rows that are gone, in synchronous mode", lost))
		}
	}
	e.FailedWrites = len(a.Writer.Log().Unknown) - r.unknown
	return e
}

// journals replays the members' journals and checks the invariants at each step since the script began. It adds to the
// evidence the takeovers, the timelines on which each member was primary, and when agents noticed that their server was
// down. It returns how many decisions were recomputed.
func (r *run) journals(e *judge.Evidence) (decisions int) {
	if r.key.program == sandbox.Patroni {
		return 0 // Patroni has no journal
	}
	for _, n := range r.Cluster.Nodes() {
		timelines := map[uint32]bool{}
		report, err := replay.CheckEach(n.JournalDir(), replay.AnyProgram, func(before, after fsm.State, d fsm.Decision) {
			if after.Wall < r.began.UnixNano() {
				return
			}
			e.Takeovers = append(e.Takeovers, testbed.Takeovers(r.load.Origin, after, d)...)
			for _, bad := range fsm.Violations(before, after, d) {
				e.Broken = append(e.Broken, fmt.Sprintf("the journal of %s, record %d: %s", n.Name(), d.Seq, bad))
			}
			if pg := after.Postgres; pg.Known && pg.State.Ready && !pg.State.InRecovery && pg.State.Timeline > 0 {
				timelines[uint32(pg.State.Timeline)] = true
			}
		})
		switch {
		case err != nil:
			e.Broken = append(e.Broken, fmt.Sprintf("replay the journal of %s: %v", n.Name(), err))
		case report.Compared == 0:
			e.Broken = append(e.Broken, fmt.Sprintf("replay the journal of %s: it holds no decision to compare", n.Name()))
		}
		decisions += report.Compared
		for timeline := range timelines {
			e.Reigns = append(e.Reigns, judge.Reign{Node: n.Name(), Timeline: timeline})
		}
		if at, was := r.downAt[n.Name()]; was {
			if noticed, ok := firstDown(n.JournalDir(), at); ok {
				e.Noticed[n.Name()] = noticed
			}
		}
	}
	return decisions
}

// noticeTolerance is how much earlier than the test an agent may see that its server has exited.
const noticeTolerance = time.Second

// firstDown returns how long after a server exited its agent journaled PostgresDown.
func firstDown(dir string, end time.Time) (time.Duration, bool) {
	for entry, err := range journal.Read(dir) {
		if err != nil || entry.Kind != "PostgresDown" {
			continue
		}
		if at := time.Unix(0, entry.Wall); at.After(end.Add(-noticeTolerance)) {
			return max(0, at.Sub(end)), true
		}
	}
	return 0, false
}
