package embedded

import (
	"errors"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// arrivals makes sure that a returning voter gets the log at once. raft doubles its pause after each failed
// AppendEntries request, up to ten seconds. A voter that is back after four seconds would get no entries for another
// five. It gets heartbeats, so it counts as healthy, but it cannot help to commit. If the third voter leaves meanwhile,
// the cluster has a quorum but cannot write.
//
// So a failed request returns to raft only once a heartbeat has reached the voter, and heartbeats are retried quickly.
// An absence of any length then counts as one failure.
type arrivals struct {
	mu      sync.Mutex // guards reached
	reached map[raft.ServerID]chan struct{}
}

// arrived wakes the goroutines that wait for the voter.
func (a *arrivals) arrived(id raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if wake, ok := a.reached[id]; ok {
		close(wake)
		delete(a.reached, id)
	}
}

// next returns a channel that is closed when a heartbeat next reaches the voter.
func (a *arrivals) next(id raft.ServerID) <-chan struct{} {
	a.mu.Lock()
	defer a.mu.Unlock()
	wake, ok := a.reached[id]
	if !ok {
		if a.reached == nil {
			a.reached = map[raft.ServerID]chan struct{}{}
		}
		wake = make(chan struct{})
		a.reached[id] = wake
	}
	return wake
}

// awaitVoter waits until a heartbeat reaches the voter. It also returns if this node no longer leads in the term, if
// the voter was removed, or if the store closes.
func (t *transport) awaitVoter(id raft.ServerID, term uint64) {
	wake := t.arrivals.next(id)
	check := time.NewTicker(t.recheck)
	defer check.Stop()
	for t.leads(id, term) {
		select {
		case <-wake:
			return
		case <-t.layer.ctx.Done():
			return
		case <-check.C:
		}
	}
}

// AppendEntries implements raft.Transport.
func (t *transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest,
	resp *raft.AppendEntriesResponse,
) error {
	heartbeat := isHeartbeat(args)
	if heartbeat {
		t.pacing.await(t.layer.ctx, id, args.Term)
	}
	sent := time.Now()
	err := errDiskStalled
	switch {
	case t.deposed(args.Term):
		err = errDeposed
	case !t.muted():
		err = t.NetworkTransport.AppendEntries(id, target, args, resp)
	}
	if _, moving := t.moving.Load(string(id) + idSeparator + string(target)); moving && !heartbeat {
		return errMoving
	}
	if err == nil && resp.Success {
		t.pacing.accepted(id, args.Term, sent)
		t.watermarks.note(watermark{id, args.Term, stored(args)})
	}
	switch {
	case heartbeat && err == nil:
		t.arrivals.arrived(id)
	case !heartbeat && err != nil:
		t.awaitVoter(id, args.Term)
	}
	return err
}

// errDeposed stops the heartbeats of a former leader. While raft backs off after a voter's failures, it does not notice
// that its own leadership has ended, and keeps sending heartbeats to that voter. The voter would believe them, and
// refuse its vote to every candidate.
var errDeposed = errors.New("this node no longer leads the store in that term")

// isHeartbeat tells raft's heartbeats from its other AppendEntries requests. A heartbeat names no entry, not even the
// previous one.
func isHeartbeat(args *raft.AppendEntriesRequest) bool {
	return args.PrevLogEntry == 0 && args.PrevLogTerm == 0 && len(args.Entries) == 0 && args.LeaderCommitIndex == 0
}

// InstallSnapshot implements raft.Transport.
func (t *transport) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest,
	resp *raft.InstallSnapshotResponse, data io.Reader,
) error {
	err := t.NetworkTransport.InstallSnapshot(id, target, args, resp, data)
	if err != nil {
		t.awaitVoter(id, args.Term)
	}
	return err
}
