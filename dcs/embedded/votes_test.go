package embedded

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"
)

// A leader makes a server a voter, and dies before the third server learns of it. The two survivors are a majority and
// must elect a leader, although one has a shorter log and does not know the other as a voter.
func TestAVoterThatOthersHaveNotHeardOfIsElected(t *testing.T) {
	slow(t)
	c := newCluster(t, 3).startAll()
	leader := c.leader()
	newcomer := c.follower(leader)
	uninformed := 3 - leader - newcomer
	r := c.nodes[leader].store.raft
	id := c.nodes[newcomer].store.raftDir.id
	voters := func(i int) int {
		n := 0
		for _, s := range c.nodes[i].store.configuration().Servers {
			if s.Suffrage == raft.Voter {
				n++
			}
		}
		return n
	}
	if err := r.DemoteVoter(id, 0, waitLimit).Error(); err != nil {
		t.Fatal(err)
	}
	eventually(t, "both know that the newcomer has no vote", func() bool { return voters(uninformed) == 2 && voters(newcomer) == 2 })
	c.net.setCut(c.nodes[leader].cfg.SelfAddr, c.nodes[uninformed].cfg.SelfAddr, true)
	added := r.AddVoter(id, raft.ServerAddress(c.nodes[newcomer].cfg.SelfAddr), 0, waitLimit)
	// What the newcomer confirms before raft counts its vote is forgotten. Only a further entry gets the change committed
	// then; where members renew leases one comes soon.
	if err := errors.Join(r.Barrier(waitLimit).Error(), added.Error()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the newcomer knows that it has a vote", func() bool { return voters(newcomer) == 3 })
	if got := voters(uninformed); got != 2 {
		t.Fatalf("the one that was cut off knows %d voters, want 2", got)
	}
	c.kill(leader)
	c.put(c.nodes[uninformed].store, "k", "1", "")
	if got := voters(uninformed); got != 3 {
		t.Errorf("after the election it knows %d voters, want 3", got)
	}
}

func TestStrangersAreIntroduced(t *testing.T) {
	known := raft.Configuration{Servers: []raft.Server{
		{ID: "a", Suffrage: raft.Nonvoter}, {ID: "b", Suffrage: raft.Voter}, {ID: "c", Suffrage: raft.Voter},
	}}
	for _, tt := range []struct {
		from, as string
		known    raft.Configuration
	}{
		{"c", "c", known},
		{"a", "b", known},
		{"stranger", "b", known},
		{"stranger", "stranger", raft.Configuration{}},
	} {
		header := raft.RPCHeader{ID: []byte(tt.from), Addr: []byte("there")}
		vote, ask := &raft.RequestVoteRequest{RPCHeader: header}, &raft.RequestPreVoteRequest{RPCHeader: header}
		introduce(candidateOf(vote), tt.known)
		introduce(candidateOf(ask), tt.known)
		if string(vote.ID) != tt.as || string(ask.ID) != tt.as || string(vote.Addr) != "there" {
			t.Errorf("%s passed as %s and %s (at %s), want %s", tt.from, vote.ID, ask.ID, vote.Addr, tt.as)
		}
	}
	if candidateOf(&raft.AppendEntriesRequest{ID: []byte("stranger")}) != nil {
		t.Error("a leader counts as a candidate")
	}
}

func TestACandidateAtAnothersAddressDoesNotGetItsVote(t *testing.T) {
	known := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "one:1"}, {ID: "b", Address: "two:1"}}}
	for id, want := range map[string]string{"a": "one:1", "b": "b"} {
		req := &raft.RequestVoteRequest{RPCHeader: raft.RPCHeader{ID: []byte(id), Addr: []byte("one:1")}}
		introduce(candidateOf(req), known)
		if string(req.Addr) != want {
			t.Errorf("a vote for %s is recorded as %s", id, req.Addr)
		}
	}
}
