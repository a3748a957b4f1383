package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// Worlds whose store is emptied or restored, and whose members return empty or are started by hand (S29, S61).

// waysBack are the ways in which a store goes back. Clients notice a new server, and accept it only in a new run. They
// notice nothing of a restore in place.
var waysBack = []string{
	"new server, lower revision", "new server, higher revision", "in place, equal revision", "in place, higher revision",
}

// goBack puts a backup, with its leases, in the store's place.
func (w *world) goBack(way string, to mem.Backup) {
	w.note("the store goes back: %s", way)
	at := w.store.Revision()
	switch {
	case strings.Contains(way, "lower"):
		at = 0
	case strings.Contains(way, "higher"):
		at += 1e6
	}
	if strings.HasPrefix(way, "new server") {
		w.generation++
	}
	w.store.RestoreAt(to, at)
	w.wentBack = true
	clear(w.decoded)
	for _, n := range w.nodes {
		n.seen, n.watch = 0, w.store.Client("watch-"+string(n.name)) // a client never goes back
	}
}

func emptyBackup() mem.Backup { return mem.New(nil).Backup() }

// inEachWay plays a story for each way back, with a synchronous standby and with a quorum.
func inEachWay(t *testing.T, story func(w *world, way string)) {
	for i, way := range waysBack {
		for j, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
			t.Run(fmt.Sprintf("%s/quorum=%v", way, m.quorum), func(t *testing.T) {
				story(syncWorld(t, 10*i+j, 3, m, "2s", 0), way)
			})
		}
	}
}

// third is the member that is neither of the two.
func (w *world) third(a, b *node) *node { return w.nodes[3-a.index-b.index] }

// rebuild gives a member a new host, without data and without a journal.
func (n *node) rebuild() {
	n.powerOff()
	n.pg.wipe()
	n.s = State{}
}

// keepsCluster fails if a server of another cluster accepts writes within that time.
func (w *world) keepsCluster(system events.SystemID, d time.Duration) {
	w.t.Helper()
	second := func(n *node) bool { return n.pg.writable() && n.pg.system != system }
	if w.run(d, func() bool { return slices.ContainsFunc(w.nodes, second) }) {
		w.fail("a second cluster accepts writes")
	}
}

func TestAnEmptyMemberCreatesNoSecondCluster(t *testing.T) {
	t.Parallel()
	for _, after := range []time.Duration{0, 300 * time.Millisecond, 2 * time.Second} {
		t.Run(after.String(), func(t *testing.T) {
			inEachWay(t, func(w *world, way string) {
				old := w.primary()
				rebuilt := w.third(old, w.named()[0])
				rebuilt.rebuild()
				w.outage(w.between(time.Second, 4*time.Second))
				w.run(5*time.Second, func() bool { return !old.offline })
				w.goBack(way, emptyBackup())
				w.after(after, rebuilt.start)
				w.keepsCluster(old.pg.system, 10*time.Second)
				w.keepsAll()
			})
		})
	}
}

// The members with data come too late. They keep their data, say what is wrong, and go on once the operator has removed
// the second cluster.
func TestMembersWithDataOutlastASecondCluster(t *testing.T) {
	t.Parallel()
	inEachWay(t, func(w *world, way string) {
		old, standby := w.primary(), w.named()[0]
		rebuilt := w.third(old, standby)
		rebuilt.rebuild()
		w.setOffline(old, true)
		w.setOffline(standby, true)
		w.expect("a demotion", func() bool { return w.primary() == nil })
		safe := w.safe
		w.safe, w.syncOn = nil, false
		w.goBack(way, emptyBackup())
		rebuilt.start()
		w.expect("a second cluster", func() bool { return rebuilt.s.Phase == Leading })
		w.setOffline(old, false)
		w.setOffline(standby, false)
		w.run(10*time.Second, nil)
		for _, n := range []*node{old, standby} {
			if !n.up || !strings.Contains(n.s.Last.Status, "system ID mismatch") || n.s.Member().Barred == "" {
				w.fail("%s does not say what is wrong", n.name)
			}
		}
		rebuilt.rebuild()
		w.safe, w.syncOn = safe, true
		w.store.Forget()
		w.after(time.Second, rebuilt.start)
		w.keepsAll()
	})
}

// The cluster is re-created on purpose. A member of the former one returns with its data, and with a higher term.
func TestAMemberOfAFormerClusterBlocksNoFailover(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1}, "2s", 0)
	r := w.byRole()
	r[2].powerOff()
	r[2].s.Memory.Term += 100
	r[0].rebuild()
	r[1].rebuild()
	w.safe, w.syncOn, w.lastPromoted = nil, false, nil
	w.run(3*time.Second, nil)
	w.store.Forget()
	r[0].start()
	r[1].start()
	w.run(3*time.Second, nil)
	w.synchronous(true)
	w.run(3*time.Second, nil)
	r[2].start()
	w.run(3*time.Second, nil)
	old := w.primary()
	old.powerOff()
	if w.successor(old, 20*time.Second) == nil {
		w.fail("no failover")
	}
}

// The backup's leader key is on a lease that its member still renews.
func TestARestoredLeaderKeyIsNoHandOver(t *testing.T) {
	t.Parallel()
	inEachWay(t, func(w *world, way string) {
		old, next := w.primary(), w.named()[0]
		backup := w.store.Backup()
		old.take(events.SwitchoverRequested{ID: "s", From: old.name, To: next.name})
		w.expect("the switchover", func() bool { return w.primary() == next && w.inSync() })
		old.pg.slow = w.now.Add(time.Hour)
		w.cut[[2]int{min(old.index, next.index), max(old.index, next.index)}] = true
		w.run(3*time.Second, nil)
		next.powerOff()
		w.peace()
		old.pg.slow = 0
		w.goBack(way, backup)
		w.run(8*time.Second, nil)
		next.start()
		w.keepsAll()
	})
}

// The same member was cut off while another one led, so that only its peers know of the later term.
func TestALeaderThatMissedItsSuccessorAsksTheOthers(t *testing.T) {
	for i, way := range waysBack {
		t.Run(way, func(t *testing.T) {
			w := syncWorld(t, i, 3, modes{count: 1}, "2s", 0)
			old, backup := w.primary(), w.store.Backup()
			w.isolate(old, true)
			w.setOffline(old, true)
			next := w.successor(old, 20*time.Second)
			w.expect("a synchronous standby", func() bool { return len(w.named()) == 1 && w.named()[0] != old })
			w.run(time.Second, nil)
			next.powerOff()
			w.goBack(way, backup)
			w.isolate(old, false)
			w.peace()
			w.run(8*time.Second, nil)
			next.start()
			w.keepsAll()
		})
	}
}

// The backup's sync key names a member that has been down since. The one that replaced it is up.
func TestAnyRestoreIsNoticed(t *testing.T) {
	for i, way := range waysBack {
		t.Run(way, func(t *testing.T) {
			w := syncWorld(t, i, 3, modes{count: 1}, "2s", 0)
			old, backup := w.primary(), w.store.Backup()
			stale := w.staleStandby()
			old.powerOff()
			w.goBack(way, backup)
			stale.start()
			w.staysLeaderless(15 * time.Second)
			old.start()
			w.keepsAll()
		})
	}
}

// With all members up, a store that goes back costs no row and less than a ttl. Settings and sync key are rewritten.
func TestAStoreThatGoesBackUnderAHealthyClusterCostsLittle(t *testing.T) {
	t.Parallel()
	for i, way := range waysBack {
		for _, to := range []string{"empty", "backup"} {
			t.Run(way+"/"+to, func(t *testing.T) {
				w := newWorld(t, uint64(i), 3, args{"ttl": "10s"})
				w.calm = true
				w.run(30*time.Second, w.healthy)
				backup := map[string]mem.Backup{"empty": emptyBackup(), "backup": w.store.Backup()}[to]
				w.synchronous(true)
				w.run(20*time.Second, w.inSync)
				w.run(time.Second, nil)
				w.goBack(way, backup)
				if w.run(40*time.Second, func() bool { return w.now.Sub(w.wrote) > 10*time.Second }) {
					w.fail("no writes for a ttl")
				}
				w.keepsAll()
				if v := w.keys(); !strings.Contains(string(v.Config.Raw), `"synchronous_mode":true`) || w.primary().s.storeOutdated() {
					w.fail("the keys are not rebuilt: %+v", v)
				}
			})
		}
	}
}

// A member that knew a later term returns to a cluster that has gone on from a backup. It accepts that cluster's term,
// or it would doubt every later failover.
func TestAMemberThatKnewBetterJoinsTheClusterThatWentOn(t *testing.T) {
	w := newWorld(t, 1, 3, args{})
	w.calm = true
	w.run(30*time.Second, w.healthy)
	late := w.byRole()[1]
	late.powerOff()
	late.s.Memory.Term += 100
	late.start()
	w.expect("its stream", w.healthy)
	w.run(2*late.set.LoopWait, nil)
	if late.s.storeOutdated() {
		w.fail("it keeps its doubt")
	}
}

// Standbys begin terms while the leader's watch stalls. The leader's next write of the sync key must not lower the term.
func TestALeaderWithAnOldViewLowersNoTerm(t *testing.T) {
	w := syncWorld(t, 1, 4, modes{count: 1}, "10s", 0)
	old, standby := w.primary(), w.named()[0]
	old.deaf = w.now.Add(time.Minute)
	for range 3 {
		was := w.keys().Term.Number
		w.write(dcs.Put(dcs.KeyConfig, []byte(w.config(false))))
		w.expect("a new term", func() bool { return w.keys().Term.Number > was })
		w.run(100*time.Millisecond, nil)
	}
	high := w.keys().Term.Number
	standby.powerOff()
	if w.run(5*time.Second, func() bool { return w.keys().Term.Number < high }) || slices.Contains(w.named(), standby) {
		w.fail("the term was lowered, or the standby is not replaced")
	}
}

func TestABackupsFailoverRequestIsNotCarriedOut(t *testing.T) {
	t.Parallel()
	inEachWay(t, func(w *world, way string) {
		first, second := w.primary(), w.named()[0]
		w.write(dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{Candidate: second.name})))
		backup := w.store.Backup()
		w.expect("the failover", func() bool { return w.primary() == second && w.inSync() })
		w.write(dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{Candidate: first.name})))
		w.expect("the way back", func() bool { return w.primary() == first && w.inSync() })
		w.run(time.Second, nil)
		w.goBack(way, backup)
		w.stepped = func(n *node, _, after State, _ events.Entry, _ Decision) {
			// Until PostgreSQL has been observed, a member can't know that the store is behind. It does nothing with a request then.
			if after.request().Pending() && (after.Phase != Init || after.Postgres.Known) {
				w.fail("%s acts on the backup's request", n.name)
			}
		}
		w.run(10*time.Second, nil)
		w.keepsAll()
	})
}

func TestAnEmptyMemberCreatesNoSecondClusterInMaintenanceMode(t *testing.T) {
	w := syncWorld(t, 1, 3, modes{count: 1}, "10s", 0)
	old := w.primary()
	system := old.pg.system
	w.maintenance(true)
	w.run(3*time.Second, nil)
	old.rebuild()
	w.goBack(waysBack[0], emptyBackup())
	w.after(4*time.Second, old.start)
	w.keepsCluster(system, 15*time.Second)
}

// startByHand starts a primary without an agent.
func (n *node) startByHand() {
	n.pg.start(false)
	n.pg.ready, n.pg.rogue, n.pg.upstream = true, n.w.now, nil
}

// The leader's successor has died too, and the store knows of neither.
func TestAFormerPrimaryIsNotAdoptedInAStoreThatIsBehind(t *testing.T) {
	for i, way := range waysBack {
		t.Run(way, func(t *testing.T) {
			w := syncWorld(t, i, 3, modes{count: 1}, "2s", 0)
			old, backup := w.primary(), []mem.Backup{w.store.Backup(), emptyBackup()}[i%2]
			old.powerOff()
			next := w.successor(old, 20*time.Second)
			w.expect("a synchronous standby", func() bool { return len(w.named()) == 1 && w.named()[0] != old })
			w.run(time.Second, nil)
			next.powerOff()
			w.goBack(way, backup)
			w.run(8*time.Second, nil)
			old.startByHand()
			old.start()
			w.run(8*time.Second, nil)
			next.start()
			w.keepsAll()
		})
	}
}

func failsafeWorld(t *testing.T, seed int) *world {
	w := newWorld(t, uint64(seed), 2, args{"failsafe_mode": "", "ttl": "4s"})
	w.calm = true
	w.run(30*time.Second, w.healthy)
	w.synchronous(true)
	w.run(20*time.Second, w.inSync)
	w.run(5*time.Second, nil) // until the failsafe key names both
	return w
}

// The primary alone has lost the store, and its key has expired. A standby that restarts finds it again.
func TestAStandbyFollowsThePrimaryThatHasItsPromise(t *testing.T) {
	for _, how := range []string{"crash", "restart", "agent"} {
		t.Run(how, func(t *testing.T) {
			w := failsafeWorld(t, 1)
			old, standby := w.primary(), w.named()[0]
			w.setOffline(old, true)
			w.run(8*time.Second, nil)
			switch how {
			case "restart":
				standby.take(events.RestartRequested{ID: "r"})
			case "agent":
				standby.kill()
				standby.pg.die(false, false)
				standby.start()
			default:
				standby.pg.die(false, false)
			}
			w.run(3*time.Second, nil)
			acked := old.pg.acked
			if !w.run(time.Second, func() bool { return old.pg.acked > acked }) {
				w.fail("commits hang")
			}
		})
	}
}

func TestAPrimaryInFailsafeModeRebuildsTheKeys(t *testing.T) {
	for i, way := range waysBack {
		t.Run(way, func(t *testing.T) {
			w := failsafeWorld(t, i)
			old := w.primary()
			w.outage(6 * time.Second)
			w.run(6*time.Second, nil)
			w.goBack(way, emptyBackup())
			if w.run(8*time.Second, func() bool { return !old.pg.writable() }) {
				w.fail("the primary was stopped")
			}
			if v := w.keys(); v.Leader.Name != old.name || v.Initialize.SystemID != old.pg.system || !w.inSync() {
				w.fail("the keys are not rebuilt: %+v", v)
			}
		})
	}
}

// All hosts are down. The leader gets older data, and its server is started by hand before any agent.
func TestOlderDataThatIsStartedByHandDoesNotLead(t *testing.T) {
	t.Parallel()
	for i, way := range waysToReplace[1:] {
		for _, mode := range []string{"synchronous", "asynchronous", "its lease lives"} {
			t.Run(way+"/"+mode, func(t *testing.T) {
				w := syncWorld(t, i, 3, modes{count: 1}, map[bool]string{true: "30s", false: "2s"}[mode == "its lease lives"], 0)
				old := w.primary()
				w.takeBackup()
				before := old.snapshot()
				if mode == "asynchronous" {
					w.synchronous(false)
				}
				w.run(5*time.Second, nil)
				row := written{by: old.name, branch: old.pg.branch, lsn: old.pg.lsn}
				w.expect("copies of the row", func() bool { return w.copied(row) })
				for _, n := range w.nodes {
					n.kill()
					n.pg.die(false, false)
				}
				w.run(5*time.Second, nil)
				old.replace(way, before)
				old.startByHand()
				for _, n := range w.nodes {
					n.start()
				}
				if !w.heals() || !w.primary().pg.has(row) {
					w.fail("no healthy cluster that has the row")
				}
			})
		}
	}
}

// The store goes back to any earlier moment, while members come and go. One member that has followed the cluster stays
// up.
func TestNothingAcknowledgedIsLostWhenTheStoreGoesBack(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 110000+seed, 3+seed%2, modes{count: 1, quorum: seed%4 >= 2}, "2s", time.Duration(seed%3/2)*time.Second)
			backups := []mem.Backup{emptyBackup(), w.store.Backup()}
			for range 2 {
				for range 1 + w.pick(3) {
					w.after(w.between(0, 2*time.Second), func() { backups = append(backups, w.store.Backup()) })
					w.changeRoles()
					w.run(3*time.Second, nil)
				}
				w.expect("a primary", func() bool { return w.primary() != nil })
				w.run(time.Second, nil)
				if w.pick(3) > 0 && slices.ContainsFunc(w.nodes, func(n *node) bool { return n.up && n.pg.streaming }) {
					w.primary().powerOff()
				}
				w.goBack(waysBack[w.pick(len(waysBack))], backups[w.pick(len(backups))])
				for _, n := range w.nodes {
					w.after(w.between(0, 8*time.Second), n.start)
				}
				w.run(8*time.Second, nil)
				w.keepsAll()
				w.run(time.Second, nil)
			}
		})
	}
}

// changeRoles has the leader or the synchronous standby replaced, unless that would leave the primary alone.
func (w *world) changeRoles() {
	p, named := w.primary(), w.named()
	up := slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.up })
	switch kind := w.pick(3); {
	case p == nil || len(named) == 0:
	case kind == 0 || len(up) < 3:
		p.take(events.SwitchoverRequested{ID: "s", From: p.name})
	case kind == 1:
		p.powerOff()
	default:
		named[w.pick(len(named))].powerOff()
	}
}
