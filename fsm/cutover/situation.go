package cutover

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Situation is all that a member's next step follows from. It is journaled with the step.
type Situation struct {
	Self events.NodeName `json:"self"`
	// Record is the store's.
	Record  Record  `json:"record"`
	Cluster Cluster `json:"cluster"`
	Note    Note    `json:"note"`
	// Machine is zero while the member is suspended.
	Machine Machine `json:"machine,omitzero"`
	Memory  Memory  `json:"memory,omitzero"`
	// Control is the checksum of the control file in the data directory; empty: it can't be read.
	Control string `json:"control,omitempty"`
	// TTL is that of the cluster's leases.
	TTL time.Duration `json:"ttl,omitempty"`
}

// Note is what a member keeps on its disk.
type Note struct {
	// Record is the newest that it has seen.
	Record Record `json:"record"`
	// Has is the generation in the data directory.
	Has Generation `json:"has"`
	// Suspended is set while the member's state machine doesn't run.
	Suspended bool `json:"aside,omitempty"`
	// Left is the generation that it had when it was suspended.
	Left string `json:"left,omitempty"`
	// Fresh is set if the journal is about other data, so that the next state machine starts without it.
	Fresh bool `json:"fresh,omitempty"`
	// Next is the generation that is replacing Has. Shelved is set once the data of Has has been moved to its retained data
	// directory.
	Next    *Generation `json:"next,omitempty"`
	Shelved bool        `json:"shelved,omitempty"`
	// Exchanged is the serial of the record under which this member last began to replace its data.
	Exchanged int64 `json:"exchanged,omitempty"`
	// Draft is the generation of an upgrade that has never run, and that may be thrown away.
	Draft string `json:"draft,omitempty"`
	// Programs are the directories of PostgreSQL's binaries, by major version.
	Programs map[int]string `json:"programs,omitempty"`
	// Mirror is the generation for which it may have a copy of its relation files.
	Mirror string `json:"mirror,omitempty"`
	// Reusing is set while the data directory is being built from the member's own files. It may be incomplete.
	Reusing bool `json:"reusing,omitempty"`
	// Made describes the new data once it is complete. That data is never built again. Other members may already know a record that
	// names it, even if the store has lost that record. Failure is why the new data didn't start. Both fields are valid only under
	// the serial of Record.
	Made    *Made  `json:"made,omitempty"`
	Failure string `json:"failure,omitempty"`
	// Config is the dynamic configuration, for a store that loses it while no state machine remembers it.
	Config string `json:"config,omitempty"`
}

// Held reports whether this member's server is for the operator alone. After --revert it stays so until it is stopped.
func (n *Note) Held() bool {
	c := &n.Record.Change
	return c.Hold && n.Has.ID == c.To.ID && c.Phase != Building
}

// TurnsClientsAway reports whether health checks are to fail, whatever the server's role.
func (n *Note) TurnsClientsAway() bool { return n.Held() || n.Record.Change.Phase == Starting }

// Machine describes the member's state machine.
type Machine struct {
	// Serves is set if the member leads with a primary that answers, Copies while it clones a replica, and Ends once it
	// has been asked to shut down.
	Serves bool `json:"serves,omitempty"`
	Copies bool `json:"copies,omitempty"`
	Ends   bool `json:"ends,omitempty"`
	// Follows is set if the member's own server runs as a standby, and answers.
	Follows bool `json:"follows,omitempty"`
	// System is the system identifier of its data, if known. Reason is that of its last decision.
	System events.SystemID `json:"system,omitempty"`
	Reason string          `json:"reason,omitempty"`
	// Trouble is why PostgreSQL has not started, or doesn't let the agent in.
	Trouble string `json:"trouble,omitempty"`
}

// Memory is what the agent's process has found out. After a kill it is found out again.
type Memory struct {
	// Down is set if the server has been stopped since the member was suspended.
	Down bool `json:"down,omitempty"`
	// Mirrored is set if the copy of the relation files is current.
	Mirrored bool `json:"mirrored,omitempty"`
	// Failing is the step that failed last, Failures how often in a row, and Problem why. The store's failures don't count.
	Failing  Step   `json:"failing,omitempty"`
	Failures int    `json:"failures,omitempty"`
	Problem  string `json:"problem,omitempty"`
	// Refused is set if another attempt at that step would fail in the same way.
	Refused bool `json:"refused,omitempty"`
	// Awaits is the reason of the last wait, and Waited how long ago that began.
	Awaits string        `json:"awaits,omitempty"`
	Waited time.Duration `json:"waited,omitempty"`
}

// Backoff is how much longer a failed step may wait for its next try. Preparing the archive can fail for months, while the cluster
// serves, and each failure is a write to the store.
func (m Memory) Backoff(step Step) time.Duration {
	if step == PrepareArchive && m.Failing == step && m.Failures >= stuckAfter {
		return 30 * time.Second
	}
	return 0
}

// Cluster is what the decisions need from the store's other keys.
type Cluster struct {
	System   events.SystemID `json:"system,omitempty"`
	Leader   events.NodeName `json:"leader,omitempty"`
	Failsafe bool            `json:"failsafe,omitempty"`
	Members  []Member        `json:"members,omitempty"`
}

// Member is one whose key is in the store.
type Member struct {
	Name       events.NodeName `json:"name"`
	NoFailover bool            `json:"nofailover,omitempty"`
	// InPlace is set for the running leader, and for a standby that streams and isn't about to be restarted.
	InPlace bool `json:"in_place,omitempty"`
}

// ClusterOf extracts a Cluster from a view.
func ClusterOf(v events.ClusterView) Cluster {
	c := Cluster{System: v.Initialize.SystemID, Leader: v.Leader.Name, Failsafe: v.Failsafe.Version != 0}
	for _, m := range v.Members {
		placed := m.Name == c.Leader || m.ReplicationState == "streaming" || m.Tags.NoStream
		c.Members = append(c.Members,
			Member{Name: m.Name, NoFailover: m.Tags.NoFailover, InPlace: placed && m.State == "running" && !m.RestartDue})
	}
	return c
}

func (c Cluster) member(name events.NodeName) (Member, bool) {
	if i := slices.IndexFunc(c.Members, func(m Member) bool { return m.Name == name }); i >= 0 {
		return c.Members[i], true
	}
	return Member{}, false
}

func (c Cluster) has(name events.NodeName) bool {
	_, there := c.member(name)
	return there
}

// Barred reports whether the member's state machine must not act (S48).
func (s *Situation) Barred() bool {
	r := &s.Record
	if r.Change.Halts() && s.Cluster.System == Closed || s.StaleSystem() {
		return true
	}
	if s.Note.Record.Serial > r.Serial {
		r = &s.Note.Record
	}
	if s.outdated(r) {
		return true
	}
	switch c := &r.Change; c.Phase {
	case Stopping:
		return s.Self != c.Last
	case Building:
		return true
	case Starting:
		return s.Self != c.Primary
	default:
		return false
	}
}

// StaleSystem reports whether the store has gone back to an older record, and names a system that the change has left behind.
func (s *Situation) StaleSystem() bool {
	mine, named := &s.Note.Record, s.Cluster.System
	c := &mine.Change
	binding := c.Phase != Finished || s.Machine.System == mine.Generation.System // or an operator has put other data here
	ofChange := named == c.From.System || named == c.To.System
	other := binding && named.Valid() && ofChange
	leftBehind := named != mine.Generation.System && (other || named == Closed)
	return mine.Serial > s.Record.Serial && leftBehind
}

// outdated reports whether the data has to make way for the record's generation.
func (s *Situation) outdated(r *Record) bool {
	return s.otherGeneration(r) && !s.leadsWithoutNote(&r.Change)
}

// leadsWithoutNote reports whether the leader's data counts as current whatever its note says (S48). A host that was rebuilt from
// a backup has no note, and so looks like one that has missed the change.
func (s *Situation) leadsWithoutNote(c *Change) bool {
	leads := s.Cluster.Leader == s.Self && !s.Note.Suspended
	tookPart := c.Phase == Serving && !c.Back && c.Reports[s.Self].Stopped != 0 // it has resumed only with the new data
	return leads && (c.Phase == Finished || tookPart)
}

// PassedRestore reports whether data whose WAL ends there already continues the history of a restore that this member has
// finished. Such data may lack the mark of that generation: it may come from an earlier backup, and have followed the restore's
// timeline through the archive.
func (s *Situation) PassedRestore(reach func() Reach) bool {
	c := &s.Record.Change
	restored := c.Kind == Restore && !c.Back && c.From.System == c.To.System
	return restored && s.hasFinished() && reach().Timeline >= max(c.Timeline, 1)
}

// MayDeleteRetained reports whether --finish covers the retained data (S51). It does not if data was retained after that command.
func (s *Situation) MayDeleteRetained() bool {
	return s.hasFinished() && s.Note.Exchanged != s.Record.Serial
}

func (s *Situation) hasFinished() bool {
	return s.Record.Change.Phase == Finished && slices.Contains(s.Record.Change.Members, s.Self)
}

// otherGeneration reports whether the note names another generation than the record. A record that an earlier
// cluster of the same name has left in the store doesn't count.
func (s *Situation) otherGeneration(r *Record) bool {
	ofEarlierCluster := r.Change.Phase == Finished && s.Cluster.System != r.Generation.System
	return r.Serial != 0 && s.Note.Has.ID != r.Generation.ID && !ofEarlierCluster
}

// replacedByHand reports whether the store and the data are of another system than the finished change, as after a manual pg_upgrade.
func (s *Situation) replacedByHand() bool {
	agree := s.Machine.System.Valid() && s.Machine.System == s.Cluster.System
	return agree && s.Record.Change.Phase == Finished && s.Cluster.System != s.Record.Generation.System
}

// Current returns the generation from which the next change would begin.
func (s *Situation) Current() Generation {
	if s.replacedByHand() {
		return Generation{System: s.Cluster.System}
	}
	return s.Record.Generation
}

// neverRan reports, on the member that built the new data, whether that is not in place yet or is still exactly as it
// was built.
func (s *Situation) neverRan() bool {
	c := &s.Record.Change
	untouched := s.Note.Has.ID == c.From.ID || c.Control != "" && s.Control == c.Control
	return c.Phase == Starting && !c.Back && untouched
}

// MayReuse reports whether this standby is to build its new data from its own relation files, instead of a full copy (S51).
func (s *Situation) MayReuse() bool {
	c := &s.Record.Change
	upgradeServes := c.Phase == Serving && !c.Back
	wholeStandby := s.Note.Has.ID == c.From.ID && s.Self != c.Former && c.Whole(s.Self)
	return c.Reuse && upgradeServes && wholeStandby
}

// UndoesLinks reports whether this member's old data, which pg_upgrade --link has disabled, is to be made usable again before it
// is put back.
func (s *Situation) UndoesLinks() bool {
	c := &s.Record.Change
	revertedUnserved := c.Back && !c.Served
	hasLinkedData := c.Links() && s.Self == c.Former && s.Note.Has.ID == c.To.ID
	return revertedUnserved && hasLinkedData
}
