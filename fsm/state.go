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
	// Yields is why other members should not wait for this one's server, although it may have more WAL: it is not about to
	// come back. It is empty if the server may come back.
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
	// Unheard got the leader lock as standbys since a primary was last seen. Each may have begun a timeline.
	Unheard []events.NodeName `json:"unheard,omitempty"`
	// Stall is what keeps the running server from working.
	Stall  events.StallChanged `json:"stall,omitzero"`
	Detour Detour              `json:"detour,omitzero"`
	// SiteUpstream is the member of its own site from which this standby has chosen to stream.
	SiteUpstream events.NodeName `json:"site_upstream,omitempty"`
	SiteStall    SiteStall       `json:"site_stall,omitzero"`
	// Schedule is a restart to come; nil: none.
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
	// Configuration is PostgreSQL's.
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

// Request is an operator's request that waits for its end.
type Request struct {
	ID      string          `json:"id"`
	Kind    string          `json:"kind"` // switchover, failover, restart, start
	From    events.NodeName `json:"from,omitempty"`
	To      events.NodeName `json:"to,omitempty"`
	Timeout time.Duration   `json:"timeout,omitempty"` // of a restart or start
	At      events.Instant  `json:"at,omitempty"`      // when it came, of a restart or start
	// Primary is set for the start of a server that was a primary.
	Primary bool `json:"primary,omitempty"`
	// Written is the action that writes the request to the failover key.
	Written events.ActionID `json:"written"`
}

// StoreState is the store as last seen.
type StoreState struct {
	Known bool               `json:"known"`
	View  events.ClusterView `json:"view"`
	At    events.Instant     `json:"at"` // when the view was taken in
	// Read is when the last linearizable read that has been answered was sent.
	Read events.Instant `json:"read,omitempty"`
	// Floor is the revision of this member's own last write to the leader key. Older views are stale.
	Floor   events.Revision `json:"floor,omitempty"`
	FloorAt events.Instant  `json:"floor_at,omitempty"`
	// Given is the version of the leader key that this member last tried to release or hand over, or that a previous run
	// may have (S33).
	Given events.Revision `json:"given,omitempty"`
	// LeaderSince is when the leader key was first seen as it is.
	LeaderSince events.Instant `json:"leader_since,omitempty"`
	// HeardAt is when the leader's position in the store was last seen to grow.
	HeardAt events.Instant `json:"heard_at,omitempty"`
	// Final is the last leader's final LSN. The store loses it when this member takes the lock, and it is kept until the lock changes.
	Final *events.FinalPosition `json:"final,omitempty"`
	// Handed is where the WAL of the leader ends that has handed the lock to this member, until this one may have written any.
	Handed events.LSN `json:"handed,omitempty"`
	// Ousted is the last published key of a leader whose keys vanished too early for an expiry. Its lease was ended by
	// someone else, and its primary may still be running.
	Ousted *events.Member `json:"ousted,omitempty"`
	// AskedAt is when the current version of the failover key was first seen.
	AskedAt events.Instant `json:"asked_at,omitempty"`
	// Answered is the version of the failover key that has been dealt with.
	Answered events.Revision `json:"answered,omitempty"`
	// Refusal is the last request that this member has refused as the leader.
	Refusal Refusal `json:"refusal,omitzero"`
	// ResumedAt is when maintenance mode was seen to be over.
	ResumedAt events.Instant `json:"resumed_at,omitempty"`
	// TendedAt is when the last write of a shared key ended that no view had shown yet. Tended is the revision of the last
	// successful one. The next write waits for a newer view.
	TendedAt events.Instant  `json:"tended_at,omitempty"`
	Tended   events.Revision `json:"tended,omitempty"`
	// RetryAt holds back the next read after one that failed.
	RetryAt events.Instant `json:"retry_at,omitempty"`
	// DownSince is when the store stopped answering; 0: it answers.
	DownSince events.Instant `json:"down_since,omitempty"`
	Why       string         `json:"why,omitempty"`
	// ReplacedAt is since when only a different store, or a backup of this one, has answered. It is 0 while the original
	// does.
	ReplacedAt events.Instant `json:"replaced_at,omitempty"`
	// AheadSince is since when this member has known more than the store, and has not written it back.
	AheadSince events.Instant `json:"ahead_since,omitempty"`
	// Published is when the leader last wrote its position into a store of which this member knew more.
	Published events.Instant `json:"published,omitempty"`
}

// Holder says since which revision this member holds the leader key. Revision is 0 if it doesn't.
type Holder struct {
	Revision events.Revision `json:"revision,omitempty"`
	Since    events.Instant  `json:"since,omitempty"`
	// Outage is how long clients could not write during the change to this leader.
	Outage time.Duration `json:"outage,omitempty"`
	// Lost tells why the leadership ended last.
	Lost events.LossCause `json:"lost,omitempty"`
}

// Postgres is the local server as last observed.
type Postgres struct {
	Known bool                 `json:"known"`
	At    events.Instant       `json:"at"`
	State events.PostgresState `json:"state"`
	// Down is the last exit of a whole server, until one is seen to run again.
	Down *events.PostgresDown `json:"down,omitempty"`
	// Promoted is set if this agent promoted the running server, or started it as a primary. Any other primary is a rogue.
	Promoted bool `json:"promoted,omitempty"`
	// Wrote is set if the server may have WAL that no other member has. Since its history was last compared it was a
	// primary, or streamed from a rogue one. An upstream that lacks this WAL would overwrite it, and a later comparison
	// would find nothing (S23).
	Wrote bool `json:"wrote,omitempty"`
	// Judged is the LeaderSince of the last leader whose history was found to contain the local one.
	Judged events.Instant `json:"judged,omitempty"`
	// Compared is like Judged, but is set only by a comparison. A stream from the leader is not enough.
	Compared events.Instant `json:"compared,omitempty"`
	// After is when the last operation ended. Observations that began before are stale.
	After events.Instant `json:"after,omitempty"`
	// Look is when to poll the server again, ahead of the next loop_wait.
	Look events.Instant `json:"look,omitempty"`
	// SlotsAgain and CheckpointAgain delay the next attempt, so that the result of the last one is observed first.
	SlotsAgain      events.Instant `json:"slots_again,omitempty"`
	CheckpointAgain events.Instant `json:"checkpoint_again,omitempty"`
	// Served is the process id of the server that last answered as a primary.
	Served int `json:"served,omitempty"`
	// Led is the timeline on which it did.
	Led events.Timeline `json:"led,omitempty"`
	// Lingers is since when a primary that was stopped from outside has kept running after its shutdown checkpoint, or 0.
	Lingers events.Instant `json:"lingers,omitempty"`
	// Silent is since when the server has been seen to hang, or 0.
	Silent events.Instant `json:"silent,omitempty"`
	// StreamedAt is when a stream that Lasts was last seen.
	StreamedAt events.Instant `json:"streamed_at,omitempty"`
	// StreamSince is since when every observation has shown a stream, or 0. Lasts is set once that has gone on for a
	// while, or has brought WAL. A walreceiver whose request is refused also streams for a moment, every few seconds.
	StreamSince events.Instant `json:"stream_since,omitempty"`
	Lasts       bool           `json:"lasts,omitempty"`
	// StreamEnd is until when this server streamed from its leader, as far as is known; 0: it has not
	// since it was started.
	StreamEnd events.Instant `json:"stream_end,omitempty"`
	// UpAt is when the server that runs was first seen.
	UpAt events.Instant `json:"up_at,omitempty"`
	// Absent is when another leader's PostgreSQL was last seen not to run.
	Absent events.Instant `json:"absent,omitempty"`
	// Advanced is when a stop last reported progress.
	Advanced events.Instant `json:"advanced,omitempty"`
	// ReplayedAt is when the replay of WAL was last seen to go on.
	ReplayedAt events.Instant `json:"replayed_at,omitempty"`
	// HeldAt is when replay was last seen to be held up while there was no stream.
	HeldAt events.Instant `json:"held_at,omitempty"`
}

// BootstrapWork is how far the creation of a cluster is.
type BootstrapWork struct {
	Stage BootStage `json:"stage,omitempty"`
	// Claim is the version of the initialize key as claimed.
	Claim events.Revision `json:"claim,omitempty"`
	// Shared is set once the dynamic configuration is in the store, or has been left for later after too many Tries.
	Shared bool `json:"shared,omitempty"`
	Tries  int  `json:"tries,omitempty"`
	// ReadFirst is when a write failed. The store is read before the next attempt.
	ReadFirst events.Instant `json:"read_first,omitempty"`
	Why       string         `json:"why,omitempty"` // of a failure
}

// DemoteWork is the progress of a demotion.
type DemoteWork struct {
	Stage   DemoteStage    `json:"stage,omitempty"`
	StageAt events.Instant `json:"stage_at,omitempty"`
	Why     string         `json:"why,omitempty"`
	Mode    string         `json:"mode,omitempty"`
	HandOff bool           `json:"hand_off,omitempty"` // try to hand the leader key to a candidate
	// Offer is like HandOff, for a stop that had another cause. It applies if the lease outlives the stop.
	Offer bool `json:"offer,omitempty"`
	// Keep is set if the leader key is not released: this member becomes the standby leader, or waits to learn whether it
	// was replaced.
	Keep bool `json:"keep,omitempty"`
	// CutOff is set if another member may be the primary by now. Callbacks then release the virtual IP before the shutdown
	// is complete.
	CutOff bool `json:"cut_off,omitempty"`
	// Relayed is the last known position of a standby leader. Its successor needs that much, and gets the rest from the
	// remote.
	Relayed events.LSN `json:"relayed,omitempty"`
	// Planned is set if an operator stops a working primary, so that nothing may be lost (S34). Written is its last known
	// position before the stop. Open is set if the real end of the WAL could not be found, so that End is only Written.
	Planned bool       `json:"planned,omitempty"`
	Written events.LSN `json:"written,omitempty"`
	Open    bool       `json:"open,omitempty"`
	// Killed is set if the server's remaining processes have been killed, and hang in the kernel (S1).
	Killed bool `json:"killed,omitempty"`
	// Shut is set once the server has written its shutdown checkpoint. Its last processes may still run.
	Shut  bool            `json:"shut,omitempty"`
	To    events.NodeName `json:"to,omitempty"`    // the candidate asked for, or chosen
	Asked events.NodeName `json:"asked,omitempty"` // by an operator
	// Site is the one that an operator asked for, in place of a candidate.
	Site events.Site `json:"site,omitempty"`
	// Anyone is set if the operator's candidate need not be a synchronous standby.
	Anyone bool       `json:"anyone,omitempty"`
	End    events.LSN `json:"end,omitempty"`
	// Checkpoint is the position after which the WAL up to End has no client's data, or 0 if that isn't known.
	Checkpoint events.LSN        `json:"checkpoint,omitempty"`
	Until      events.Instant    `json:"until,omitempty"`  // of waiting for the candidate
	Failed     []events.NodeName `json:"failed,omitempty"` // candidates that did not answer
	// Standbys are those that were connected before the stop. They are the ones to ask.
	Standbys []events.StandbyState `json:"standbys,omitempty"`
	// Leave is set if the agent exits, and leaves PostgreSQL and the lease as they are.
	Leave bool `json:"leave,omitempty"`
	// Expire is set if the leader key is left to expire, because a Patroni would take a free one at once.
	Expire   bool           `json:"expire,omitempty"`
	Kills    int            `json:"kills,omitempty"`    // stops that failed
	RetryAt  events.Instant `json:"retry_at,omitempty"` // of the next stop after one that failed
	Exit     int            `json:"exit,omitempty"`     // exit code of the agent, when it is ending
	ExitText string         `json:"exit_text,omitempty"`
}

// RestartWork is an operator's restart.
type RestartWork struct {
	Stage   RestartStage `json:"stage,omitempty"`
	ID      string       `json:"id,omitempty"`
	Primary bool         `json:"primary,omitempty"`
	// Started is when PostgreSQL was started again; 0: not yet.
	Started events.Instant `json:"started,omitempty"`
	// Timeout of the start; 0: primary_start_timeout.
	Timeout time.Duration `json:"timeout,omitempty"`
}

// MemberGone is when a member's key was first seen missing.
type MemberGone struct {
	Name events.NodeName `json:"name"`
	At   events.Instant  `json:"at"`
}

// InFlight reports whether an action of that kind has no outcome yet.
func (s *State) InFlight(a Action) bool {
	return slices.ContainsFunc(s.Flight, func(f Flight) bool { return f.Kind == a.Kind() })
}

// operationRuns reports whether a PostgreSQL operation is under way.
func (s *State) operationRuns() bool { return s.Op != nil }

// observationOutdated reports whether an operation is under way, or the server has not been
// observed since the last one ended: what is known of it is from before.
func (s *State) observationOutdated() bool {
	return s.operationRuns() || s.Postgres.At < s.Postgres.After
}

func (s *State) doing(a Action) bool { return s.Op != nil && s.Op.Kind == a.Kind() }

func (s *State) view() events.ClusterView { return s.Store.View }

func (s *State) leader() events.Leader { return s.Store.View.Leader }

// leaderMember returns the leader's member key, which is empty if there is none.
func (s *State) leaderMember() events.Member {
	m, _ := s.view().Member(s.leader().Name)
	return m
}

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
