package fsm

import (
	"encoding/json"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Memory is what this member remembers of the cluster, for when the store doesn't: a member's key vanishes when its
// agent stops, and a store may lose all its keys. It survives a restart of the agent.
type Memory struct {
	// Members are the other members in the last view that had a leader. Departed are those that had left before, the
	// latest first.
	Members  []events.Member `json:"members,omitempty"`
	Departed []events.Member `json:"departed,omitempty"`
	// Departures say since when each of those has been gone.
	Departures []Departure `json:"departures,omitempty"`
	// LeftAt is when a member last left.
	LeftAt events.Instant `json:"left_at,omitempty"`
	// Leader is the last leader that was seen, Version that of its key, and Since when that was first seen.
	Leader  events.NodeName `json:"leader,omitempty"`
	Version events.Revision `json:"version,omitempty"`
	Since   events.Instant  `json:"since,omitempty"`
	// Lease is the one that its key was attached to. Deposed are the leaders before it that may not know of their end.
	Lease   events.LeaseID `json:"lease,omitempty"`
	Deposed []Deposed      `json:"deposed,omitempty"`
	// Position is the last WAL position that it published.
	Position events.LSN `json:"position,omitempty"`
	// Free is since when the leader key has been seen free, or 0 while it is held. FreeWall is the same by the wall clock.
	// Status is the status key's version at that time. Another version shows that a member has led since.
	Free     events.Instant  `json:"free,omitempty"`
	FreeWall int64           `json:"free_wall,omitempty"`
	Status   events.Revision `json:"status,omitempty"`
	// Term is that of Config and Sync. A store with an earlier one has been emptied or restored (S29).
	Term uint64 `json:"term,omitempty"`
	// Epoch is the last DCS migration that is known to have led to the cluster's store.
	Epoch string `json:"epoch,omitempty"`
	// Namespace is the Kubernetes namespace of the last run. Copied is set while the data may name an upstream in the cluster
	// that it was copied from.
	Namespace string `json:"namespace,omitempty"`
	Copied    bool   `json:"copied,omitempty"`
	// Newest, Returned and Older occur only in the journals of releases that had no terms. They are dropped at a start.
	Newest   events.Revision `json:"newest,omitempty"`
	Returned events.Revision `json:"returned,omitempty"`
	Older    events.Revision `json:"older,omitempty"`
	// Config and Sync are the last known contents of those keys, and System identifies their cluster.
	Config json.RawMessage `json:"config,omitempty"`
	Sync   events.Sync     `json:"sync"`
	System events.SystemID `json:"system,omitempty"`
	// Vouched is the leader of Sync, if the key before its own showed that it had all acknowledged commits.
	Vouched events.NodeName `json:"vouched,omitempty"`
	// Usable is the last Config that this member could apply, for as long as it can't apply the present one.
	Usable json.RawMessage `json:"usable,omitempty"`
	// Kind says whether this is a standby cluster, by the latest information. It is empty if there was none.
	Kind string `json:"kind,omitempty"`
	// Cache is what is known of patroni.dynamic.json.
	Cache Cache `json:"cache,omitzero"`
}

// maxDeparted limits how many departed members a race asks.
const maxDeparted = 8

// Departure is when a member was first missed under a leader. It is by the wall clock, so that it outlasts a reboot.
type Departure struct {
	Name events.NodeName `json:"name"`
	Wall int64           `json:"wall"`
}

// departedFor is how long a member that has left is remembered.
const departedFor = 24 * time.Hour

// expireDeparted forgets the members that left long ago. Call it only under a leader, because a race may need their answers.
func (m *Memory) expireDeparted(wall int64) {
	all, dates := m.Departed, m.Departures
	m.Departed, m.Departures = nil, nil
	for _, x := range all {
		left := Departure{x.Name, wall}
		if i := slices.IndexFunc(dates, func(d Departure) bool { return d.Name == x.Name }); i >= 0 {
			left.Wall = min(dates[i].Wall, wall)
		}
		if wall-left.Wall < int64(departedFor) {
			m.Departed, m.Departures = append(m.Departed, x), append(m.Departures, left)
		}
	}
}

// remember updates Memory from a view. Only the time without a leader is taken from a store that knows less than this
// member, or has another cluster than its data.
func (s *State) remember(v events.ClusterView) {
	m := &s.Memory
	if v.Initialize.By == s.Self { // a new cluster may begin with a copy of the former one
		m.System, m.Term = "", 0
	}
	if m.predatesMigrationTo(v) {
		m.changeStore(v.Move.Epoch)
	}
	switch {
	case v.Leader.Locked():
		m.Free, m.FreeWall, m.Status = 0, 0, 0
	case m.Free == 0 || m.Status != v.Status.Version:
		m.Free, m.FreeWall, m.Status = s.Now, s.Wall, v.Status.Version
	}
	mayBeOwn := s.remembersData() || !s.Postgres.Known
	if !s.clusterKindUnreadable(v.Config) && !(mayBeOwn && m.outdatesConfigIn(v)) {
		m.rememberKind(v.Config)
	}
	knowsBetter := mayBeOwn && (m.aheadOf(v) || m.displacedIn(v))
	if v.Leader.Locked() && !knowsBetter {
		s.rememberLeadership(v)
	}
}

func (s *State) rememberLeadership(v events.ClusterView) {
	m := &s.Memory
	m.noteDeposed(v, s.Now)
	m.Lease = v.Leader.Lease
	m.Copied = m.Copied && !s.pg().Running // a start rewrites the upstream
	if v.Leader.Name != m.Leader || v.Leader.Version != m.Version {
		m.Leader, m.Version, m.Since, m.Position = v.Leader.Name, v.Leader.Version, s.Now, 0
	}
	m.Position = max(m.Position, v.LeaderPosition())
	var others []events.Member
	for _, x := range v.Members {
		if x.Name != s.Self {
			others = append(others, x)
		}
	}
	before := m.Departed
	m.Departed = departed(append(slices.Clone(m.Members), m.Departed...), others)
	if len(m.Departed) > 0 && (len(before) == 0 || m.Departed[0].Name != before[0].Name) {
		m.LeftAt = s.Now
	}
	m.Members = others
	m.expireDeparted(s.Wall)
	if !v.Initialize.SystemID.Valid() {
		return
	}
	if !v.Term.Behind || m.System != v.Initialize.SystemID { // otherwise the leader has yet to rewrite the sync key
		if v.Sync.Leader != m.Sync.Leader {
			m.Vouched = s.vouchedLeader(m.Sync, v)
		}
		m.System, m.Sync, m.Term = v.Initialize.SystemID, v.Sync, v.Term.Number
	}
	if v.Move.Is(events.MoveSettled) {
		m.Epoch = v.Move.Epoch
	}
	if v.Config.Version != 0 {
		m.keepUsable(s.Configuration.Unusable == "")
		m.Config, m.Cache.Config = v.Config.Raw, nil
	}
}

// keepUsable maintains Usable. Call it before Config is replaced, and say whether this member can apply the new one.
func (m *Memory) keepUsable(usable bool) {
	if usable {
		m.Usable = nil
	} else if m.Usable == nil && m.Config == nil {
		m.Usable = m.Cache.Config
	} else if m.Usable == nil {
		m.Usable = m.Config
	}
}

func departed(known, there []events.Member) []events.Member {
	var out []events.Member
	for _, x := range known {
		same := func(y events.Member) bool { return x.Name == y.Name }
		if !slices.ContainsFunc(there, same) && !slices.ContainsFunc(out, same) && len(out) < maxDeparted {
			out = append(out, x)
		}
	}
	return out
}

// begun returns the memory with which a new run of the agent starts. Instants of another boot are void (S9), and so are
// the revisions and terms of another store.
func (m Memory) begun(sameBoot, sameStore bool) Memory {
	m.Newest, m.Returned, m.Older = 0, 0, 0
	if !sameStore {
		m.changeStore("")
	}
	if !sameBoot {
		m.Since, m.Free, m.FreeWall, m.Status, m.LeftAt, m.Deposed = 0, 0, 0, 0, 0, nil
	}
	return m
}

// changeStore forgets what counts only within one store.
func (m *Memory) changeStore(epoch string) {
	m.Epoch, m.Term, m.Version, m.Status, m.Sync.Version = epoch, 0, 0, 0, 0
}

// Peers returns the members that a race asks: those in the store, and those that this member only remembers.
func (s *State) Peers() []events.Member {
	var out []events.Member
	for _, list := range [][]events.Member{s.view().Members, s.Memory.Members, s.Memory.Departed} {
		for _, m := range list {
			same := func(x events.Member) bool { return x.Name == m.Name }
			if m.Name != s.Self && m.APIURL != "" && !slices.ContainsFunc(out, same) {
				out = append(out, m)
			}
		}
	}
	return out
}

// freeFor is how long the leader key has been seen free.
func (s *State) freeFor() time.Duration {
	if s.Memory.Free == 0 {
		return 0
	}
	return s.Now.Sub(s.Memory.Free)
}
