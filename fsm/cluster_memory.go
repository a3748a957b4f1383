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
	// Vouched names the leader of Sync if the previous sync key listed it as a standby, so that it had all acknowledged commits when
	// it took over. It is empty otherwise.
	Vouched events.NodeName `json:"vouched,omitempty"`
	// Usable is the last Config that this member could apply, for as long as it can't apply the present one.
	Usable json.RawMessage `json:"usable,omitempty"`
	// Kind says whether this is a standby cluster or an independent one, by the latest information. It is empty if there was none.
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
	// An outdated store, or one with another cluster, must not overwrite what this member remembers of its own. Until PostgreSQL has
	// been observed, the data is assumed to be that of the remembered cluster.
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

// noteDeposed updates the list of former leaders. Call it with a view that has a leader, before that view is remembered. Every
// member keeps the list, because any may lead later. A former leader is dropped when its member key shows another role, when it
// leads again, or after tellDeposedFor.
func (m *Memory) noteDeposed(v events.ClusterView, now events.Instant) {
	all := slices.Clone(m.Deposed)
	if m.Version != 0 && v.Leader.Version > m.Version { // a stale copy or a backup of the store deposes nobody
		for _, x := range slices.Concat(m.Members, m.Departed) {
			if x.Name == m.Leader && x.Regent != "" {
				all = append(all, Deposed{events.Leader{Name: m.Leader, Lease: m.Lease, Version: m.Version}, x.APIURL, now})
			}
		}
	}
	m.Deposed = nil
	for _, d := range all {
		x, registered := v.Member(d.Leader.Name)
		leadsAgain := d.Leader.Name == v.Leader.Name
		steppedDown := registered && !x.IsPrimary()
		if !leadsAgain && !steppedDown && now < d.At.Add(tellDeposedFor) {
			m.Deposed = append(m.Deposed, d)
		}
	}
}

func (m *Memory) readCache(found *events.ConfigCache) {
	if found == nil {
		return
	}
	known, file := m.Cache.File, found.File
	m.Cache.File, m.Cache.Restored = file, found.Restored || m.Cache.Restored && known.Sum == file.Sum
	if known.System != file.System {
		m.Cache.Config = nil
	}
	// No file is known after the agent's own clone or rewind, nor after a release that never wrote one.
	sameCluster := known.Sum != "" && known.System == file.System
	sameData := sameCluster && known.Data == file.Data
	remembered := m.System == file.System && m.Config != nil
	switch {
	case m.Cache.Restored:
	case sameData && known.Sum != file.Sum: // it was edited or deleted, or Patroni has run here since
		m.Config, m.Kind, m.Cache.Deleted = found.Config, "", file.Sum == ""
		m.takeCache(found.Config)
	case sameCluster && !sameData && remembered: // an operator has restored a backup, and recovered it
		m.Cache.Deleted, m.Cache.Config = true, found.Config
	case !remembered && found.Config != nil:
		m.takeCache(found.Config)
	}
}

// heedRemoval forgets the cluster if an operator has started over (see startsOver). It needs a linearizable view, because the
// embedded store's first one may be empty or stale.
func (s *State) heedRemoval(v events.ClusterView) {
	switch m := &s.Memory; {
	case s.startsOver(v):
		*m = Memory{Cache: m.Cache, Namespace: m.Namespace, Copied: m.Copied}
		m.takeCache(m.Cache.Config)
	case m.Cache.Deleted && m.Config != nil: // the cluster goes on, so a backup's file doesn't count
		m.Cache.Config = nil
	}
	s.Memory.Cache.Deleted = false
}

// noteOwnCopy keeps the next run from taking this agent's clone or rewind for an operator's restore.
func (s *State) noteOwnCopy() {
	if s.doing(Clone{}) || s.doing(Rewind{}) {
		s.Memory.Cache.File.Sum = ""
	}
}

func (m *Memory) noteCached(d events.DataDir) {
	if d.CacheSum != "" {
		m.Cache.File = events.CacheFile{System: d.SystemID, Data: d.ID, Sum: d.CacheSum}
		m.Cache.Restored = false
	}
}

func (m *Memory) takeCache(config json.RawMessage) {
	m.Cache.Config = config
	if events.SaysStandby(config) {
		m.Kind = kindStandby
	}
}

func (m *Memory) rememberKind(c events.DynamicConfig) {
	switch {
	case c.Version == 0:
	case events.SaysStandby(c.Raw):
		m.Kind = kindStandby
	default:
		m.Kind = kindOwn
	}
}

// noteClusterKind takes the kind of cluster from the data directory if there is no other source. It forgets the kind when
// neither data nor keys are left.
func (s *State) noteClusterKind() {
	v, d := s.view(), s.pg().Data
	hasOwnData := s.Postgres.Known && !dataDirEmpty(s) && !d.Restored
	noKeys := s.storeWasRead() && v.Initialize.Version == 0 && v.Config.Stored() == 0
	switch {
	case s.Memory.Kind == "" && s.StandbyData && hasOwnData:
		s.Memory.Kind = kindStandby
	case dataDirEmpty(s) && noKeys:
		s.Memory.Kind, s.StandbyData = "", false
	}
	if left := s.Pause.Left; left != nil && left.APIURL == "" && s.inStandbyCluster() {
		s.Pause.forgetOrphan() // the remote has no agent, and is no reason not to lead here
	}
}

// rememberOwnSync remembers this leader's write of the sync key, since no view of a store that is behind will show it.
func (s *State) rememberOwnSync() {
	if s.storeOutdated() && s.remembersData() {
		s.Memory.Sync = s.Sync.Wrote
		s.recallView()
	}
}

// forgetForBackup forgets the cluster, because an operator has restored a backup on purpose.
func (m *Memory) forgetForBackup() { *m = Memory{Cache: Cache{File: m.Cache.File, Restored: true}} }

func (m *Memory) forgetDeparted(name events.NodeName) {
	m.Departed = slices.DeleteFunc(slices.Clone(m.Departed), func(x events.Member) bool { return x.Name == name })
}

// acceptTerm takes the store's term, although this member remembers a later one.
func (m *Memory) acceptTerm(term uint64) { m.Term = term }

// acceptConfig takes a dynamic configuration that an operator has written into an outdated store.
func (m *Memory) acceptConfig(c events.DynamicConfig) {
	m.Config = c.Raw
	m.rememberKind(c)
}
