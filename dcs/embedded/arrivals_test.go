package embedded

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// A voter that was down for long can commit as soon as it is back. Writes continue even if the third voter leaves at
// that moment.
func TestAVoterThatReturnsIsSentTheLogAtOnce(t *testing.T) {
	testset.OnlyAll(t)
	slow(t)
	c := newCluster(t, 3).startAll()
	leader := c.leader()
	away := c.follower(leader)
	leaving := 3 - leader - away
	store := c.nodes[leader].store
	c.kill(away)
	// The longer a voter is down, the longer raft's own pauses get: five seconds after an absence of six.
	for until := time.Now().Add(6 * time.Second); time.Now().Before(until); {
		c.put(store, "k", "1", "")
		routines.Pause(context.Background(), 20*time.Millisecond)
	}
	c.start(away)
	eventually(t, "heartbeats reach the voter", func() bool {
		_, id := c.nodes[away].store.raft.LeaderWithID()
		return id != ""
	})
	began := time.Now()
	c.kill(leaving)
	c.put(c.nodes[leader].store, "k", "2", "")
	took := time.Since(began)
	t.Logf("the next write took %v", took.Round(time.Millisecond))
	if took > 3*time.Second && testset.Timed() { // raft's own pause would take almost four
		t.Errorf("with the third voter gone, the next write took %v", took)
	}
}

// A voter that trusted a deposed leader's heartbeats would refuse its vote to every candidate.
func TestWhoDoesNotLeadSendsNoHeartbeats(t *testing.T) {
	c := newCluster(t, 3).startAll()
	leader := c.leader()
	follower := c.follower(leader)
	other := 3 - leader - follower
	heartbeat := func(from int) error {
		s := c.nodes[from].store
		servers := configurationOf(s.raft).Servers
		i := slices.IndexFunc(servers, func(server raft.Server) bool { return server.ID == c.nodes[other].store.transport.self })
		args := &raft.AppendEntriesRequest{
			ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(s.transport.self),
			Addr: []byte(c.nodes[from].cfg.SelfAddr),
			Term: s.raft.CurrentTerm(),
		}
		return s.transport.AppendEntries(servers[i].ID, servers[i].Address, args, &raft.AppendEntriesResponse{})
	}
	if err := heartbeat(leader); err != nil {
		t.Errorf("the leader's heartbeat: %v", err)
	}
	if err := heartbeat(follower); !errors.Is(err, errDeposed) {
		t.Errorf("a follower's heartbeat: %v", err)
	}
}
