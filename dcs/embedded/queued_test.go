package embedded

import "testing"

// A local view's age counts from what the state machine has applied, not from what raft has queued for it.
func TestAViewIsAsOldAsTheMachineIsBehind(t *testing.T) {
	c := newCluster(t, 3).startAll()
	leader := c.leader()
	store := c.nodes[c.follower(leader)].store
	c.put(c.nodes[leader].store, "k", "1", "")
	eventually(t, "the follower knows its age", func() bool { return store.localView().Age >= 0 })

	store.replica.mu.Lock() // block the state machine
	unlocked := false
	defer func() {
		if !unlocked {
			store.replica.mu.Unlock()
		}
	}()
	c.put(c.nodes[leader].store, "k", "2", "")
	entry := c.nodes[leader].store.replica.newest().index
	// Until the follower hears of the commit, its age may be wrong by the transit time of a request.
	eventually(t, "raft counts the entry as applied", func() bool { return store.raft.AppliedIndex() >= entry })
	told := store.cfg.now()
	eventually(t, "the follower hears more", func() bool {
		store.transport.heard.mu.Lock()
		defer store.transport.heard.mu.Unlock()
		return store.transport.heard.at > told
	})
	if since, _ := store.knownSince(); since > told {
		t.Errorf("the copy lacks an entry and claims to be complete as of %v after it heard of it", since.Sub(told))
	}
	store.replica.mu.Unlock()
	unlocked = true
	eventually(t, "the copy has caught up", func() bool {
		since, ok := store.knownSince()
		return ok && since > told
	})
}

func TestOnlyAnAppliedCommitIndexMakesAViewYounger(t *testing.T) {
	for name, commit := range map[string]uint64{"an overtaken request": 5, "a heartbeat": 0} {
		t.Run(name, func(t *testing.T) {
			var heard contact
			heard.note(100, 5, 5)
			heard.note(200, 6, 5)
			heard.note(300, commit, 5)
			if at, ok := heard.since(5); !ok || at != 100 {
				t.Errorf("without entry 6 the copy is complete as of %d (known: %v), want 100", at, ok)
			}
			heard.note(400, 0, 5)
			if at, ok := heard.since(6); !ok || at < 200 || at > 300 {
				t.Errorf("with entry 6 the copy is complete as of %d (known: %v), want 200 to 300", at, ok)
			}
		})
	}
}
