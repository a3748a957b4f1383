package metrics

import (
	"cmp"
	"maps"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

// Meter holds one agent's counters. It is safe for concurrent use and never blocks for
// longer than a page takes to print.
type Meter struct {
	version string
	journal *journal.Journal

	mu        sync.Mutex // guards all below
	decisions *distribution
	trips     map[trip]*distribution
	outage    outage
}

// New returns a meter of an agent of that version, which writes that journal; nil
// leaves the journal's figures out.
func New(version string, j *journal.Journal) *Meter {
	return &Meter{version: version, journal: j, decisions: newDistribution(decisionBounds()), trips: map[trip]*distribution{}}
}

func decisionBounds() []time.Duration {
	return []time.Duration{
		50 * time.Microsecond, 100 * time.Microsecond, 250 * time.Microsecond, 500 * time.Microsecond, time.Millisecond,
		2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond, 50 * time.Millisecond, 250 * time.Millisecond, time.Second,
	}
}

func tripBounds() []time.Duration {
	return []time.Duration{
		500 * time.Microsecond, time.Millisecond, 2500 * time.Microsecond, 5 * time.Millisecond, 10 * time.Millisecond,
		25 * time.Millisecond, 50 * time.Millisecond, 100 * time.Millisecond, 250 * time.Millisecond, time.Second, 5 * time.Second,
	}
}

// Stepped records the state after a step of the loop, and the time since the event arrived.
func (m *Meter) Stepped(s *fsm.State, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.decisions.add(took)
	m.outage.see(s)
}

// Recall records what the members' journals say. An outage that they no longer reach back to is kept.
func (m *Meter) Recall(told Outages) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.outage.recall(told)
}

func (m *Meter) tripped(t trip, took time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.trips[t]
	if d == nil {
		d = newDistribution(tripBounds())
		m.trips[t] = d
	}
	d.add(took)
}

// Write adds Regent's own metrics to a page, for an agent in state s at now.
func (m *Meter) Write(p *Page, s *fsm.State, now events.Instant) {
	p.Family(Gauge, "regent_info", "Version of the agent, and the phase of its state machine.")
	p.Sample("regent_info", "1", Label{"version", m.version}, Label{"phase", string(s.Phase)})
	var left time.Duration
	if s.Leads(now) {
		left = s.BeliefEnd().Sub(now)
	}
	p.Add(Gauge, "regent_belief_left_seconds",
		"How much longer this member may lead without another renewal of its lease, 0 if it doesn't lead.", Seconds(left))
	m.writeJournal(p, s)
	writeArchive(p, s.Postgres.State.Archive, time.Now())
	local := s.LocalSlots()
	if len(s.Peers()) == 0 { // there is no failover
		local = nil
	}
	writeSlots(p, health.SlotsOf(s), local)
	pg := s.Postgres.State
	p.Add(Gauge, "regent_apply_delay_seconds", "recovery_min_apply_delay of a delayed replica, 0 otherwise.", Seconds(pg.ApplyDelay))
	p.Add(Gauge, "regent_replay_delayed", "Value is 1 if replay waits for that delay to pass, 0 otherwise.", Flag(pg.ReplayDelayed))
	p.Add(Gauge, "regent_postgres_stalled", "Value is 1 if a volume of PostgreSQL hangs or PostgreSQL accepts no new session, 0 otherwise.",
		Flag(s.Stall.Cause == events.StallVolume || s.Stall.Cause == events.StallSessions))
	p.Add(Gauge, "regent_connections_full", "Value is 1 if max_connections is used up, 0 otherwise.", Flag(s.Stall.Cause == events.StallFull))
	p.Add(Counter, "regent_defects_total", "Transitions that the state machine refused; any value but 0 is a bug, please report it.",
		Whole(uint64(s.Defects)))
	p.Add(Gauge, "regent_goroutines", "Goroutines of the agent.", Whole(uint64(runtime.NumGoroutine())))

	m.mu.Lock()
	defer m.mu.Unlock()
	m.outage.write(p)
	const decisions = "regent_decision_seconds"
	p.Family(histogram, decisions, "Time from an event's arrival until it was journaled, decided and acted on.")
	m.decisions.write(p, decisions)
	m.writeTrips(p)
}

func (m *Meter) writeJournal(p *Page, s *fsm.State) {
	p.Add(Gauge, "regent_journal_degraded", "Value is 1 if the journal can't be written, 0 otherwise.", Flag(s.Journal != ""))
	if m.journal == nil {
		return
	}
	st := m.journal.Stats()
	p.Add(Gauge, "regent_journal_bytes", "Size of the journal on disk.", Whole(uint64(max(st.Bytes, 0))))
	p.Add(Counter, "regent_journal_records_total", "Number of the journal's last record.", Whole(st.Records))
	p.Add(Gauge, "regent_journal_epoch", "Epoch of the journal, which increases after each gap.", Whole(st.Epoch))
}

func (m *Meter) writeTrips(p *Page) {
	if len(m.trips) == 0 {
		return
	}
	const name = "regent_store_round_trip_seconds"
	p.Family(histogram, name, "Calls to the store by operation and outcome (done, refused, unavailable, unknown).")
	for _, t := range slices.SortedFunc(maps.Keys(m.trips), func(a, b trip) int {
		return cmp.Or(cmp.Compare(a.op, b.op), cmp.Compare(a.class, b.class))
	}) {
		m.trips[t].write(p, name, Label{"op", t.op}, Label{"class", string(t.class)})
	}
}
