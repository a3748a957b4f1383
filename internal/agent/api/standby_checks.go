package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/base/routines"
)

// This file has the checks before a cluster is promoted or demoted (S58).

const (
	// catchUpWithin is how long a promotion waits for WAL or an answer: a walreceiver tries every five seconds.
	catchUpWithin = 12 * time.Second
	// examineWithin keeps a frozen server from outlasting the command's timeout.
	examineWithin = 20 * time.Second
)

func (s *Server) examineRemote(ctx context.Context, remote events.Upstream) ([]events.RemoteServer, error) {
	if remote.Host == "" {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, examineWithin)
	defer cancel()
	return s.opt.ExamineRemote(ctx, remote)
}

// checkFutureRemote returns why this cluster could not follow the remote after a demotion. A remote that can't be reached is
// no objection, because its address may exist only once it has a primary.
func (s *Server) checkFutureRemote(ctx context.Context, remote events.Upstream) (objection string, unreachable error) {
	servers, unreachable := s.examineRemote(ctx, remote)
	own := s.agent.Snapshot().Store.View.Initialize.SystemID
	var lasting, passing string
	admitted := false
	for _, one := range servers {
		refused := fmt.Sprintf("%s can't log in to %s for replication (%s)", s.opt.Name, one.At.Addr(), one.Refuses)
		switch {
		case one.Indirect:
		case one.System == "" && one.Busy:
			passing = refused
		case one.System == "":
			lasting = refused
		case one.System != own && own != "":
			lasting = one.At.Addr() + " runs another database system, which this cluster can't follow"
		case one.Primary: // the others don't matter, and both clusters accept writes until this one is demoted
			return "", nil
		default:
			admitted = true
		}
	}
	if admitted {
		return lasting, nil
	}
	return cmp.Or(lasting, passing), unreachable
}

// promotionCheck finds what speaks against the promotion of this standby leader.
type promotionCheck struct {
	server       *Server
	view         events.ClusterView
	ignoreRemote bool
	// cleared is set once the remote's servers have given no objection. Then end is the WAL that they have.
	cleared     bool
	end         succession.RemoteEnd
	servers     []events.RemoteServer
	unreachable error
}

// await repeats the check while its objection may pass by itself.
func (p *promotionCheck) await(ctx context.Context) string {
	objection := p.objection(ctx)
	patience, cancel := context.WithTimeout(ctx, catchUpWithin)
	defer cancel()
	lasts := func(one events.RemoteServer) bool {
		return !p.cleared && (one.Primary || one.Refuses != "" && !one.Busy)
	}
	for objection != "" && !slices.ContainsFunc(p.servers, lasts) && routines.Pause(patience, 100*time.Millisecond) {
		objection = p.objection(ctx)
	}
	return objection
}

// holdsFor reports whether the check was about the leader, the remote and the members of a later view.
func (p *promotionCheck) holdsFor(now events.ClusterView) bool {
	joined := func(m events.Member) bool { _, known := p.view.Member(m.Name); return !known }
	return now.Leader.Name == p.view.Leader.Name && now.Config.Version == p.view.Config.Version && !slices.ContainsFunc(now.Members, joined)
}

const orIgnore = ": repeat the command later, or risk the loss of commits with `regent promote-cluster --ignore-remote`"

func (p *promotionCheck) objection(ctx context.Context) string {
	if !p.ignoreRemote && !p.cleared {
		st := p.server.agent.Snapshot()
		if st.Settings.Standby == nil || st.Settings.ConfigVersion < p.view.Config.Version {
			return "the standby leader has not applied the section standby_cluster, so it can't check the remote" + orIgnore
		}
		p.servers, p.unreachable = p.server.examineRemote(ctx, st.Settings.Standby.Remote)
	}
	members := p.askMembers(ctx)
	own := p.server.look(ctx) // last, because the members that stream from it would seem to be ahead otherwise
	leader := own.state.Postgres.State
	switch {
	case !own.live && !p.ignoreRemote:
		return "the standby leader's PostgreSQL does not answer, so its WAL can't be compared" + orIgnore
	case !own.live:
		return ""
	case !p.ignoreRemote && !p.cleared:
		var objection string
		if p.end, objection = own.state.CheckRemote(p.servers); objection != "" {
			return objection
		}
		p.cleared = true
	}
	return cmp.Or(p.end.Missing(leader), p.memberObjection(members, leader))
}

// memberWAL is what another member of this cluster has.
type memberWAL struct {
	key      events.Member
	timeline events.Timeline
	position events.LSN
	// running is set if its PostgreSQL has just answered. atLeast is set if it may have more WAL than position.
	running, streams, atLeast bool
}

// askMembers returns the other members that have data, the furthest first. For one that doesn't answer, its key counts.
func (p *promotionCheck) askMembers(ctx context.Context) []memberWAL {
	ctx, cancel := context.WithTimeout(ctx, probeWithin)
	defer cancel()
	others := slices.DeleteFunc(slices.Clone(p.view.Members), func(m events.Member) bool {
		return m.Name == p.server.opt.Name || m.Role == "uninitialized" || m.State == "creating replica"
	})
	all := make([]memberWAL, len(others))
	var asked sync.WaitGroup
	for i, m := range others {
		asked.Go(func() {
			w := memberWAL{key: m}
			switch st, err := p.server.statusOf(ctx, m); {
			case err != nil:
				w.timeline, w.position, w.atLeast = m.Timeline, m.XLogLocation, m.State != "running" || m.XLogLocation == 0
			case st.WAL == nil:
				w.timeline, w.position, w.atLeast = st.Regent.DownTimeline, st.Regent.DownAt, !st.Regent.DownExact
			default:
				w.running, w.streams = true, st.ReplicationState == "streaming"
				w.timeline, w.position, w.atLeast = st.Timeline, st.Position(), st.Regent.Replaying && !w.streams
			}
			all[i] = w
		})
	}
	asked.Wait()
	slices.SortFunc(all, func(a, b memberWAL) int {
		return cmp.Or(cmp.Compare(b.timeline, a.timeline), cmp.Compare(b.position, a.position))
	})
	return all
}

// aheadOf reports whether it has WAL that the leader lacks. Further WAL on an older timeline was abandoned by the remote.
func (w memberWAL) aheadOf(leader events.PostgresState) bool {
	abandoned := w.timeline != 0 && w.timeline < leader.Timeline
	return !abandoned && w.position > max(leader.Received, leader.Replayed) || w.timeline > leader.Timeline && !w.streams
}

// memberObjection names a member whose WAL a promotion would discard. That happens if the standby leader was elected while
// that member was down, and the remote is gone.
func (p *promotionCheck) memberObjection(members []memberWAL, leader events.PostgresState) string {
	// In a planned swap the remote has all WAL, so a broken member does not prolong the outage.
	planned := slices.ContainsFunc(p.servers, func(one events.RemoteServer) bool { return one.Demoted && !one.Indirect })
	for _, w := range members {
		name := w.key.Name
		switch ahead := w.aheadOf(leader); {
		case ahead && w.running:
			first := ""
			if w.key.Tags.NoFailover {
				first = "remove its tag nofailover, and "
			}
			return fmt.Sprintf("%[1]s has WAL up to %[2]s on timeline %[3]d, which the standby leader lacks: first %[4]srun "+
				"`regent switchover --candidate %[1]s`. To lose that WAL instead, stop the agent of %[1]s", name, w.position, w.timeline, first)
		case p.ignoreRemote:
		case ahead, w.atLeast && !planned:
			return string(name) + " is starting or does not answer, and may have WAL that the standby leader lacks" + orIgnore
		}
	}
	return ""
}
