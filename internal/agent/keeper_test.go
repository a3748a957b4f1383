package agent_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/keeper"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// keeperPID asks the member's keeper, beside its agent.
func (n *node) keeperPID() int {
	n.t.Helper()
	st, err := keeper.Peek(n.t.Context(), n.run)
	if err != nil {
		n.t.Fatalf("%s: ask the keeper: %v", n.name, err)
	}
	return st.KeeperPID
}

func signal(t *testing.T, pid int, sig syscall.Signal) {
	t.Helper()
	if err := syscall.Kill(pid, sig); err != nil {
		t.Fatalf("send %s to %d: %v", sig, pid, err)
	}
}

// primaries lists the members whose server reports that it accepts writes.
func primaries(nodes []*node) (names []string) {
	for _, n := range nodes {
		n.mu.Lock()
		a := n.agent
		n.mu.Unlock()
		if a == nil {
			continue
		}
		if p := a.Snapshot().Postgres.State; p.Running && p.Ready && !p.InRecovery {
			names = append(names, string(n.name))
		}
	}
	return names
}

// The server goes down with its keeper (S4). A new keeper guards the next primary, on this member or another.
func TestKeeperKilledAtThePrimary(t *testing.T) {
	needsPostgres(t)
	w, primary, replicas := three(t)
	all := append([]*node{primary}, replicas...)
	old, before := primary.keeperPID(), primary.agent.Snapshot().Postgres.State
	signal(t, old, syscall.SIGKILL)
	primary.await("another server, or another leader", func(s *fsm.State) bool {
		return s.Postgres.State.PID != before.PID && (leading(s) && s.Postgres.State.Ready || streaming(s))
	})
	next := leaderOf(t, all)
	next.await("a primary that is guarded", func(s *fsm.State) bool { return leading(s) && s.Keeper.Up && s.Keeper.Armed })
	if pid := primary.keeperPID(); pid == old {
		t.Errorf("the keeper is still %d", pid)
	}
	if p := primaries(all); len(p) != 1 {
		t.Errorf("primaries: %v", p)
	}
	w.allReplay()
}

// A frozen keeper would not fence. It is killed when its last deadline is due, and its server with it (S4).
func TestKeeperFrozenAtThePrimary(t *testing.T) {
	testset.OnlyAll(t) // the gate has TestKeeperFrozenAndStoreCut
	needsPostgres(t)
	w, primary, replicas := three(t)
	all := append([]*node{primary}, replicas...)
	old, before := primary.keeperPID(), primary.agent.Snapshot().Postgres.State
	signal(t, old, syscall.SIGSTOP)
	primary.await("another server, or another leader", func(s *fsm.State) bool {
		return s.Postgres.State.PID != before.PID && (leading(s) && s.Postgres.State.Ready || streaming(s))
	})
	leaderOf(t, all).await("a primary that is guarded", func(s *fsm.State) bool { return leading(s) && s.Keeper.Armed })
	if pid := primary.keeperPID(); pid == old {
		t.Errorf("the keeper is still %d", pid)
	}
	w.allReplay()
}

// This is the worst case: only the agent can stop the server in time, and it can't ask the keeper to do it.
func TestKeeperFrozenAndStoreCut(t *testing.T) {
	needsPostgres(t)
	w, primary, replicas := three(t)
	before := primary.agent.Snapshot()
	signal(t, primary.keeperPID(), syscall.SIGSTOP)
	w.store.Cut(string(primary.name), true)
	next := leaderOf(t, replicas)
	led := next.agent.Snapshot().Holder.Since
	// Check in /proc that the server was gone before the other member got the key.
	if _, err := os.Stat(fmt.Sprintf("/proc/%d", before.Postgres.State.PID)); err == nil {
		t.Errorf("the former primary (pid %d) still lives; the new one leads since %s", before.Postgres.State.PID, mono.Now().Sub(led))
	}
	w.store.Cut(string(primary.name), false)
	primary.await("rejoin", streaming)
	w.allReplay()
}

// A frozen keeper that an earlier run left behind is detected too.
func TestAgentStartedBesideAFrozenKeeper(t *testing.T) {
	needsPostgres(t)
	w := newWorld(t)
	n := w.add("pg01")
	n.await("bootstrap", leading)
	old := n.keeperPID()
	n.kill()
	signal(t, old, syscall.SIGSTOP)
	n.start()
	n.await("a keeper that answers", func(s *fsm.State) bool { return leading(s) && s.Keeper.Armed && s.Postgres.State.Ready })
	if pid := n.keeperPID(); pid == old {
		t.Errorf("the keeper is still %d", pid)
	}
	w.allReplay()
}

// A server that was started by hand has no keeper. It is adopted and stopped, because this agent didn't make it a
// primary (S5).
func TestServerStartedByHandIsTakenInCharge(t *testing.T) {
	needsPostgres(t)
	w, _, replicas := three(t)
	n := replicas[0]
	n.kill()
	pgtest.KillIn(t, n.data)
	pgtest.KillIn(t, n.run) // its keeper
	n.startByHand()
	n.start()
	n.await("a standby in charge of its keeper", func(s *fsm.State) bool { return streaming(s) && s.Keeper.Adopted })
	st, err := keeper.Peek(t.Context(), n.run)
	if err != nil || !st.Alive || !st.Adopted {
		t.Errorf("the keeper's status: %+v, %v", st, err)
	}
	w.allReplay()
}

// An operator moves the data to a larger volume, and leaves a symbolic link.
func TestTheKeeperFollowsAMovedDataDirectory(t *testing.T) {
	testset.OnlyAll(t)
	needsPostgres(t)
	w := newWorld(t)
	n := w.add("pg01")
	n.await("bootstrap", leading)
	before, moved := n.agent.Snapshot().Postgres.State.PID, n.data+"-moved"
	if err := errors.Join(os.Rename(n.data, moved), os.Symlink(moved, n.data)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pgtest.KillIn(t, moved) })
	signal(t, before, syscall.SIGINT)
	n.await("another primary that is guarded", func(s *fsm.State) bool {
		return leading(s) && s.Keeper.Armed && s.Postgres.State.Ready && s.Postgres.State.PID != before
	})
}

// startByHand does what an operator does who knows nothing of the agent.
func (n *node) startByHand() {
	n.t.Helper()
	out, err := command(filepath.Join(pgtest.BinDir(n.t), "pg_ctl"), "start", "-w", "-D", n.data,
		"-l", filepath.Join(n.run, "by-hand.log"), "-o", fmt.Sprintf("-p %d -c listen_addresses=127.0.0.1 -c cluster_name=demo", n.port))
	if err != nil {
		n.t.Fatalf("pg_ctl start: %v: %s", err, strings.TrimSpace(out))
	}
}

// The store is re-created in maintenance mode, so its revisions begin at 1 again. The agent's next run finds the same
// server, and must guard it although neither knows what happened (S3).
func TestAPrimaryThatOutlivedItsStoreIsGuarded(t *testing.T) {
	needsPostgres(t)
	p := member(t, "pg01")
	p.steady()
	p.start()
	p.leads()
	for i := range 10 {
		p.patch(fmt.Sprintf(`{"maximum_lag_on_failover": %d}`, i))
	}
	p.patch(`{"pause": true}`)
	guarded := func() (g keeper.Grant) {
		t.Helper()
		p.eventually("the keeper has a deadline", func() string {
			st, err := keeper.Peek(t.Context(), filepath.Join(p.dir, "r"))
			if err != nil || st.Armed == nil || st.Armed.Deadline <= mono.Now() {
				return fmt.Sprintf("%+v, %v", st, err)
			}
			g = *st.Armed
			return ""
		})
		return g
	}
	waived := func() {
		t.Helper()
		p.eventually("maintenance mode", func() string {
			if st, err := keeper.Peek(t.Context(), filepath.Join(p.dir, "r")); err != nil || st.Waived == nil {
				return fmt.Sprintf("%+v, %v", st, err)
			}
			return ""
		})
	}
	waived()
	signal(t, p.cmd.Process.Pid, syscall.SIGTERM)
	if code := p.exit(); code != 0 {
		t.Fatalf("exit code %d", code)
	}
	if err := os.RemoveAll(filepath.Join(p.dir, "raft")); err != nil {
		t.Fatal(err)
	}
	p.start()
	p.leads()
	waived() // the member remembers the mode, which the store has forgotten
	p.patch(`{"pause": null}`)
	guarded()

	signal(t, p.cmd.Process.Pid, syscall.SIGKILL)
	p.exit()
	last := guarded()
	p.start()
	p.leads()
	p.eventually("the next agent moves it on", func() string {
		if next := guarded(); next.Deadline <= last.Deadline {
			return fmt.Sprintf("%+v after %+v", next, last)
		}
		return ""
	})
	end(t, p, syscall.SIGTERM)
}
