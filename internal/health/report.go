package health

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

// Report is a member's current status. It is the answer to GET /report.
type Report struct {
	Member events.NodeName `json:"member"`
	// Unreachable is why the member could not be asked. Nothing else is known then.
	Unreachable string `json:"-"`
	// Foreign is set too if another cluster answers at its address.
	Foreign bool `json:"-"`
	// TLS is set too if the reason is a TLS error.
	TLS *TLSFailure `json:"-"`
	// Misaddressed is the address at which it was asked, if that is known to be wrong. An assessment sets it.
	Misaddressed string `json:"-"`
	// Partial is set for Patroni, which reports only on its PostgreSQL.
	Partial bool `json:"-"`

	// Path is where its cluster has its keys in the DCS.
	Path string `json:"dcs_path,omitempty"`

	Phase fsm.Phase `json:"phase"`
	// Doing is a sentence on what the member is doing. Reason says why.
	Doing  string `json:"doing"`
	Reason string `json:"reason"`
	// Activity is Doing without the remark on who leads.
	Activity string `json:"activity,omitempty"`
	// Trouble is a problem that the member knows about, and that may not resolve itself.
	Trouble Trouble `json:"trouble,omitzero"`
	// Own is why its PostgreSQL doesn't answer, if Trouble is a problem of the cluster.
	Own Trouble `json:"own_trouble,omitzero"`
	// Standstill is the advice if the member has long made no progress towards a role.
	Standstill string `json:"standstill,omitempty"`
	// Planned is zero if no planned change has begun on it lately. LastLeader is the last one that it has seen.
	Planned    Planned         `json:"planned,omitzero"`
	PlannedAge time.Duration   `json:"planned_age,omitempty"`
	LastLeader events.NodeName `json:"last_leader,omitempty"`
	// Remote is nil for Patroni.
	Remote *Remote `json:"remote,omitempty"`
	// Unusable is why it can't apply the configuration.
	Unusable string `json:"unusable,omitempty"`
	// Rejected are the configured parameters that PostgreSQL doesn't get.
	Rejected []Rejection `json:"rejected_parameters,omitempty"`
	// Applied is the version of the dynamic configuration that PostgreSQL has, or 0 while one is being applied. Older
	// agents leave it out.
	Applied *events.Revision `json:"applied_config,omitempty"`
	// Key is what the member publishes in the store, or would publish if it could.
	Key   events.Member `json:"key"`
	Rules Rules         `json:"rules"`
	// ReplicateFrom is the tag as configured. Key has the one in effect, which the member may have chosen and would give up.
	ReplicateFrom events.NodeName `json:"replicatefrom,omitempty"`
	// Leads is set if the member holds the leader lock by its own clock. Failsafe is set if it does so without the store.
	Leads    bool `json:"leads,omitempty"`
	Failsafe bool `json:"failsafe,omitempty"`

	// Answers is set if PostgreSQL answered just now. Otherwise the rest of this group is empty.
	Answers bool `json:"answers,omitempty"`
	Primary bool `json:"primary,omitempty"`
	// Position is what a primary has written, or a standby has received.
	Position     events.LSN `json:"position,omitempty"`
	Replayed     events.LSN `json:"replayed,omitempty"`
	Streaming    bool       `json:"streaming,omitempty"`
	ReplayPaused bool       `json:"replay_paused,omitempty"`
	// ReplayStands is set if the standby has WAL to replay, and was seen to make no progress.
	ReplayStands bool `json:"replay_stands,omitempty"`
	// Commits wait for Needed of the Synchronous standbys, which are connected; with RemoteApply, for their replay.
	Needed      int               `json:"needed,omitempty"`
	Synchronous []events.NodeName `json:"synchronous,omitempty"`
	RemoteApply bool              `json:"remote_apply,omitempty"`
	// LocalCommit is set if synchronous_commit makes commits wait for no standby. Unconfirmed is set if the standbys were
	// seen not to confirm WAL.
	LocalCommit bool `json:"local_commit,omitempty"`
	Unconfirmed bool `json:"unconfirmed,omitempty"`
	// Capacity is zero for Patroni.
	Capacity Capacity `json:"capacity,omitzero"`
	// Unread are a primary's slots without a consumer.
	Unread []UnreadSlot `json:"unread_slots,omitempty"`
	// Retaining are the slots that retain very much WAL, with or without a consumer.
	Retaining []UnreadSlot `json:"retaining_slots,omitempty"`
	// LocalSlots are a primary's logical slots that no successor would have.
	LocalSlots []string `json:"local_slots,omitempty"`

	// Successors and Excluded are set by the leader only; see fsm.State.Successors.
	Successors []events.NodeName          `json:"successors,omitempty"`
	Excluded   map[events.NodeName]string `json:"excluded,omitempty"`
	// OnRequest are those of Excluded that a switchover may name all the same.
	OnRequest []events.NodeName `json:"on_request,omitempty"`
	// TakesOver is zero if this standby would wait for the end of a dead leader's lease.
	TakesOver Takeover `json:"takes_over,omitzero"`
	// Backups is nil if the member neither expects backups nor knows of one.
	Backups *BackupReport `json:"backups,omitempty"`
	// Import is nil unless the member is the primary, and knows of an open import.
	Import *Import `json:"import,omitempty"`
	// Sessions is zero unless they have a trouble.
	Sessions Sessions `json:"sessions,omitzero"`
	// Missing are the members that it remembers, and that have no key in the store.
	Missing []Absent `json:"missing,omitempty"`
	// ArchiveWait is how long its oldest WAL file has waited for the archive.
	ArchiveWait time.Duration `json:"archive_wait,omitempty"`
	Disks       []Disk        `json:"disks,omitempty"`
	// Certificates is zero if the member uses none, or runs Patroni.
	Certificates Certificates `json:"certificates,omitzero"`
	// Poolers is zero for Patroni.
	Poolers Poolers `json:"poolers,omitzero"`
	// StoreHeard is how long ago the store last answered it, or 0 if that is not known.
	StoreHeard time.Duration `json:"store_heard,omitempty"`
	// StoreDown are the servers that don't work as seen from this member. It is set by the leader, and by members with a site.
	StoreDown []StoreServer `json:"store_down,omitempty"`
	// StoreVoters is set by the same members, and for the embedded store by the others too.
	StoreVoters []StoreVoter `json:"store_voters,omitempty"`
	// Plan is nil if `regent join` has not set up the member, or if it runs Patroni.
	Plan *Plan `json:"plan,omitempty"`
	// Readiness is nil if the member makes no such check.
	Readiness *Readiness `json:"readiness,omitempty"`
}

// Takeover is how long a leader must be unreachable before a standby takes over: if another member confirms that, and if
// none can.
type Takeover struct {
	Confirmed time.Duration `json:"confirmed"`
	Alone     time.Duration `json:"alone"`
}

// UnreadSlot is a replication slot without a consumer, and the bytes of WAL that it retains.
type UnreadSlot struct {
	Name    string `json:"name"`
	Retains int64  `json:"retains"`
}

// Absent is a member without a key in the store. It may still answer at its last address.
type Absent struct {
	Name   events.NodeName `json:"name"`
	APIURL string          `json:"api_url,omitempty"`
	Site   events.Site     `json:"site,omitempty"`
	// Retired is set if it left under a leader, and has not led since.
	Retired bool `json:"retired,omitempty"`
}

// Rules are the settings that decide a failover.
type Rules struct {
	TTL time.Duration `json:"ttl"`
	// TakeoverAfter is how long a leader may be unreachable in synchronous mode; 0: until its lease ends.
	TakeoverAfter time.Duration `json:"takeover_after,omitempty"`
	MaximumLag    int64         `json:"maximum_lag"`
	Synchronous   bool          `json:"synchronous,omitempty"`
	Strict        bool          `json:"strict,omitempty"`
	Paused        bool          `json:"paused,omitempty"`
	// StartTimeout is primary_start_timeout.
	StartTimeout  time.Duration `json:"start_timeout,omitempty"`
	Failsafe      bool          `json:"failsafe,omitempty"`
	CheckTimeline bool          `json:"check_timeline,omitempty"`
	// Standby is set in a standby cluster.
	Standby bool `json:"standby,omitempty"`
	// CrossSite is synchronous_cross_site, and empty for any.
	CrossSite events.CrossSite `json:"cross_site,omitempty"`
}

// ReportOf returns the part of a report that comes from the state. answers says whether PostgreSQL has just answered a
// probe.
func ReportOf(s *fsm.State, answers bool) Report {
	set, pg := s.Settings, s.Postgres.State
	r := Report{Member: s.Self, Phase: s.Phase, Key: s.Member(), Answers: answers, Unusable: s.Configuration.Unusable, Rules: Rules{
		TTL: set.TTL, TakeoverAfter: set.TakeoverAfter, MaximumLag: set.MaximumLagOnFailover,
		Synchronous: set.Sync && set.Standby == nil, Strict: set.SyncStrict, Paused: set.Pause, Standby: set.Standby != nil,
		CrossSite: set.CrossSite, StartTimeout: set.PrimaryStartTimeout, Failsafe: set.Failsafe, CheckTimeline: set.CheckTimeline,
	}}
	r.Applied = new(events.Revision)
	if s.Configuration.Done == s.Configuration.Ready {
		r.Applied = &set.ConfigVersion
	}
	r.Path, r.Standstill, r.Own, r.LastLeader = s.Path, Standstill(s), hiddenTrouble(s), s.Memory.Leader
	if answers {
		r.Capacity = Capacity{Senders: len(pg.Standbys), Slots: len(pg.Slots)}
	}
	r.TakesOver.Confirmed, r.TakesOver.Alone = s.TakeoverWaits()
	if set.Site != "" { // only the outlook for sites needs it
		r.ReplicateFrom = set.Tags.ReplicateFrom
	}
	for _, m := range s.Peers() {
		if _, there := s.Store.View.Member(m.Name); !there {
			r.Missing = append(r.Missing, Absent{m.Name, m.APIURL, m.Site, s.Retired(m.Name)})
		}
	}
	if s.Phase == fsm.Leading || s.Phase == fsm.Relaying {
		r.Successors, r.Excluded = s.Successors()
		r.OnRequest = s.SuccessorsOnRequest()
	}
	switch {
	case !answers:
	case pg.InRecovery:
		r.Position, r.Replayed, r.Streaming, r.ReplayPaused = max(pg.Received, pg.Replayed), pg.Replayed, pg.Streaming, pg.ReplayPaused
	default:
		r.Primary, r.Position, r.RemoteApply, r.Needed = true, pg.Position, pg.RemoteApply, needed(pg)
		r.LocalCommit, r.LocalSlots = pg.LocalCommit, s.LocalSlots()
		for _, standby := range synchronous(pg) {
			r.Synchronous = append(r.Synchronous, standby.Name)
		}
	}
	for _, slot := range pg.Slots {
		if answers && !slot.Lost && slot.RestartLSN != 0 {
			r.AddSlot(slot.Name, slot.Active, max(int64(r.Position)-int64(slot.RestartLSN), 0))
		}
	}
	return r
}

// AddSlot records one of the member's slots and the bytes of WAL that it retains, if an assessment needs them.
func (r *Report) AddSlot(name string, active bool, retains int64) {
	if r.Primary && !active {
		r.Unread = append(r.Unread, UnreadSlot{name, retains})
	}
	if retains > veryMuchRetained {
		r.Retaining = append(r.Retaining, UnreadSlot{name, retains})
	}
}

// activity says what the member is doing. It leaves out who leads, which an assessment says itself.
func (r Report) activity() string { return cmp.Or(r.Activity, r.Doing) }

func synchronous(pg events.PostgresState) []events.StandbyState {
	return slices.DeleteFunc(slices.Clone(pg.Standbys), func(s events.StandbyState) bool {
		return s.SyncState != "sync" && s.SyncState != "quorum"
	})
}

// Awaits reports whether a commit at that position would still wait for standbys that are connected.
func Awaits(pg events.PostgresState, at events.LSN) bool {
	standbys, confirmed := synchronous(pg), 0
	for _, s := range standbys {
		if s.Flushed >= at && (!pg.RemoteApply || s.Replayed >= at) {
			confirmed++
		}
	}
	return confirmed < needed(pg) && needed(pg) <= len(standbys)
}

// ShouldReplay reports whether a standby has more WAL than is in flight, and no known reason not to replay it.
func ShouldReplay(pg events.PostgresState) bool {
	return pg.InRecovery && pg.Received > pg.Replayed+inFlight && !pg.ReplayPaused && !pg.ReplayDelayed && pg.ReplayBlockedBy == ""
}

// needed returns how many standbys a commit waits for. For a user's own setting, only "at least one" is known.
func needed(pg events.PostgresState) int {
	switch names := events.ReadSyncNames(pg.SyncNames); {
	case pg.SyncNames == "" || pg.LocalCommit:
		return 0
	case !pg.SyncHeld:
		return 1
	case names.Any > 0:
		return names.Any
	default:
		return max(len(names.Names), 1)
	}
}

// ReadReport decodes a member's answer to GET /report. Patroni takes that for a health check.
func ReadReport(m events.Member, answer []byte) (Report, error) {
	var r Report
	if err := json.Unmarshal(answer, &r); err != nil {
		return Report{}, errors.New("its answer is not that of an agent")
	}
	switch r.Member {
	case m.Name:
		return r, nil
	case "":
		return readHealthCheck(m, answer)
	default:
		return Report{}, fmt.Errorf("%s answers at its address", r.Member)
	}
}

func readHealthCheck(m events.Member, answer []byte) (Report, error) {
	var doc struct {
		State       string
		Replication string `json:"replication_state"`
		XLog        *struct {
			Location *uint64
			Received uint64 `json:"received_location"`
			Replayed uint64 `json:"replayed_location"`
			Paused   bool
		}
	}
	if err := json.Unmarshal(answer, &doc); err != nil || doc.State == "" {
		return Report{}, errors.New("its answer is not that of an agent")
	}
	r := Report{Member: m.Name, Partial: true, Key: m, Doing: fmt.Sprintf("%s is %s.", m.Name, doc.State), Answers: doc.XLog != nil}
	if x := doc.XLog; x != nil && x.Location != nil {
		r.Primary, r.Position = true, events.LSN(*x.Location)
	} else if x != nil {
		r.Position, r.Replayed, r.ReplayPaused = events.LSN(max(x.Received, x.Replayed)), events.LSN(x.Replayed), x.Paused
		r.Streaming = doc.Replication == "streaming"
	}
	return r, nil
}

// settled reports whether the member is stable in its role, and its PostgreSQL answers.
func (r Report) settled() bool { return r.Answers && r.inRole() }

// inRole reports whether the agent is not changing anything, so that PostgreSQL should answer.
func (r Report) inRole() bool {
	return r.Partial || r.Phase == fsm.Leading || r.Phase == fsm.Following || r.Phase == fsm.Relaying
}

// WouldNotStart reports whether the readiness check has found that PostgreSQL would not start again.
func (r Report) WouldNotStart() bool {
	_, found := r.finding(WouldNotStart)
	return found
}

// finding is the first of its readiness check with that code.
func (r Report) finding(code Code) (Finding, bool) {
	if r.Readiness != nil {
		if i := slices.IndexFunc(r.Readiness.Findings, func(f Finding) bool { return f.Code == code }); i >= 0 {
			return r.Readiness.Findings[i], true
		}
	}
	return Finding{}, false
}
