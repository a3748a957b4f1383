package fsm

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/slots"
)

// StateSchema is the version of State's JSON form in journal snapshots (S20).
const StateSchema = 1

// State is everything that the state machine knows. It is a value, and Step returns a changed copy. Whatever its slices
// and pointers refer to is replaced, never changed in place, so any goroutine may read a copy at any time.
type State struct {
	Schema   int             `json:"schema"`
	Seq      uint64          `json:"seq"` // of the last entry absorbed
	Now      events.Instant  `json:"now"`
	Wall     int64           `json:"wall"`
	Boot     string          `json:"boot,omitempty"`
	Self     events.NodeName `json:"self"`
	Scope    string          `json:"scope"`
	Path     string          `json:"path,omitempty"` // of the cluster's keys in the DCS
	Version  string          `json:"version"`
	Settings events.Settings `json:"settings"`
	Run      string          `json:"run,omitempty"`     // of the agent (see events.AgentStarted)
	Arrived  string          `json:"arrived,omitempty"` // the DCS migration that led to this store
	Phase    Phase           `json:"phase"`
	Since    events.Instant  `json:"since"` // when the phase was entered
	Chain    int             `json:"chain"` // Reconsiders in a row (S22)
	Defects  int             `json:"defects,omitempty"`
	NextTick events.Instant  `json:"next_tick"`
	Timer    SetTimer        `json:"timer"` // the timer that the agent has set
	Flight   []Flight        `json:"flight,omitempty"`
	Op       *Flight         `json:"op,omitempty"` // the PostgreSQL operation under way
	Shutdown string          `json:"shutdown,omitempty"`
	// ShutdownAt is when the agent was asked to end.
	ShutdownAt events.Instant `json:"shutdown_at,omitempty"`
	Requests   []Request      `json:"requests,omitempty"`
	Journal    string         `json:"journal,omitempty"` // why the journal is degraded
	// StandbyData is set if PostgreSQL's files were those of a standby cluster when the agent started.
	StandbyData bool `json:"standby_data,omitempty"`
	// Yields tells the other members why a leader race should not wait for this one, although it may have more WAL: its PostgreSQL
	// will not be back soon. It is empty while PostgreSQL may come back.
	Yields string `json:"yields,omitempty"`
	// ReinitRefused is why the last requested reinitialization was given up. It ends with the next request, or with the agent.
	ReinitRefused string `json:"reinit_refused,omitempty"`

	Store    StoreState    `json:"store"`
	Lease    Lease         `json:"lease"`
	Holder   Holder        `json:"holder"`
	Check    LockCheck     `json:"lock_check,omitzero"`
	Postgres Postgres      `json:"postgres"`
	Keeper   Keeper        `json:"keeper"`
	Pause    Pause         `json:"pause"`
	Move     MoveWork      `json:"move"`
	Boots    BootstrapWork `json:"bootstrap"`
	Race     RaceWork      `json:"race"`
	Demote   DemoteWork    `json:"demote"`
	Rejoin   RejoinWork    `json:"rejoin"`
	Revive   ReviveWork    `json:"revive"`
	Restart  RestartWork   `json:"restart"`
	Relay    RelayWork     `json:"relay,omitzero"`
	Prepare  PrepareWork   `json:"prepare,omitzero"`
	Bypass   BypassWork    `json:"archive_bypass,omitzero"`
	// Unheard are the standbys that have taken the leader lock since this member last saw a primary. Each may have been promoted and
	// have archived a new timeline, without living to publish that. The next promotion must not reuse such a timeline's number.
	Unheard []events.NodeName `json:"unheard,omitempty"`
	// Stall says why the running server cannot work, for example because its volume hangs.
	Stall  events.StallChanged `json:"stall,omitzero"`
	Detour Detour              `json:"detour,omitzero"`
	// SiteUpstream is the member of its own site from which this standby has chosen to stream.
	SiteUpstream events.NodeName `json:"site_upstream,omitempty"`
	SiteStall    SiteStall       `json:"site_stall,omitzero"`
	// Schedule is the restart that an operator has scheduled, or nil.
	Schedule  *events.RestartSchedule `json:"schedule,omitempty"`
	Unfit     Unfit                   `json:"unfit"`
	Promotion PromotionWork           `json:"promotion,omitzero"`
	Failsafe  FailsafeWork            `json:"failsafe"`
	Sync      SyncWork                `json:"sync"`
	Vote      Vote                    `json:"vote,omitzero"`
	Takeover  TakeoverWork            `json:"takeover,omitzero"`
	Publish   Published               `json:"publish"`
	Memory    Memory                  `json:"memory"`
	Calls     CallWork                `json:"calls,omitzero"`
	// Configuration tracks whether PostgreSQL has the latest configuration.
	Configuration ConfigureWork `json:"configuration,omitzero"`
	Slots         []slots.Seen  `json:"slots,omitempty"`
	Stuck         []slots.Stuck `json:"stuck_slots,omitempty"`
	Permanent     PermanentWork `json:"permanent_slots,omitzero"`
	Gone          []MemberGone  `json:"gone,omitempty"` // members whose key vanished, while bootstrapping matters (S17)

	// Last is the decision in effect, for `regent why` and the REST API.
	Last Decision `json:"last"`
}

// Flight is an action without outcome yet.
type Flight struct {
	ID    events.ActionID `json:"id"`
	Kind  string          `json:"kind"`
	Since events.Instant  `json:"since"`
}

// InFlight reports whether an action of that kind has no outcome yet.
func (s *State) InFlight(a Action) bool {
	return slices.ContainsFunc(s.Flight, func(f Flight) bool { return f.Kind == a.Kind() })
}

// operationRuns reports whether a PostgreSQL operation is under way.
func (s *State) operationRuns() bool { return s.Op != nil }

// observationOutdated reports whether the last observation may no longer be true: an operation is under way, or has ended since.
func (s *State) observationOutdated() bool {
	return s.operationRuns() || s.Postgres.At < s.Postgres.After
}

func (s *State) doing(a Action) bool { return s.Op != nil && s.Op.Kind == a.Kind() }

func (s *State) view() events.ClusterView { return s.Store.View }

func (s *State) leader() events.Leader { return s.Store.View.Leader }

// leaderName is for messages.
func (s *State) leaderName() string { return string(s.leader().Name) }

// lockNamesSelf reports whether the last view shows this member's name in the leader key. That alone does not make it the leader.
func (s *State) lockNamesSelf() bool { return s.leader().Name == s.Self }

// memberKey returns a member's key, which is empty if there is none.
func (s *State) memberKey(name events.NodeName) events.Member {
	m, _ := s.view().Member(name)
	return m
}

func (s *State) leaderMember() events.Member { return s.memberKey(s.leader().Name) }

// someMember reports whether the key of any member matches, this member's included.
func (s *State) someMember(matches func(events.Member) bool) bool {
	return slices.ContainsFunc(s.view().Members, matches)
}

// storeDown reports whether the store has stopped answering.
func (s *State) storeDown() bool { return s.Store.DownSince != 0 }

// storeWasRead reports whether this run has had the answer to a linearizable read. Any view before that may be empty or stale.
func (s *State) storeWasRead() bool { return s.Store.Read != 0 }

// viewPredatesOwnWrite reports whether the last view is older than this member's last write to the leader key.
func (s *State) viewPredatesOwnWrite() bool { return s.Store.View.Revision < s.Store.Floor }

func (s *State) otherLeads() bool {
	l := s.leader()
	return s.Store.Known && l.Locked() && l.Name != s.Self
}

// lockFree reports whether the leader key is known to be free.
func (s *State) lockFree() bool { return s.Store.Known && !s.leader().Locked() }

func (s *State) pg() events.PostgresState { return s.Postgres.State }

// postgresAnswers reports whether the local server runs and answers the agent.
func (s *State) postgresAnswers() bool { return s.Postgres.State.Running && s.Postgres.State.Ready }

// primaryUp reports whether the local server accepts writes.
func (s *State) primaryUp() bool { return s.postgresAnswers() && !s.Postgres.State.InRecovery }

// standbyUp reports whether the local server runs in recovery and answers.
func (s *State) standbyUp() bool { return s.postgresAnswers() && s.Postgres.State.InRecovery }

// position is how far the local WAL goes, for ranking.
func (s *State) position() events.LSN {
	if p := s.pg(); p.InRecovery {
		return max(p.Received, p.Replayed)
	}
	return s.pg().Position
}

func (s *State) phaseAge() time.Duration { return s.Now.Sub(s.Since) }

func dataDirEmpty(s *State) bool { return s.pg().Data.Content == events.DataEmpty }
