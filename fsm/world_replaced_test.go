package fsm

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

// Worlds in which the data behind a name in the sync key is replaced or goes back (S36).

// wipe empties the data directory.
func (p *server) wipe() {
	p.node.w.note("%s data directory removed", p.node.name)
	p.die(false, false)
	p.data, p.branch, p.system, p.id, p.harm = false, nil, "", "", harm{}
}

// snapshot is a member's disks at one moment.
type snapshot struct {
	data    server
	journal State
}

func (n *node) snapshot() snapshot { return snapshot{*n.pg, n.s} }

// putBack replaces the data volume of a node that is off, and perhaps the agent's files with it.
func (n *node) putBack(s snapshot, journal bool) {
	n.w.note("%s is put back to %d, its journal too: %v", n.name, s.data.lsn, journal)
	p, d := n.pg, s.data
	p.data, p.system, p.id, p.branch, p.lsn, p.vouched, p.signal = true, d.system, d.id, d.branch, d.lsn, d.vouched, d.signal
	if journal {
		n.s = s.journal
	}
}

// takeBackup has members restore the primary as it is now whenever they have no data and no leader.
func (w *world) takeBackup() {
	w.backup = new(*w.primary().pg)
	for _, n := range w.nodes {
		n.set.Restores = true
		n.take(events.ConfigChanged{Settings: n.set})
	}
}

// replace gives a node that is off older data, in one of the ways that there are.
func (n *node) replace(way string, s snapshot) {
	switch way {
	case "emptied": // its agent restores the backup
		n.pg.wipe()
	case "restored":
		n.w.note("%s is restored by hand", n.name)
		n.pg.copyFrom(n.w.backup)
	default:
		n.putBack(s, way == "machine snapshot")
	}
}

var waysToReplace = []string{"emptied", "restored", "volume snapshot", "machine snapshot"}

// named are the standbys in the sync key.
func (w *world) named() (out []*node) {
	for _, name := range w.keys().Sync.Standbys {
		out = append(out, w.node(name))
	}
	return out
}

// staysLeaderless fails if any member accepts writes within that time.
func (w *world) staysLeaderless(d time.Duration) {
	w.t.Helper()
	if w.run(d, func() bool { return w.primary() != nil }) {
		w.fail("%s takes writes", w.primary().name)
	}
}

// keepsAll waits for a healthy cluster, which has all that was acknowledged.
func (w *world) keepsAll() {
	w.t.Helper()
	if !w.heals() || !w.run(time.Minute, w.inSync) {
		w.fail("no healthy cluster with synchronous standbys")
	}
	w.checkWrites(w.primary().pg)
}

// checkWrites fails if the primary lacks an acknowledged commit.
func (w *world) checkWrites(p *server) {
	w.t.Helper()
	for _, safe := range w.safe {
		if !p.has(safe) {
			w.fail("%s takes writes without what %s acknowledged, up to %d of timeline %d", p.node.name, safe.by, safe.lsn, safe.branch.number)
		}
	}
}

// The leader and a synchronous standby go down, and one of them returns with older data. No member leads until the
// other one is back, however long that takes.
func TestReplacedDataNeitherLeadsNorVotes(t *testing.T) {
	t.Parallel()
	for i, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
		for j, way := range waysToReplace {
			for k, victim := range []string{"leader", "standby"} {
				t.Run(fmt.Sprintf("quorum=%v/%s/%s", m.quorum, way, victim), func(t *testing.T) {
					w := syncWorld(t, 100*i+10*j+k, 3, m, "2s", 0)
					replaced, away := w.primary(), w.named()[0]
					third := w.nodes[3-replaced.index-away.index]
					if victim == "standby" {
						replaced, away = away, replaced
					}
					w.takeBackup()
					before := replaced.snapshot()
					w.run(2*time.Second, nil)
					third.pg.slow = w.now.Add(time.Hour)
					w.run(3*time.Second, nil)
					replaced.powerOff()
					away.powerOff()
					third.pg.slow = 0
					replaced.replace(way, before)
					replaced.start()
					w.staysLeaderless(8 * time.Second)
					if why := replaced.s.Last.Reason.Text; !strings.Contains(why, "sync key") {
						w.fail("%s does not say why it waits: %s", replaced.name, why)
					}
					away.start()
					w.keepsAll()
				})
			}
		}
	}
}

// The leader's data is replaced so quickly that the leader key is still its own.
func TestALeaderDoesNotStartReplacedData(t *testing.T) {
	for i, way := range waysToReplace {
		for _, agent := range []string{"runs on", "is restarted"} {
			t.Run(way+"/the agent "+agent, func(t *testing.T) {
				w := syncWorld(t, i, 2, modes{count: 1}, "30s", 0)
				old := w.primary()
				w.takeBackup()
				before := old.snapshot()
				w.run(5*time.Second, nil)
				safe := slices.Clone(w.safe)
				if agent == "is restarted" {
					old.kill()
				}
				old.pg.die(false, false)
				old.replace(strings.Replace(way, "machine", "volume", 1), before)
				old.start()
				if w.run(time.Second, old.pg.writable) {
					w.fail("%s serves its older data", old.name)
				}
				if w.successor(old, time.Minute) == nil {
					w.fail("the standby does not take over")
				}
				w.safe = safe
				w.keepsAll()
			})
		}
	}
}

// Where no member has the data any more, an operator's failover decides.
func TestAnOperatorMayPromoteReplacedData(t *testing.T) {
	for _, way := range waysToReplace {
		t.Run(way, func(t *testing.T) {
			w := syncWorld(t, 1, 2, modes{count: 1}, "2s", 0)
			old, standby := w.primary(), w.named()[0]
			w.takeBackup()
			before := old.snapshot()
			w.run(3*time.Second, nil)
			old.powerOff()
			standby.powerOff()
			old.replace(way, before)
			old.start()
			w.staysLeaderless(8 * time.Second)
			w.safe = nil
			old.take(events.FailoverRequested{ID: "f", To: old.name})
			if !w.run(10*time.Second, old.pg.writable) {
				w.fail("%s is not promoted", old.name)
			}
			w.run(5*time.Second, nil)
			if !old.pg.writable() {
				w.fail("%s does not stay the primary", old.name)
			}
		})
	}
}

// A standby whose data was replaced is trusted again when it has caught up.
func TestReplacedDataIsTrustedOnceItHasCaughtUp(t *testing.T) {
	for i, m := range []modes{{count: 1}, {count: 1, quorum: true}} {
		t.Run(fmt.Sprint("quorum=", m.quorum), func(t *testing.T) {
			w := syncWorld(t, i, 2+i, m, "10s", 0)
			old, standby := w.primary(), w.named()[0]
			w.takeBackup()
			old.kill() // so that the sync key goes on naming the standby
			standby.pg.die(false, false)
			standby.replace("restored", snapshot{})
			w.expect("a stream", func() bool { return standby.s.Phase == Following && standby.pg.streaming })
			old.start()
			w.run(5*time.Second, nil)
			old.powerOff()
			if w.successor(old, 15*time.Second) == nil {
				w.fail("nobody takes over")
			}
		})
	}
}

func TestNothingAcknowledgedIsLostWhenDataIsReplaced(t *testing.T) {
	t.Parallel()
	for _, seed := range chosenSeeds(map[bool]int{true: 3, false: 12}[testing.Short()]) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			w := syncWorld(t, 80000+seed, 2+seed%3, modes{count: 1 + seed%4/3, quorum: seed%2 == 1}, "3s", time.Duration(seed%3/2)*time.Second)
			w.strict = seed%5 == 4
			w.takeBackup()
			var snapshots []snapshot
			for _, n := range w.nodes {
				snapshots = append(snapshots, n.snapshot())
			}
			w.run(3*time.Second, nil)
			for range 4 {
				w.calm = false
				w.powerCut()
				n := w.nodes[w.pick(len(w.nodes))]
				if len(w.keys().Sync.Standbys) > 0 {
					n.powerOff()
					n.replace(waysToReplace[w.pick(len(waysToReplace))], snapshots[n.index])
					w.after(w.between(0, time.Second), n.start)
				}
				for _, n := range w.nodes {
					if !n.up && w.pick(2) == 0 { // it is away for longer than the others wait
						w.setOffline(n, true)
						w.isolate(n, true)
					}
				}
				w.run(w.between(0, 12*time.Second), nil)
				w.peace()
				w.keepsAll()
				w.run(2*time.Second, nil)
			}
		})
	}
}
