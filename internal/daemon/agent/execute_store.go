package agent

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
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

// noteTimed is note for a read or a renewal. A call that a later one has overtaken says nothing about the store as it is now.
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
	case fsm.AcquireLeader:
		a.acquireLeader(ctx, o, act)
	case fsm.RevokeLease:
		err := a.opt.Store.Revoke(ctx, act.Lease)
		a.finished(o, dcs.ClassOf(err), err, events.Result{Lease: act.Lease})
	case fsm.RevokeDeposed:
		err := a.opt.Store.Revoke(ctx, act.Lease)
		a.finished(o, dcs.ClassOf(err), err, events.Result{})
	case fsm.WriteHistory:
		a.writeHistory(ctx, o, act)
	case fsm.RestoreInitialize:
		err := a.restoreInitialize(ctx, act.SystemID)
		a.finished(o, dcs.ClassOf(err), err, events.Result{})
	case fsm.ProbePeers:
		a.probePeers(ctx, o, act)
	case fsm.AskPosition:
		a.askPosition(ctx, o, act)
	case fsm.AskFailsafe:
		a.askFailsafe(ctx, o, act)
	case fsm.ExtendFence:
		a.extendFence(ctx, o, act.Fence)
	case fsm.Disarm:
		err := a.opt.Keeper.Disarm(ctx, keeper.Waiver{Reason: keeper.WaiverReason(act.Reason), Config: act.Config})
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
	case fsm.Checkpoint:
		err := a.opt.Postgres.Checkpoint(ctx)
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
	case fsm.PrepareStop:
		err := a.opt.Postgres.PrepareStop(ctx, act.Timeout, nil)
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
	case fsm.UnblockReplay:
		err := a.opt.Postgres.UnblockReplay(ctx)
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
	case fsm.BypassArchive:
		a.bypassArchive(ctx, o, act)
	case fsm.EndStream:
		err := a.opt.Postgres.EndStream(ctx, act.Name, act.Flushed)
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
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
	case fsm.RenewLease: // each call has its own timeout
		return forever
	case fsm.RenewTarget:
		return act.Timeout
	case fsm.BypassArchive:
		return act.Timeout
	case fsm.ProbePeers, fsm.AskFailsafe: // each member has its own timeout
		return forever
	case fsm.Checkpoint, fsm.PrepareStop, fsm.AskPosition, fsm.SyncSlots:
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
	a.finished(o, dcs.ClassOf(err), err, events.Result{})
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
	a.finished(o, dcs.ClassOf(err), err, events.Result{Lease: l.ID, TTL: l.TTL, SentAt: sent})
}

// newLeaseID returns a random lease id.
func newLeaseID() events.LeaseID {
	var unique [8]byte
	_, _ = rand.Read(unique[:]) // it never fails
	return events.LeaseID(hex.EncodeToString(unique[:]))
}

func (a *Agent) acquireLeader(ctx context.Context, o fsm.Ordered, act fsm.AcquireLeader) {
	t := acquisition(a.opt.Name, act)
	if act.Optime != 0 {
		t.Writes = append(t.Writes, a.statusWrites(dcs.StatusData{Optime: act.Optime})...)
	}
	rev, err := a.opt.Store.Commit(ctx, t)
	a.health.note(err)
	if err == nil {
		a.mail.put(events.LeaseAcquired{ID: o.ID, Revision: rev})
		return
	}
	a.finished(o, dcs.ClassOf(err), err, events.Result{})
}

// acquisition returns the transaction that takes the leader key. It requires that the key is free, and that the keys on
// which the leader race was decided are unchanged.
func acquisition(self events.NodeName, act fsm.AcquireLeader) dcs.Txn {
	return dcs.Txn{
		Guards: []dcs.Guard{
			{Key: dcs.KeyLeader, Absent: true}, versionGuard(dcs.KeySync, act.Sync), versionGuard(dcs.KeyConfig, act.Config),
			versionGuard(dcs.KeyFailsafe, act.Failsafe),
		},
		Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(self), Lease: act.Lease}},
	}
}

// versionGuard requires that the key is unchanged since it was read. Version 0 means absent.
func versionGuard(key string, version events.Revision) dcs.Guard {
	return dcs.Guard{Key: key, Absent: version == 0, Version: version}
}

// commit carries out the actions that are one transaction.
func (a *Agent) commit(ctx context.Context, o fsm.Ordered) {
	t, err := a.transaction(o.Action)
	if err != nil {
		a.finished(o, events.Refused, err, events.Result{})
		return
	}
	rev, err := a.opt.Store.Commit(ctx, t)
	a.health.note(err)
	if act, ok := o.Action.(fsm.WriteBack); ok && err == nil {
		a.log.Warn("the DCS was emptied or restored from a backup; wrote back what this member remembers", "term", act.Term.Number)
	}
	a.finished(o, dcs.ClassOf(err), err, events.Result{Revision: rev})
}

var errNoTransaction = errors.New("no executor for the action")

// transaction builds the DCS transaction for an action.
func (a *Agent) transaction(action fsm.Action) (dcs.Txn, error) {
	self := string(a.opt.Name)
	switch act := action.(type) {
	case fsm.ReleaseLeader:
		return a.release(act), nil
	case fsm.SeizeLeader:
		return dcs.SeizeInFailsafe(act.From, act.Lease, act.Sync, act.Config, act.Failsafe), nil
	case fsm.RetakeLeader:
		return dcs.Txn{Guards: []dcs.Guard{a.mine(act.Lease, act.Version)},
			Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(self), Lease: act.Lease}}}, nil
	case fsm.ClearLeader:
		return dcs.Txn{Guards: []dcs.Guard{a.mine("", act.Version)}, Writes: []dcs.Write{{Key: dcs.KeyLeader, Delete: true}}}, nil
	case fsm.HandOver:
		return dcs.Txn{
			Guards: []dcs.Guard{a.mine(act.Lease, act.Version), versionGuard(dcs.KeyConfig, act.Config)},
			Writes: append(a.statusWrites(dcs.StatusData{Optime: act.Optime}),
				dcs.Write{Key: dcs.KeyLeader, Value: []byte(act.To), Lease: act.ToLease}),
		}, nil
	case fsm.PublishMember:
		return dcs.Txn{Writes: []dcs.Write{{
			Key: dcs.MemberKey(a.opt.Name), Value: dcs.EncodeMember(memberData(act.Member)), Lease: act.Member.HandOff,
		}}}, nil
	case fsm.ClaimInitialize:
		return dcs.ClaimInitialize(self), nil
	case fsm.ClearInitialize:
		return dcs.Txn{
			Guards: []dcs.Guard{{Key: dcs.KeyInitialize, Version: act.Version}},
			Writes: []dcs.Write{{Key: dcs.KeyInitialize, Delete: true}, {Key: dcs.KeyBootstrap, Delete: true}},
		}, nil
	case fsm.WriteInitialize:
		return dcs.Txn{
			Guards: []dcs.Guard{versionGuard(dcs.KeyInitialize, act.Version)},
			Writes: []dcs.Write{
				dcs.Put(dcs.KeyInitialize, dcs.EncodeInitialize(act.SystemID)),
				{Key: dcs.KeyBootstrap, Delete: true}, // the claim is fulfilled
			},
		}, nil
	case fsm.WriteConfig:
		return dcs.Txn{
			Guards: []dcs.Guard{versionGuard(dcs.KeyConfig, act.Version)},
			Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(act.JSON))},
		}, nil
	case fsm.WriteTerm:
		return dcs.BeginTerm(dcs.Txn{}, act.Term, act.Version), nil
	case fsm.WriteBack:
		return dcs.WriteBack(act.Term, act.Initialize, act.JSON, act.Config, act.Leader), nil
	case fsm.WriteStatus:
		return a.statusWrite(act), nil
	case fsm.WriteSync:
		return a.syncWrite(act), nil
	case fsm.WriteFailsafe:
		return a.failsafeWrite(act), nil
	case fsm.ClearFailover:
		return dcs.Txn{
			Guards: []dcs.Guard{{Key: dcs.KeyFailover, Version: act.Version}},
			Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{}))},
		}, nil
	case fsm.RequestFailover:
		return dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(
			events.FailoverRequest{Leader: act.From, Candidate: act.To, Site: act.Site, ScheduledAt: act.At, DropSlots: act.DropSlots}))}}, nil
	case fsm.ClaimMove, fsm.SwitchStore, fsm.WithdrawMove, fsm.SettleMove:
		return a.moveTransaction(act)
	default:
		return dcs.Txn{}, fmt.Errorf("%w %s", errNoTransaction, action.Kind())
	}
}

// mine returns a guard that requires this member to hold the leader key under the lease. If version is not 0, the key
// must have that version.
func (a *Agent) mine(lease events.LeaseID, version events.Revision) dcs.Guard {
	if version != 0 {
		return dcs.Guard{Key: dcs.KeyLeader, Version: version, Lease: lease}
	}
	return dcs.Guard{Key: dcs.KeyLeader, Value: new(string(a.opt.Name)), Lease: lease}
}

// release returns the transaction that releases the leader key. If the store has lost the key, it only publishes the
// final LSN.
func (a *Agent) release(act fsm.ReleaseLeader) dcs.Txn {
	t := dcs.Txn{Guards: []dcs.Guard{a.mine(act.Lease, act.Version)}, Writes: []dcs.Write{{Key: dcs.KeyLeader, Delete: true}}}
	if act.Forgotten {
		t = dcs.Txn{Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}, {Key: dcs.KeyStatus, Absent: true}}}
	}
	if act.Optime != 0 {
		t.Writes = append(t.Writes, a.statusWrites(dcs.StatusData{Optime: act.Optime, Final: act.Final})...)
	}
	return t
}

// syncWrite returns the transaction that writes the sync key. This member must hold the leader key, and the sync key
// must be unchanged since it was read (S14).
func (a *Agent) syncWrite(act fsm.WriteSync) dcs.Txn {
	w := dcs.Write{Key: dcs.KeySync, Delete: true}
	if !act.Delete {
		w = dcs.Put(dcs.KeySync, dcs.EncodeSyncKey(act.Key(a.opt.Name)))
	}
	t := dcs.Txn{Guards: []dcs.Guard{a.mine(act.Lease, 0), versionGuard(dcs.KeySync, act.Version)}, Writes: []dcs.Write{w}}
	if act.Term.Term != 0 {
		t = dcs.BeginTerm(t, act.Term.Term, act.Term.Version)
	}
	return t
}

// statusWrite returns the transaction that sets all of Regent's fields in the status key. This member must hold the
// leader key.
func (a *Agent) statusWrite(act fsm.WriteStatus) dcs.Txn {
	t := dcs.Txn{Guards: []dcs.Guard{a.mine(act.Lease, 0)}, Writes: a.statusWrites(dcs.StatusData{
		Optime: act.Optime, Slots: positionsByName(act.Slots), RetainSlots: act.RetainSlots, CurrentSite: &act.Site,
		SyncData: append([]events.SyncData{}, act.SyncData...), SlotLosses: append([]events.SlotLoss{}, act.SlotLosses...),
	})}
	if act.Version != 0 {
		t.Guards = append(t.Guards, versionGuard(dcs.KeyStatus, act.Version))
	}
	return t
}

// statusWrites returns the writes that update the status key and preserve its other fields. If a member runs Patroni
// before 2.1, the WAL position is also written to the optime key, which that version reads.
func (a *Agent) statusWrites(s dcs.StatusData) []dcs.Write {
	writes := []dcs.Write{dcs.Put(dcs.KeyStatus, dcs.EncodeStatus(a.config.lastStatus(), s))}
	if slices.ContainsFunc(a.Snapshot().Store.View.Members, readsOptime) {
		writes = append(writes, dcs.Put(dcs.KeyOptime, dcs.EncodeOptime(s.Optime)))
	}
	return writes
}

// readsOptime reports whether the member runs Patroni before 2.1, which has no status key. An unparsable version counts
// as newer.
func readsOptime(m events.Member) bool {
	var major, minor int
	n, err := fmt.Sscanf(m.Version, "%d.%d", &major, &minor)
	return n == 2 && err == nil && (major < 2 || major == 2 && minor < 1)
}

// memberData converts a member to the content of its key.
func memberData(m events.Member) dcs.MemberData {
	return dcs.MemberData{
		ConnURL: m.ConnURL, ProxyURL: m.ProxyURL, APIURL: m.APIURL, State: m.State, Role: m.Role, Version: m.Version,
		CheckpointPending: m.CheckpointPending, Tags: dcs.PublishedTags(m.Tags.Raw), PendingRestart: m.PendingRestart,
		XLogLocation: m.XLogLocation, ReceiveLSN: m.ReceiveLSN, ReplayLSN: m.ReplayLSN, ReplicationState: m.ReplicationState,
		Timeline: m.Timeline, Pause: m.Pause, Site: m.Site,
		Regent: m.Regent, HandOff: m.HandOff, Takeover: m.Takeover, Archive: m.Archive, ScheduledRestart: m.ScheduledRestart, Unfit: m.Unfit,
		Unfenced: m.Unfenced,
		DataID:   m.DataID, Impostors: m.Impostors, LeaderCheck: m.LeaderCheck, TakeoverInFailsafe: m.TakeoverInFailsafe,
		Slots: m.Slots, ApplyDelay: m.ApplyDelay, AwaitsDelay: m.AwaitsDelay, LocalCommit: m.LocalCommit, Rewinds: m.Rewinds,
		Misconfigured: m.Misconfigured, ExactUnder: m.ExactUnder,
		RestartDue: m.RestartDue, PlannedStop: m.PlannedStop, ArchiveBypass: m.ArchiveBypass, AwaitsArchive: m.AwaitsArchive,
		Move: m.Move, Outage: m.Outage, GivenUp: m.GivenUp, Stranded: m.Stranded, Relay: m.Relay, StandbyCluster: m.StandbyCluster,
		StuckSlots: m.StuckSlots, Lost: m.Lost,
		Barred: m.Barred, Orphan: m.Orphan, PendingRestartReason: m.PendingReason,
	}
}

// writeHistory updates the history key from the server's own timeline history.
func (a *Agent) writeHistory(ctx context.Context, o fsm.Ordered, act fsm.WriteHistory) {
	local, err := a.opt.Postgres.TimelineHistory(act.Timeline)
	if err != nil {
		a.finished(o, pgmgr.ClassOf(err), err, events.Result{})
		return
	}
	s := a.Snapshot()
	lines := mergeHistory(s.Store.View.History.Lines, withoutGaps(local, act.Timeline), a.opt.Name, a.opt.Wall(),
		s.Settings.MaxTimelinesHistory)
	rev, err := a.opt.Store.Commit(ctx, dcs.Txn{
		Guards: []dcs.Guard{versionGuard(dcs.KeyHistory, act.Version)},
		Writes: []dcs.Write{dcs.Put(dcs.KeyHistory, dcs.EncodeHistory(lines))},
	})
	a.health.note(err)
	a.finished(o, dcs.ClassOf(err), err, events.Result{Revision: rev})
}

// withoutGaps adds the timelines that a history skips because other members had already started them. Each is recorded
// as ending at the LSN where it began.
func withoutGaps(local []events.HistoryLine, own events.Timeline) []events.HistoryLine {
	var out []events.HistoryLine
	for _, l := range append(slices.Clone(local), events.HistoryLine{Timeline: own}) {
		for n := len(out); n > 0 && out[n-1].Timeline+1 < l.Timeline; n = len(out) {
			before := out[n-1]
			out = append(out, events.HistoryLine{Timeline: before.Timeline + 1, LSN: before.LSN, Reason: "begun by another member, and given up",
				Timestamp: before.Timestamp})
		}
		out = append(out, l)
	}
	return out[:len(out)-1]
}

// mergeHistory keeps the time and leader that the store already has for each timeline switch, and adds the missing
// switches. The last switch is this member's promotion.
func mergeHistory(known, local []events.HistoryLine, self events.NodeName, now time.Time, keep int) []events.HistoryLine {
	out := make([]events.HistoryLine, 0, len(local))
	for i, l := range local {
		for _, k := range known {
			if k.Timeline == l.Timeline && k.LSN == l.LSN {
				l = k
			}
		}
		if i == len(local)-1 && l.NewLeader == "" {
			l.Timestamp, l.NewLeader = now.Format("2006-01-02T15:04:05.000000-07:00"), self
		}
		out = append(out, l)
	}
	if keep > 0 && len(out) > keep {
		out = out[len(out)-keep:]
	}
	for len(dcs.EncodeHistory(out)) > historyMax {
		out = out[(len(out)+9)/10:]
	}
	return out
}

// historyMax limits the size of the history key. A store rejects a value that is too long, and Consul's limit is about
// 380 KB.
const historyMax = 256 << 10
