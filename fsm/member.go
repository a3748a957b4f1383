package fsm

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"strings"

	"github.com/pgregent/regent/events"
)

// PatroniVersion is the version that members publish, because Patroni members adapt their behaviour to it. The field
// "regent" next to it has Regent's own version.
const PatroniVersion = "4.1.4"

// Member returns the content of this member's key.
func (s *State) Member() events.Member {
	p := s.pg()
	m := events.Member{
		Name: s.Self, Site: s.Settings.Site, ConnURL: s.connURL(), ProxyURL: s.Settings.ProxyURL, APIURL: s.Settings.APIURL,
		State: s.PostgresState(), Role: s.Role(), Version: PatroniVersion, Regent: s.Version,
		HandOff: s.Lease.ID, PendingRestart: p.PendingRestart, PendingReason: p.PendingReason, Pause: s.HeedsPause(),
		Tags:     s.tagsInEffect(s.syncTags()),
		Unfenced: s.Unfenced(), Barred: cmp.Or(p.Hidden, p.Watchdog, s.whyServerCannotWork()), Orphan: s.Race.Orphan, Unfit: s.Unfit.published(),
		ScheduledRestart: s.ScheduledRestart(),
	}
	if p.Hidden != "" {
		m.Tags = ineligibleTags(m.Tags) // so that no member of any release waits for it in a race
	}
	if g := p.Data.GivenUp; g != nil {
		m.GivenUp = g.String()
		if g.Commits.Known {
			m.Lost = g.Loss()
		}
	}
	m.Takeover, m.LeaderCheck, m.Archive = s.supportsTakeover(), s.takeover().LeaderCheck(), p.Archive
	m.DataID, m.Impostors, m.TakeoverInFailsafe = p.Data.ID, s.impostors(), s.Settings.TakeoverInFailsafe
	m.StuckSlots, m.Slots, m.Outage = s.StuckSlots(), s.SlotReports(), s.Holder.Outage
	m.RestartDue, m.LocalCommit, m.Rewinds = s.RestartDue(), p.LocalCommit && s.Settings.Sync, s.doing(Rewind{}) || s.awaitsCheckpoint()
	m.PlannedStop, m.ArchiveBypass, m.AwaitsArchive = s.announcement(), s.bypassAnswer(), s.ArchiveWait() != ""
	m.Misconfigured, m.ExactUnder = s.Configuration.Willing && p.Hidden == "", s.exactPositionMark()
	if s.Move.Reached {
		m.Move = s.Move.Epoch
	}
	if p.Running && p.Ready {
		m.XLogLocation, m.Timeline = s.position(), p.Timeline
		if p.InRecovery {
			m.ReceiveLSN, m.ReplayLSN = p.Received, p.Replayed
			delayed := p.ReplayDelayed || p.ApplyDelay > 0 && s.replayHeld() != ""
			m.ApplyDelay, m.AwaitsDelay = p.ApplyDelay, delayed && !p.Streaming
		}
	}
	m.Stranded, m.Relay, m.StandbyCluster = s.relayTrouble(), s.relayProgress(), s.Memory.Kind == kindStandby
	if s.neededWALGone() {
		m.Stranded = walGone
	}
	if s.storeHasOtherCluster() && !s.holdsLock() {
		m.Barred, m.Stranded = s.displacement(), s.displacement()
	}
	if m.Stranded == "" || !p.Streaming {
		m.ReplicationState = s.ReplicationState()
	}
	m.CheckpointPending = s.primaryUp() && p.CheckpointTimeline < p.Timeline
	return m
}

// connURL returns the server's current address. A changed port counts only after the restart. An address with a port
// other than the server's leads through a proxy or the like, and is left as it is.
func (s *State) connURL() string {
	url, runs, set := s.Settings.ConnURL, s.pg().Port, s.Settings.Port
	if runs == 0 || set == 0 {
		return url
	}
	return strings.Replace(url, fmt.Sprintf(":%d/", set), fmt.Sprintf(":%d/", runs), 1)
}

const stateCopying = "creating replica"

// PostgresState is the state word that Patroni's interfaces use.
func (s *State) PostgresState() string {
	p := s.pg()
	reinitializes := s.Phase == Rejoining && s.Rejoin.Reinit
	remoteReinit := s.Phase == Relaying && s.Relay.Reinit
	works := p.Ready || p.Blocked && s.Phase == Leading
	switch {
	case s.Phase == Bootstrapping && !p.Running:
		return "initializing new cluster"
	case s.Phase == Cloning || reinitializes || remoteReinit:
		return stateCopying
	case s.Phase == Restarting && !p.Ready:
		return "restarting"
	case s.doing(Stop{}):
		return "stopping"
	case p.Running && works && s.awaitsArchive() == "":
		return "running"
	case p.Running || s.doing(StartStandby{}) || s.doing(StartPrimary{}):
		return "starting"
	case s.Postgres.Down != nil && !s.Postgres.Down.Ours && !s.Settings.Pause: // in maintenance mode the operator stops it
		return "crashed"
	default:
		return "stopped"
	}
}

// Role is the role word that Patroni's interfaces use.
func (s *State) Role() string {
	p := s.pg()
	handsOff := s.Phase == Stopping && s.Demote.HandOff
	switch {
	case s.Postgres.Known && p.Data.Content == events.DataEmpty:
		return "uninitialized"
	case s.Phase == Demoting || handsOff || s.awaitsArchive() != "":
		return "demoted"
	case p.Running && p.Ready && !p.InRecovery:
		return "primary"
	case s.isStandbyLeader():
		return events.RoleStandbyLeader
	case s.keepsPrimary():
		return "primary"
	default:
		return "replica"
	}
}

// keepsPrimary reports whether the phase is one in which the leader's server is a primary, or is being started as one again.
func (s *State) keepsPrimary() bool {
	restarts := s.Phase == Restarting && s.Restart.Primary
	return s.Phase == Leading || s.Phase == Reviving || restarts
}

// absorbOutage keeps the length of the outage for the member key, so that all members report the same figure.
func (s *State) absorbOutage(ev events.OutageMeasured) {
	if s.holdsLock() && ev.From != s.Self {
		s.Holder.noteOutage(ev.Length())
	}
}

// ReinitSource returns the server that this member would copy for the request. It is nil if the member would refuse, or
// would have to wait for a source.
func (s *State) ReinitSource(ev events.ReinitRequested) *events.Upstream {
	if s.RefuseReinit(ev.Force) != "" {
		return nil
	}
	if s.Phase == Relaying {
		return s.remote()
	}
	asked := *s
	asked.Rejoin.askReinit(ev.FromLeader, "")
	return asked.cloneSource()
}

// keepMember publishes the member key when it has changed. Changed positions alone are published once per loop_wait.
func (e *effects) keepMember() {
	switch {
	case e.Lease.ID == "" || e.Phase == Init:
		return
	case e.InFlight(PublishMember{}) || e.Now < e.Publish.Again:
		return
	case e.lockAwaitsRenewal() && !e.lockLeaseIsOwn(): // another host may have the same name
		return
	}
	m := e.Member()
	last := e.Publish.Member
	compare := m
	if e.Publish.Position {
		// Ignore the positions until the next loop_wait.
		compare.XLogLocation, compare.ReceiveLSN, compare.ReplayLSN = last.XLogLocation, last.ReceiveLSN, last.ReplayLSN
		if !m.Archive.News(last.Archive) {
			compare.Archive, compare.Archive.On = last.Archive, m.Archive.On
		}
	}
	if e.Publish.Lease == e.Lease.ID && sameMember(compare, last) {
		return
	}
	e.Publish.wroteMember(m, e.Lease.ID)
	e.order(PublishMember{Member: m})
}

func sameMember(a, b events.Member) bool {
	if reflect.DeepEqual(a, b) {
		return true
	}
	x, errX := json.Marshal(a)
	y, errY := json.Marshal(b)
	return errX == nil && errY == nil && bytes.Equal(x, y)
}
