package consul

import (
	"context"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A leader that was frozen for longer than a session lasts, and was replaced, finds the session expired by its own
// clock when it resumes. It cannot end the session, because that needs a majority.
func TestThawedLeaderEndsNoSession(t *testing.T) {
	if testing.Short() {
		t.Skip("real servers and ten seconds")
	}
	t.Parallel()
	f := freeze(t)
	f.renewUntil(time.Now().Add(3 * time.Second))
	if f.lost != nil {
		t.Errorf("%v after the thaw: %v", f.lostAfter, f.lost)
	}
}

// frozen is a cluster whose first leader has just thawed, and a session that was renewed with
// its successor all the while.
type frozen struct {
	*testing.T
	store     *Store
	client    *api.Client
	old       string // the thawed server's node name
	lease     dcs.Lease
	renewed   time.Time
	thawed    time.Time
	lost      error
	lostAfter time.Duration
}

func freeze(t *testing.T) *frozen {
	c := newThree(t, nil)
	f := &frozen{T: t}
	leader := f.connect(c)
	f.lease = mustGrant(t, f.store, 6*time.Second) // gone after 6 s, renewed for 3
	f.renewed = time.Now()
	mustCommit(t, f.store, leased(dcs.KeyLeader, "pg01", f.lease))
	if err := c.servers[leader].Signal(syscall.SIGSTOP, false); err != nil {
		t.Fatal(err)
	}
	overdue := time.Now().Add(7 * time.Second) // by the frozen one's clock
	f.renewUntil(overdue)
	// The last renewal before then may have failed temporarily.
	for end := overdue.Add(20 * time.Second); f.lost == nil && f.renewed.Before(overdue) && time.Now().Before(end); {
		f.renewUntil(time.Now().Add(100 * time.Millisecond))
	}
	if f.lost != nil || f.renewed.Before(overdue) {
		t.Fatalf("the session could not be renewed with the successor: %v", f.lost)
	}
	if err := c.servers[leader].Signal(syscall.SIGCONT, false); err != nil {
		t.Fatal(err)
	}
	f.thawed = time.Now()
	return f
}

// connect uses a server that does not lead, and returns the one that does. That may change while servers start on a
// busy host.
func (f *frozen) connect(c *cluster) int {
	f.Helper()
	for ctx := limited(f.T); ; {
		leader, err := c.Leader(ctx)
		if err != nil {
			f.Fatal(err)
		}
		other := c.servers[(leader+1)%3]
		f.old, f.store = c.servers[leader].Name(), opened(f.T, Config{Host: other.HTTP, Timeout: time.Second})
		if f.client, err = api.NewClient(&api.Config{Address: other.HTTP, Scheme: "http"}); err != nil {
			f.Fatal(err)
		}
		usable(f.T, f.store)
		if now, err := c.Leader(ctx); err == nil && now == leader {
			return leader
		}
	}
}

// renewUntil renews all the time, and notes when the session was lost in spite of it.
func (f *frozen) renewUntil(end time.Time) {
	for time.Now().Before(end) && f.lost == nil {
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		sent := time.Now()
		_, err := f.store.Renew(ctx, f.lease.ID)
		cancel()
		switch {
		case err == nil:
			f.renewed = sent
		case errors.Is(err, dcs.ErrRefused):
			f.lost, f.lostAfter = err, time.Since(f.thawed)
		}
		pause(50 * time.Millisecond)
	}
}

// This shows a guarantee that Consul does not keep. A leader that failed to end a session retries after 10, 30, 70 …
// seconds, without checking whether the session was renewed elsewhere. If it leads again by then, the session ends.
// This backs the exception in docs/guarantees.md. What the test requires is that both the renewal and the watch notice
// at once.
func TestLeaderAgainMayEndASession(t *testing.T) {
	if testing.Short() {
		t.Skip("real servers and twenty seconds")
	}
	testset.OnlyAll(t)
	t.Parallel()
	f := freeze(t)
	ctx, cancel := context.WithCancel(limited(t))
	defer cancel()
	w, err := f.store.Watch(ctx)
	if err != nil {
		t.Fatal(err)
	}
	f.leadAgain()
	f.renewUntil(f.thawed.Add(13 * time.Second))
	if f.lost == nil {
		t.Logf("this version of Consul didn't end a session that was renewed")
		return
	}
	t.Logf("a session that was renewed %v before was ended by the leader that had been frozen, %v after it thawed",
		time.Since(f.renewed).Round(time.Millisecond), f.lostAfter.Round(time.Millisecond))
	began := time.Now()
	until(t, w, "no leader key", func(v dcs.View) bool { _, found := v.Get(dcs.KeyLeader); return !found })
	if took := time.Since(began); took > time.Second {
		t.Errorf("the watch showed it %v after the renewal", took)
	}
}

// leadAgain makes the thawed server the leader, once the others know it again.
func (f *frozen) leadAgain() {
	f.Helper()
	var err error
	for end := time.Now().Add(8 * time.Second); time.Now().Before(end); {
		f.renewUntil(time.Now().Add(200 * time.Millisecond))
		var peers *api.RaftConfiguration
		if peers, err = f.client.Operator().RaftGetConfiguration(nil); err != nil {
			continue
		}
		for _, s := range peers.Servers {
			if s.Node == f.old && s.Leader {
				return
			}
			if s.Node == f.old {
				_, err = f.client.Operator().RaftLeaderTransfer(s.ID, nil)
			}
		}
	}
	f.Fatalf("the thawed server can't be made the leader again: %v", err)
}
