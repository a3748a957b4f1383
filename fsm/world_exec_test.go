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

// Shipped is the agent's own code, which the worlds run in place of a copy. shipped_test.go fills it in.
var Shipped struct {
	Transaction func(s *State, status []byte, a Action) (dcs.Txn, error)
	History     func(s *State, a WriteHistory, local []events.HistoryLine, now time.Time) dcs.Txn
	OnTarget    func(self events.NodeName, source, target dcs.Store, id func() events.LeaseID, a Action) (events.Result, error)
	// Ask returns what a member with that ttl learns from a peer in state s, and the digest of its lease. probe is nil if its
	// server is too slow to answer.
	Ask       func(s *State, probe *events.PostgresState, now events.Instant, wall time.Time, ttl time.Duration) (events.Peer, string, error)
	Candidate func(s *State, p events.Peer, leaseDigest string) events.Peer
}

// wall is the world's wall clock.
func (w *world) wall() time.Time { return time.Unix(0, int64(w.now)).UTC() }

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
		n.cover(l.TTL)
		n.granted = max(n.granted, a.TTL)
		return end(err, events.Result{Lease: l.ID, TTL: l.TTL, SentAt: sent})
	case RenewLease:
		l, err := n.client.Renew(ctx, a.Lease)
		n.cover(l.TTL)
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
	t, err := n.transaction(o.Action)
	if err != nil {
		return end(err, events.Result{})
	}
	rev, err := n.client.Commit(ctx, t)
	if err == nil {
		n.checkWritten(o.Action)
	}
	if _, ok := o.Action.(AcquireLeader); ok && err == nil {
		return []events.Event{events.LeaseAcquired{ID: o.ID, Revision: rev}}
	}
	return end(err, events.Result{Revision: rev})
}

// transaction builds the action's transaction as the agent does. The only error that a world allows is a refusal.
func (n *node) transaction(action Action) (dcs.Txn, error) {
	switch a := action.(type) {
	case WriteHistory:
		return Shipped.History(&n.s, a, n.pg.branch.historyFile(), n.w.wall()), nil
	case SeizeLeader:
		return n.seizure(a)
	}
	t, err := Shipped.Transaction(&n.s, n.status, action)
	if err != nil && !errors.Is(err, dcs.ErrRefused) {
		n.w.fail("%s: %v", action.Kind(), err)
	}
	return t, err
}

// historyFile returns the lines of the timeline's history file.
func (b *branch) historyFile() (lines []events.HistoryLine) {
	for ; b != nil && b.parent != nil; b = b.parent {
		lines = slices.Insert(lines, 0, events.HistoryLine{Timeline: b.parent.number, LSN: b.fork})
	}
	return lines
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
