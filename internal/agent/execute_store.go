package agent

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/wire"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// storeHealth turns the results of single calls into the edge events DCSUnavailable, DCSRestored and DCSReplaced.
type storeHealth struct {
	mail *mailbox
	log  *slog.Logger
	mu   sync.Mutex
	down bool
	// replaced is set if a different store has answered since the original one last did.
	replaced bool
	// sent is when the newest successful read or renewal began, and took is how long it took.
	sent events.Instant
	took time.Duration
}

// noteTimed records the result of a read or a renewal, and how long it took. A failure is ignored if a call that began later
// has already succeeded: it says nothing about the store as it is now.
func (h *storeHealth) noteTimed(err error, sent, now events.Instant) {
	h.mu.Lock()
	overtaken := sent < h.sent
	if err == nil && !overtaken {
		h.sent, h.took = sent, now.Sub(sent)
	}
	h.mu.Unlock()
	if !overtaken || err == nil || errors.Is(err, dcs.ErrReplaced) {
		h.note(err)
	}
}

// latency returns how long a read or a renewal takes, or 0 if none has succeeded.
func (h *storeHealth) latency() time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.took
}

// note records the result of a call. A refusal shows that the store is reachable.
func (h *storeHealth) note(err error) {
	class := dcs.ClassOf(err)
	failed := class == events.Unavailable || class == events.Unknown
	h.mu.Lock()
	was := h.down
	h.down = failed
	replaced := errors.Is(err, dcs.ErrReplaced) && !h.replaced
	h.replaced = h.replaced || replaced
	h.mu.Unlock()
	if replaced {
		h.mail.put(events.DCSReplaced{Why: err.Error()})
	}
	switch {
	case failed && !was:
		h.log.Warn("the store doesn't answer", "err", err)
		h.mail.put(events.DCSUnavailable{Why: err.Error()})
	case !failed && was:
		h.log.Info("the store answers again")
		h.mail.put(events.DCSRestored{})
	}
}

// recognized records that the original store has answered a linearizable read or renewed this member's lease. No other
// answer proves its identity, because a different store would also refuse a write.
func (h *storeHealth) recognized() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.replaced = false
}

// execute carries out an action that isn't a PostgreSQL operation.
func (a *Agent) execute(ctx context.Context, o fsm.Ordered) {
	ctx, cancel := a.limit(ctx, o)
	defer cancel()
	switch act := o.Action.(type) {
	case fsm.RefreshView:
		a.refreshView(ctx, o)
	case fsm.GrantLease:
		a.grantLease(ctx, o, act)
	case fsm.RenewLease:
		a.renewLease(ctx, o, act)
	case fsm.RevokeLease:
		a.finishedInStore(o, a.opt.Store.Revoke(ctx, act.Lease), events.Result{Lease: act.Lease})
	case fsm.RevokeDeposed:
		a.finishedInStore(o, a.opt.Store.Revoke(ctx, act.Lease), events.Result{})
	case fsm.WriteHistory:
		a.writeHistory(ctx, o, act)
	case fsm.RestoreInitialize:
		a.finishedInStore(o, a.restoreInitialize(ctx, act.SystemID), events.Result{})
	case fsm.ProbePeers:
		a.probePeers(ctx, o, act)
	case fsm.AskPosition:
		a.askPosition(ctx, o, act)
	case fsm.AskFailsafe:
		a.askFailsafe(ctx, o, act)
	case fsm.ExtendFence:
		a.extendFence(ctx, o, act.Fence)
	case fsm.Disarm:
		a.finishedLocally(o, a.opt.Keeper.Disarm(ctx, keeper.Waiver{Reason: keeper.WaiverReason(act.Reason), Config: act.Config}))
	case fsm.Checkpoint:
		a.finishedLocally(o, a.opt.Postgres.Checkpoint(ctx))
	case fsm.PrepareStop:
		a.finishedLocally(o, a.opt.Postgres.PrepareStop(ctx, act.Timeout, nil))
	case fsm.UnblockReplay:
		a.finishedLocally(o, a.opt.Postgres.UnblockReplay(ctx))
	case fsm.BypassArchive:
		a.bypassArchive(ctx, o, act)
	case fsm.EndStream:
		a.finishedLocally(o, a.opt.Postgres.EndStream(ctx, act.Name, act.Flushed))
	case fsm.SyncSlots:
		a.syncSlots(ctx, o, act)
	case fsm.OpenTarget, fsm.GrantTarget, fsm.RenewTarget, fsm.CopyTarget, fsm.AcquireTarget:
		a.executeTarget(ctx, o)
	default:
		a.commit(ctx, o)
	}
}

// extendFence extends the keeper's deadline. If the keeper refuses, the outcome includes the revisions that the keeper
// holds.
func (a *Agent) extendFence(ctx context.Context, o fsm.Ordered, f fsm.Fence) {
	err := a.opt.Keeper.Extend(ctx, grantOf(f))
	var r events.Result
	if errors.Is(err, keeper.ErrRefused) {
		if st, statusErr := a.opt.Keeper.Status(ctx); statusErr == nil {
			r.Keeper = marksOf(st)
		}
	}
	a.finished(o, pgmgr.ClassOf(err), err, r)
}

func marksOf(st keeper.Status) *events.KeeperMarks {
	m := &events.KeeperMarks{Leader: st.Highest}
	if st.Armed != nil {
		m.Armed, m.Config = true, st.Armed.Config
	}
	if st.Waived != nil {
		m.Waived = st.Waived.Config
	}
	return m
}

// timeout is how long an action may take.
func (a *Agent) timeout(action fsm.Action) time.Duration {
	switch act := action.(type) {
	case fsm.RenewTarget:
		return act.Timeout
	case fsm.BypassArchive:
		return act.Timeout
	case fsm.RenewLease, fsm.ProbePeers, fsm.AskFailsafe, // each of their requests has its own timeout
		fsm.Checkpoint, fsm.PrepareStop, fsm.AskPosition, fsm.SyncSlots:
		return forever
	default:
		return max(a.Snapshot().Settings.RetryTimeout, time.Second)
	}
}

func (a *Agent) refreshView(ctx context.Context, o fsm.Ordered) {
	sent := mono.Now()
	v, err := a.opt.Store.View(ctx, dcs.Linearizable)
	a.health.noteTimed(err, sent, mono.Now())
	if err == nil && !a.opt.Passes(v) {
		err = fmt.Errorf("read the cluster: %w: its data is being replaced", dcs.ErrUnavailable)
	}
	if err == nil {
		a.health.recognized()
		view := a.decode(v)
		if !a.admit(ctx, view) {
			return // the agent ends
		}
		a.mail.put(events.ClusterObserved{View: view, Read: sent})
	}
	a.finishedInStore(o, err, events.Result{})
}

// admit checks, once, whether the agent may join the cluster. The state machine stays in its first phase until it gets
// a linearizable view, so nothing has been changed before this check.
func (a *Agent) admit(ctx context.Context, v events.ClusterView) bool {
	admitted := true
	a.admission.Do(func() {
		if a.opt.Admit == nil {
			return
		}
		if err := a.opt.Admit(ctx, v); err != nil {
			admitted = false
			a.end(fmt.Errorf("%w: %w", ErrExit, err))
		}
	})
	return admitted
}

func (a *Agent) grantLease(ctx context.Context, o fsm.Ordered, act fsm.GrantLease) {
	sent := mono.Now()
	l, err := a.opt.Store.Grant(ctx, newLeaseID(), act.TTL)
	a.health.note(err)
	a.finishedInStore(o, err, events.Result{Lease: l.ID, TTL: l.TTL, SentAt: sent})
}

// newLeaseID returns a random lease id.
func newLeaseID() events.LeaseID {
	var unique [8]byte
	_, _ = rand.Read(unique[:]) // it never fails
	return events.LeaseID(hex.EncodeToString(unique[:]))
}

// commit carries out the actions that are one transaction.
func (a *Agent) commit(ctx context.Context, o fsm.Ordered) {
	status, _ := a.lastStatus.Load().([]byte) // nil until the key has been seen
	t, err := wire.Transaction(a.Snapshot(), status, o.Action)
	if err != nil {
		a.finished(o, events.Refused, err, events.Result{})
		return
	}
	a.send(ctx, o, t)
}

// writeHistory updates the history key from the server's own timeline history.
func (a *Agent) writeHistory(ctx context.Context, o fsm.Ordered, act fsm.WriteHistory) {
	local, err := a.opt.Postgres.TimelineHistory(act.Timeline)
	if err != nil {
		a.finishedLocally(o, err)
		return
	}
	a.send(ctx, o, wire.History(a.Snapshot(), act, local, a.opt.Wall()))
}

// send commits an action's transaction, and reports the outcome.
func (a *Agent) send(ctx context.Context, o fsm.Ordered, t dcs.Txn) {
	rev, err := a.opt.Store.Commit(ctx, t)
	a.health.note(err)
	if err == nil {
		switch act := o.Action.(type) {
		case fsm.AcquireLeader:
			a.mail.put(events.LeaseAcquired{ID: o.ID, Revision: rev})
			return
		case fsm.WriteBack:
			a.log.Warn("the DCS was emptied or restored from a backup; wrote back what this member remembers", "term", act.Term.Number)
		}
	}
	a.finishedInStore(o, err, events.Result{Revision: rev})
}

// finishedInStore reports the outcome of a call to a store.
func (a *Agent) finishedInStore(o fsm.Ordered, err error, r events.Result) {
	a.finished(o, dcs.ClassOf(err), err, r)
}

// finishedLocally reports the outcome of a call to this host's PostgreSQL or keeper that has no result.
func (a *Agent) finishedLocally(o fsm.Ordered, err error) {
	a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
}
