package changeover

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// duty is what a member has to do next.
type duty string

const (
	rest duty = ""

	remember duty = "note the record"
	remind   duty = "write the record back"
	scrap    duty = "remove an unused upgrade"

	check    duty = "check"
	withdraw duty = "end the machine"
	resign   duty = "stop the primary"
	settle   duty = "note the new journal"
	announce duty = "await the primary"
	tidy     duty = "look after the kept data"
	analyze  duty = "make statistics"
	copying  duty = "tell of the copy"

	leave    duty = "give up the lease"
	measure  duty = "find the end of WAL"
	stop     duty = "stop PostgreSQL"
	proceed  duty = "go on with the stopped cluster"
	build    duty = "make the new data"
	exchange duty = "exchange the data"
	open     duty = "open the cluster"
	rejoin   duty = "start the machine"
)

// situation is all that a duty follows from.
type situation struct {
	self    events.NodeName
	record  Record // the store's
	view    events.ClusterView
	note    Note
	machine Machine // zero while the member is aside
	down    bool    // its server was stopped since it went aside
}

// Machine is what the member's machine is at.
type Machine struct {
	// Serves: it leads with a primary that answers. Copies: it makes a replica. Ends: it was asked to.
	Serves, Copies, Ends bool
	// System is that of its data, as far as it is known. Reason is that of its last decision.
	System events.SystemID
	Reason string
}

// outdated: the data directory is of another generation than the record's. What an earlier cluster of that name has left in the
// store doesn't count.
func (s situation) outdated(r Record) bool {
	now := s.view.Initialize.SystemID
	return r.Serial != 0 && s.note.Has.ID != r.Generation.ID && (r.Change.Phase != Finished || now == r.Generation.System)
}

// barred: the machine must not act.
func (s situation) barred() bool {
	r := s.record
	if r.Change.Halts() && s.view.Initialize.SystemID == closed {
		return true
	}
	if s.note.Record.Serial > r.Serial {
		r = s.note.Record
	}
	c := r.Change
	return s.outdated(r) || c.Phase == Building || c.Phase == Stopping && s.self != c.Last || c.Phase == Starting && s.self != c.Primary
}

func (s situation) duty() duty {
	r, n := s.record, s.note
	building := r.Change.Phase == Building && r.Change.To.ID == n.Draft
	switch {
	case r.Serial < n.Record.Serial && (n.Aside || s.machine.System.Valid() || s.barred()):
		return remind
	case r.Serial < n.Record.Serial:
		return rest
	case r.Serial > n.Record.Serial:
		return remember
	case n.Draft != "" && n.Draft != r.Generation.ID && !building:
		return scrap
	case n.Aside:
		return s.dutyAside()
	default:
		return s.dutyBeside()
	}
}

// dutyBeside is the duty while the machine runs.
func (s situation) dutyBeside() duty {
	c, p := s.record.Change, s.record.Proposed
	alone := !slices.ContainsFunc(s.view.Members, func(m events.Member) bool { return m.Name != s.self })
	switch {
	case s.barred():
		return withdraw
	case s.machine.Ends:
		return rest
	case s.note.Fresh && (s.machine.Serves || s.machine.Copies || s.machine.System.Valid()):
		return settle
	case c.Phase == Stopping && alone && (s.machine.Serves || c.Back || c.Kind != Upgrade): // only a primary can be upgraded
		return resign
	case c.Phase == Stopping:
		return rest
	case c.Phase == Starting:
		return announce
	case p != nil && slices.Contains(p.Members, s.self) && p.Reports[s.self].Findings == nil:
		return check
	case c.Phase != "" && c.Reports[s.self].Tidied != s.record.Serial:
		return tidy
	case c.Kind == Upgrade && !c.Back && !c.Analyzed && s.machine.Serves:
		return analyze
	case c.Phase == Serving && s.machine.Copies:
		return copying
	default:
		return rest
	}
}

// dutyAside is the duty while it doesn't.
func (s situation) dutyAside() duty {
	c := s.record.Change
	_, registered := s.view.Member(s.self)
	holds := s.view.Leader.Name == s.self
	switch {
	case s.note.Next != nil:
		return exchange
	case !c.Halts() && !s.outdated(s.record):
		return rejoin
	case holds && !s.down:
		return stop
	case holds || registered:
		return leave
	case c.Phase == Stopping:
		return s.dutyStopping()
	case c.Open() && !c.Back && s.note.Has.ID == c.From.ID && c.Reports[s.self].Reached == nil:
		return measure
	case !s.down:
		return stop
	case c.Halts() && s.self != c.Primary:
		return rest
	case c.Phase == Building:
		return build
	case s.outdated(s.record):
		return exchange
	default:
		return open
	}
}

// dutyStopping leaves replicas' servers running. In failsafe mode a primary may outlive its keys, so it has to say that it is down.
func (s situation) dutyStopping() duty {
	c := s.record.Change
	said := c.Last == "" || c.Reports[c.Last].Stopped == s.record.Serial
	switch {
	case s.self == c.Last && !said:
		return stop
	case s.self != c.Primary, s.view.Leader.Locked(), len(s.view.Members) > 0:
		return rest
	case !said && s.view.Failsafe.Version != 0 && !c.Named:
		return rest
	default:
		return proceed
	}
}

// mayHaveVouched: in failsafe mode this member may have promised a primary that has not said that it is down not to lead for a ttl.
func (s situation) mayHaveVouched() bool {
	c := s.record.Change
	return s.view.Failsafe.Version != 0 && c.Named && c.Reports[c.Last].Stopped != s.record.Serial
}
