package synchronous

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Two members on etcd, without strict mode, go through an event while PostgreSQL has a trouble. The standby must become
// synchronous again. Then the primary's host dies with the same trouble, and the standby must take over with every
// acknowledged row.
func TestTwoMembersOnABadDay(t *testing.T) {
	testset.OnlyAll(t)
	all := []trouble{longCheckpoint, noFreeConnection, lockedCatalog, heldReplay}
	for _, event := range []struct {
		name     string
		happens  func(*pair)
		troubles []trouble
	}{
		{"switchover", (*pair).switchover, all},
		{"restart", (*pair).restart, all},
		{"both stop and boot", func(p *pair) { p.bothStop(); p.bothBoot() }, all},
		{"both stop and the standby boots", func(p *pair) { p.bothStop(); p.standbyBootsAlone() }, all},
		{"failover", (*pair).failover, all},
		{"power fails and both boot", func(p *pair) { p.powerFails(); p.bothBoot(); p.freesTemplate() }, []trouble{lockedCatalog}},
		{"power fails and the standby boots", func(p *pair) { p.powerFails(); p.standbyBootsAlone() }, []trouble{lockedCatalog}},
		{"standby restarts", (*pair).standbyRestarts, []trouble{noFreeConnection}},
		{"former primary leaves", (*pair).formerPrimaryLeaves, []trouble{longCheckpoint}},
	} {
		for _, with := range event.troubles {
			for _, mode := range []string{"on", "quorum"} {
				t.Run(event.name+","+string(with)+","+mode, func(t *testing.T) {
					testcluster.Parallel(t)
					o := sandbox.Options{TTL: 20 * time.Second, LoopWait: 2 * time.Second, RetryTimeout: 5 * time.Second}
					if event.name == "restart" { // commits must not wait that long for a standby
						o.TTL, o.RetryTimeout = 85*time.Second, 40*time.Second
					}
					if mode == "quorum" {
						o.Shared = quorumMode
					}
					p := startPair(t, o, with)
					p.beginTrouble()
					p.step(event.name)
					event.happens(p)
					p.protected()
					p.beginTrouble()
					p.step("the primary's host dies")
					p.primaryDies()
					p.pool.drain() // reading the rows needs a login
					p.hasAllRows(p.Leader)
				})
			}
		}
	}
}

// pair is a cluster of two. Its checks ask the store, the agents and the writers, because PostgreSQL may take no login.
type pair struct {
	*cluster
	standby *sandbox.Node
	troubles
}

func (p *pair) step(what string) {
	p.T.Helper()
	p.T.Logf("%s %s", time.Now().UTC().Format("15:04:05.000"), what)
}

// succeeds runs a command, which must print the words.
func (p *pair) succeeds(words string, args ...string) {
	p.T.Helper()
	if out := p.regent(p.Leader, args...); !strings.Contains(out, words) {
		p.T.Fatalf("%s: %s", args, out)
	}
}

// protected waits until the standby streams, and is synchronous both before and after some commits.
func (p *pair) protected() {
	p.T.Helper()
	named := func() bool {
		v := p.view()
		m, _ := v.Member(events.NodeName(p.standby.Name()))
		return p.keyIsWhole(v) && m.State == "running" && m.ReplicationState == "streaming"
	}
	p.Await("the standby streams, and the sync key names it", func() bool {
		if !named() {
			return false
		}
		p.goesOn(p.Leader)
		return named()
	})
	p.step("the standby is synchronous")
}

// tookOver waits until the standby acknowledges commits, and exchanges the roles.
func (p *pair) tookOver() {
	p.T.Helper()
	p.goesOn(p.standby)
	p.Leader, p.standby = p.standby, p.Leader
	p.step(p.Leader.Name() + " has taken over")
}

// blocksAtMost checks for how long the primary acknowledges nothing, during an act and after it.
func (p *pair) blocksAtMost(limit time.Duration, act func()) {
	p.T.Helper()
	from := time.Since(p.origin)
	act()
	p.goesOn(p.Leader)
	gap := p.writers[p.Leader].Log().LongestGap(from, time.Since(p.origin)).Length().Round(time.Millisecond)
	p.T.Logf("no commit was acknowledged for %s", gap)
	if testset.Timed() && gap > limit {
		p.T.Errorf("that is longer than %s", limit)
	}
}

func (p *pair) primaryDies() {
	p.T.Helper()
	p.kill(p.Leader)
	p.tookOver()
	p.firstCheckpointLasts()
}

// The former primary needs no rewind, so no trouble may keep it from becoming synchronous.
func (p *pair) switchover() {
	p.stopsPrimary(func() {
		p.succeeds("Successfully switched over", "switchover", "--force", "--candidate", p.standby.Name())
	})
	p.tookOver()
	p.protected()
	p.firstCheckpointLasts()
}

func (p *pair) restart() {
	const forStandby, forRestart = 10 * time.Second, 6 * time.Second
	p.blocksAtMost(forStandby+forRestart, func() {
		p.stopsPrimary(func() { p.succeeds("Success: restart", "restart", "demo", p.Leader.Name(), "--force") })
	})
	if p.trouble == heldReplay {
		// PostgreSQL connects again only when replay has caught up. Until then the primary commits alone.
		if key := p.view().Sync; len(key.Standbys) > 0 {
			p.T.Fatalf("the sync key names a standby that cannot stream: %+v", key)
		}
		p.easeTrouble()
	}
}

// bothStop sends both agents SIGTERM, as a UPS does.
func (p *pair) bothStop() {
	p.stopsPrimary(func() {
		p.Must(p.Leader.TellAgentToEnd())
		p.Must(p.standby.TellAgentToEnd())
		p.Must(p.Leader.AwaitAgentEnd(p.Ctx))
	})
	p.Must(p.standby.AwaitAgentEnd(p.Ctx))
}

// powerFails returns when the leader lock has expired. So each server will start as a standby, and replay a lock on a catalog
// before its agent has a session.
func (p *pair) powerFails() {
	p.kill(p.Nodes()...)
	p.Await("the leader lock expires", func() bool { v := p.view(); return v.Revision != 0 && !v.Leader.Locked() })
}

// freesTemplate checks that the agent, which has evaded such a lock in template1, keeps no session there on the primary.
func (p *pair) freesTemplate() {
	p.goesOn(p.Leader)
	p.Must(p.exec(p.Leader, "CREATE DATABASE another"))
}

// Either member may lead afterwards.
func (p *pair) bothBoot() {
	p.Must(p.PowerOn())
	leads := func(n *sandbox.Node) bool { return p.health(n, "/primary") == http.StatusOK }
	p.Await("a member leads", func() bool { return leads(p.Leader) || leads(p.standby) })
	if leads(p.standby) {
		p.tookOver()
		p.formerPrimaryReturns()
	}
}

func (p *pair) standbyBootsAlone() {
	p.step("the standby's host boots")
	p.Must(p.standby.PowerOn())
	p.tookOver()
	p.formerPrimaryReturns()
}

func (p *pair) failover() {
	p.primaryDies()
	p.formerPrimaryReturns()
}

// The former primary may have WAL that its successor lacks. pg_rewind needs a login, and the end of the successor's first
// checkpoint. So those two troubles have to ease, and commits must go on until they do.
func (p *pair) formerPrimaryReturns() {
	p.Must(p.standby.PowerOn())
	p.blocksAtMost(5*time.Second, func() {
		p.throughout(4*time.Second, "the successor leads", func() bool { return p.health(p.Leader, "/primary") == http.StatusOK })
	})
	p.easeTrouble()
}

// The sync key has to change twice.
func (p *pair) standbyRestarts() {
	p.standbyLeaves()
	p.Must(p.standby.PowerOn())
}

// Commits can stop waiting for a standby only while the checkpointer reads its configuration.
func (p *pair) formerPrimaryLeaves() {
	p.switchover()
	p.standbyLeaves()
	p.firstCheckpointLasts()
	p.Must(p.standby.PowerOn())
}

func (p *pair) standbyLeaves() {
	p.blocksAtMost(3*time.Second, func() { p.Must(p.standby.StopAgent(p.Ctx)) })
	if key := p.view().Sync; len(key.Standbys) > 0 {
		p.T.Fatalf("the sync key names a standby that is stopped: %+v", key)
	}
}
