package fsm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// view reads the store as it is.
func (w *world) view(c *mem.Client) (events.ClusterView, bool) {
	v, err := c.View(context.Background(), dcs.Linearizable)
	return w.decode(v), err == nil
}

// decode is dcs.Decode with a cache. Decoding would otherwise take most of a world's time.
func (w *world) decode(v dcs.View) events.ClusterView {
	same := func(a, b dcs.KV) bool {
		return a.Key == b.Key && a.Version == b.Version && a.Lease == b.Lease && a.Created == b.Created && bytes.Equal(a.Value, b.Value)
	}
	known, ok := w.decoded[v.Revision]
	if !ok || !slices.EqualFunc(known.raw.KVs, v.KVs, same) {
		known = decoded{raw: v, view: dcs.Decode(v)}
		w.decoded[v.Revision] = known
	}
	known.view.Age = v.Age
	return known.view
}

type decoded struct {
	raw  dcs.View
	view events.ClusterView
}

// execute carries out an action that is not a PostgreSQL operation. The request and the answer each take half of the
// time.
func (n *node) execute(o Ordered) {
	sent := n.w.now
	way := n.w.between(500*time.Microsecond, 10*time.Millisecond)
	if Stored(o.Action) {
		way += n.distance / 2
	}
	way += n.delayByStore(o) / 2
	var arrive func()
	arrive = func() {
		switch a := o.Action.(type) {
		case ProbePeers:
			n.probe(o, a)
		case AskPosition:
			n.askPosition(o, a, n.w.now.Add(a.Timeout))
		case ExtendFence:
			n.extend(o, a)
		case Disarm:
			n.disarm(o, a)
		case AskFailsafe:
			n.askFailsafe(o, a)
		case PrepareStop:
			n.prepareStop(o)
		case RestoreInitialize:
			n.restoreInitialize(o, a)
		case BypassArchive:
			n.askArchiveAhead(o, a)
		case EndStream:
			n.endStream(o, a)
		case Checkpoint, SyncSlots, Configure, Call:
			n.finished(o, events.Done, events.Result{})
		default:
			if n.executeMove(o, sent, way) || n.awaitsStore(o, sent, arrive) {
				return
			}
			ev := n.call(o, sent)
			n.later(way, func() {
				n.health(ev)
				for _, e := range ev {
					n.take(e)
				}
			})
		}
	}
	n.later(way, arrive)
}

// health sends DCSUnavailable or DCSRestored, by the outcomes of calls.
func (n *node) health(evs []events.Event) {
	var class events.Class
	switch ev := evs[len(evs)-1].(type) {
	case events.ActionFinished:
		class = ev.Class
	case events.RenewalFailed:
		class = ev.Class
	}
	failed := class == events.Unavailable || class == events.Unknown
	if failed != n.down {
		n.down = failed
		if failed {
			n.take(events.DCSUnavailable{Why: "told by the world"})
		} else {
			n.take(events.DCSRestored{})
		}
	}
}

// call makes one call to the store, and returns the events that tell how it ended.
func (n *node) call(o Ordered, sent events.Instant) []events.Event {
	ctx := context.Background()
	end := func(err error, r events.Result) []events.Event {
		ev := events.ActionFinished{ID: o.ID, Action: o.Action.Kind(), Class: dcs.ClassOf(err), Result: r}
		if err != nil {
			ev.Why = err.Error()
		}
		return []events.Event{ev}
	}
	if n.opened != n.w.generation {
		out := end(fmt.Errorf("%w: %w", dcs.ErrUnavailable, dcs.ErrReplaced), events.Result{})
		if !n.replaced {
			n.replaced, out = true, append([]events.Event{events.DCSReplaced{Why: "told by the world"}}, out...)
		}
		return out
	}
	if o.Until != 0 && n.w.now >= o.Until {
		return end(fmt.Errorf("%w: too late", dcs.ErrUnavailable), events.Result{})
	}
	switch a := o.Action.(type) {
	case RefreshView:
		v, err := n.client.View(ctx, dcs.Linearizable)
		out := end(err, events.Result{})
		if err == nil {
			out = append([]events.Event{events.ClusterObserved{View: n.w.decode(v), Read: sent}}, out...)
		}
		return out
	case GrantLease:
		id := events.LeaseID(fmt.Sprintf("%s-%d", n.name, n.w.pick(1e9)))
		l, err := n.client.Grant(ctx, id, a.TTL)
		n.granted = max(n.granted, a.TTL)
		return end(err, events.Result{Lease: l.ID, TTL: l.TTL, SentAt: sent})
	case RenewLease:
		l, err := n.client.Renew(ctx, a.Lease)
		switch {
		case err == nil:
			return []events.Event{events.LeaseRenewed{ID: o.ID, Lease: l.ID, TTL: l.TTL, SentAt: sent, Keys: l.Keys}}
		case errors.Is(err, dcs.ErrRefused):
			return []events.Event{events.LeaseLost{Cause: events.LossRefused, Lease: a.Lease}}
		default:
			return []events.Event{events.RenewalFailed{ID: o.ID, Class: dcs.ClassOf(err), Why: err.Error()}}
		}
	case RevokeDeposed:
		if n.w.without == ruleRevoke {
			return end(nil, events.Result{})
		}
		return end(n.client.Revoke(ctx, a.Lease), events.Result{})
	case RevokeLease:
		return end(n.client.Revoke(ctx, a.Lease), events.Result{Lease: a.Lease})
	}
	rev, err := n.client.Commit(ctx, n.transaction(o.Action))
	if _, ok := o.Action.(AcquireLeader); ok && err == nil {
		return []events.Event{events.LeaseAcquired{ID: o.ID, Revision: rev}}
	}
	return end(err, events.Result{Revision: rev})
}

// transaction puts an action into the store's terms.
func (n *node) transaction(action Action) dcs.Txn {
	mine := func(lease events.LeaseID) dcs.Guard { return n.asHeld(lease, 0) }
	same := func(key string, v events.Revision) dcs.Guard { return dcs.Guard{Key: key, Absent: v == 0, Version: v} }
	status := func(lsn events.LSN, final *events.FinalPosition) dcs.Write {
		old := n.s.view().Status
		return dcs.Put(dcs.KeyStatus,
			dcs.EncodeStatus(nil, dcs.StatusData{Optime: lsn, Final: final, SyncData: old.SyncData, CurrentSite: &old.CurrentSite}))
	}
	if t, ok := n.markMove(action); ok {
		return t
	}
	one := func(g dcs.Guard, w ...dcs.Write) dcs.Txn { return dcs.Txn{Guards: []dcs.Guard{g}, Writes: w} }
	switch a := action.(type) {
	case AcquireLeader:
		t := one(dcs.Guard{Key: dcs.KeyLeader, Absent: true}, dcs.Write{Key: dcs.KeyLeader, Value: []byte(n.name), Lease: a.Lease})
		t.Guards = append(t.Guards, same(dcs.KeySync, a.Sync), same(dcs.KeyConfig, a.Config), same(dcs.KeyFailsafe, a.Failsafe))
		if a.Optime != 0 {
			t.Writes = append(t.Writes, status(a.Optime, nil))
		}
		return t
	case SeizeLeader:
		return n.seizure(a)
	case ReleaseLeader:
		if a.Forgotten {
			t := one(dcs.Guard{Key: dcs.KeyLeader, Absent: true}, status(a.Optime, a.Final))
			t.Guards = append(t.Guards, dcs.Guard{Key: dcs.KeyStatus, Absent: true})
			return t
		}
		t := one(n.asHeld(a.Lease, a.Version), dcs.Write{Key: dcs.KeyLeader, Delete: true})
		if a.Optime != 0 {
			t.Writes = append(t.Writes, status(a.Optime, a.Final))
		}
		return t
	case RetakeLeader:
		return one(n.asHeld(a.Lease, a.Version), dcs.Write{Key: dcs.KeyLeader, Value: []byte(n.name), Lease: a.Lease})
	case HandOver:
		t := one(n.asHeld(a.Lease, a.Version), status(a.Optime, nil), dcs.Write{Key: dcs.KeyLeader, Value: []byte(a.To), Lease: a.ToLease})
		t.Guards = append(t.Guards, same(dcs.KeyConfig, a.Config))
		return t
	case PublishMember:
		m := a.Member
		data := dcs.EncodeMember(dcs.MemberData{
			ConnURL: m.ConnURL, APIURL: m.APIURL, State: m.State, Role: m.Role, Version: m.Version, Pause: m.Pause,
			CheckpointPending: m.CheckpointPending, XLogLocation: m.XLogLocation, Timeline: m.Timeline, Regent: m.Regent, HandOff: m.HandOff,
			Unfit: m.Unfit, Tags: m.Tags.Raw, Move: m.Move, Takeover: m.Takeover, ReplicationState: m.ReplicationState,
			StandbyCluster: m.StandbyCluster, DataID: m.DataID, LeaderCheck: m.LeaderCheck, Site: m.Site, TakeoverInFailsafe: m.TakeoverInFailsafe,
			Misconfigured: m.Misconfigured, ExactUnder: m.ExactUnder, PlannedStop: m.PlannedStop, ArchiveBypass: m.ArchiveBypass,
			AwaitsArchive: m.AwaitsArchive, Rewinds: m.Rewinds,
		})
		return dcs.Txn{Writes: []dcs.Write{{Key: dcs.MemberKey(n.name), Value: data, Lease: m.HandOff}}}
	case ClaimInitialize:
		return dcs.ClaimInitialize(string(n.name))
	case ClearLeader:
		return one(same(dcs.KeyLeader, a.Version), dcs.Write{Key: dcs.KeyLeader, Delete: true})
	case ClearInitialize:
		return one(same(dcs.KeyInitialize, a.Version), dcs.Write{Key: dcs.KeyInitialize, Delete: true})
	case WriteInitialize:
		return one(same(dcs.KeyInitialize, a.Version), dcs.Put(dcs.KeyInitialize, dcs.EncodeInitialize(a.SystemID)))
	case WriteConfig:
		return one(same(dcs.KeyConfig, a.Version), dcs.Put(dcs.KeyConfig, []byte(a.JSON)))
	case WriteStatus:
		return one(mine(a.Lease), dcs.Put(dcs.KeyStatus,
			dcs.EncodeStatus(nil, dcs.StatusData{Optime: a.Optime, SyncData: a.SyncData, CurrentSite: &a.Site})))
	case WriteHistory:
		var lines []events.HistoryLine
		for b := n.pg.branch; b != nil && b.parent != nil; b = b.parent {
			for tl := b.number - 1; tl >= b.parent.number; tl-- { // those between were others'
				lines = append([]events.HistoryLine{{Timeline: tl, LSN: b.fork}}, lines...)
			}
		}
		return one(same(dcs.KeyHistory, a.Version), dcs.Put(dcs.KeyHistory, dcs.EncodeHistory(lines)))
	case ClearFailover:
		return one(same(dcs.KeyFailover, a.Version), dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{})))
	case WriteSync:
		w := dcs.Write{Key: dcs.KeySync, Delete: true}
		if !a.Delete {
			w = dcs.Put(dcs.KeySync, dcs.EncodeSyncKey(a.Key(n.name)))
		}
		t := one(mine(a.Lease), w)
		t.Guards = append(t.Guards, same(dcs.KeySync, a.Version))
		if a.Term.Term != 0 {
			t = dcs.BeginTerm(t, a.Term.Term, a.Term.Version)
		}
		return t
	case WriteTerm:
		return dcs.BeginTerm(dcs.Txn{}, a.Term, a.Version)
	case WriteBack:
		return dcs.WriteBack(a.Term, a.Initialize, a.JSON, a.Config, a.Leader)
	case WriteFailsafe:
		return n.failsafeWrite(a)
	case RequestFailover:
		return dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyFailover,
			dcs.EncodeFailover(events.FailoverRequest{Leader: a.From, Candidate: a.To, Site: a.Site, ScheduledAt: a.At}))}}
	default:
		n.w.fail("no executor for %s", action.Kind())
		return dcs.Txn{}
	}
}

// restoreInitialize writes into the current store, whichever one this run has opened.
func (n *node) restoreInitialize(o Ordered, a RestoreInitialize) {
	client := n.home().Client(string(n.name))
	v, err := client.View(context.Background(), dcs.Linearizable)
	if t, missing := dcs.RestoreInitialize(v, a.SystemID); err == nil && missing {
		_, err = client.Commit(context.Background(), t)
	}
	n.finished(o, dcs.ClassOf(err), events.Result{})
}

// disarm plays the keeper. It drops the deadline, and a fence from an older version of the config key doesn't bring it
// back.
func (n *node) disarm(o Ordered, a Disarm) {
	p := n.pg
	switch {
	case n.w.pick(20) == 0 && !n.w.calm:
		n.finished(o, events.Unavailable, events.Result{})
	case p.running:
		p.armed, p.waived = Fence{}, &a
		n.finished(o, events.Done, events.Result{})
	default:
		n.finished(o, events.Done, events.Result{})
	}
}

func (n *node) extend(o Ordered, a ExtendFence) {
	p := n.pg
	if p.waived != nil && a.Fence.Config <= p.waived.Config {
		n.finished(o, events.Refused, events.Result{})
		return
	}
	if !p.running || a.Fence.Revision < p.armed.Revision || n.w.now >= a.Fence.Deadline.Add(-a.Fence.Budget) {
		marks := events.KeeperMarks{Leader: p.armed.Revision, Armed: p.armed.Revision != 0, Config: p.armed.Config}
		n.finished(o, events.Refused, events.Result{Keeper: &marks})
		return
	}
	if a.Fence.Revision > p.armed.Revision || a.Fence.Deadline > p.armed.Deadline {
		p.arm(a.Fence)
	}
	n.finished(o, events.Done, events.Result{})
}
