package fsm

import (
	"flag"
	"hash/crc32"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/succession"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Advice is the remedy that `regent list` prints first, if only this member answers. way_out_test.go sets it.
var Advice func(*State, events.ClusterView) string

var disastersAsked = flag.Uint("disasters", 0, "play one in that many of the disasters that leave one survivor")

// oneDisasterIn chooses the sample. A case takes about 0.1 s, and there are 9,600.
func oneDisasterIn() uint32 {
	switch {
	case *disastersAsked != 0:
		return uint32(*disastersAsked)
	case testing.Short():
		return 1000
	case testset.All():
		return 1
	}
	return 200
}

// All members but one are lost for good. The survivor must lead by itself, or once the operator has done what it advises (S70).
// Rebuilt members must then follow it.
func TestEveryWaitHasAWayOut(t *testing.T) {
	t.Parallel()
	cases := []string{""}
	for _, values := range []string{
		"async on strict quorum", "plain failsafe", "primary standby absent", "crash planned",
		"rebooted no-journal restored volume-snapshot machine-snapshot", "intact emptied new backup", "active paused",
		"alone copy nameless-copy invalid locked-out",
	} {
		var longer []string
		for _, c := range cases {
			for v := range strings.FieldsSeq(values) {
				longer = append(longer, c+","+v)
			}
		}
		cases = longer
	}
	for _, c := range cases {
		if seed := crc32.ChecksumIEEE([]byte(c)); seed%oneDisasterIn() == 0 {
			t.Run(c[1:], func(t *testing.T) {
				t.Parallel()
				wayOut(t, uint64(seed), strings.Split(c[1:], ","))
			})
		}
	}
}

func wayOut(t *testing.T, seed uint64, c []string) {
	w, n := soleSurvivor(t, seed, c)
	serves := func() bool { return n.pg.writable() && n.s.Phase == Leading }
	for followed := map[string]bool{}; !w.run(15*time.Second, serves); {
		advice := Advice(&n.s, n.readStore())
		command := w.follow(n, advice)
		if command == "" || followed[command] {
			w.fail("no way out after %v: %q", followed, advice)
		}
		followed[command] = true
	}
	w.stranger = events.Peer{}
	for _, other := range w.nodes {
		if other != n {
			other.rebuild()
			w.perform(other, "s")
		}
	}
	if !w.run(time.Minute, w.healthy) {
		w.fail("the rebuilt members don't follow")
	}
}

// follow does what the advice says, and returns the words that it went by, or "" if the advice is of no use.
func (w *world) follow(n *node, advice string) string {
	for _, act := range []struct {
		words string
		fits  bool
		do    func()
	}{
		{"`regent resume`", true, func() { w.maintenance(false) }},
		{"`regent failover --candidate " + string(n.name) + "`", true, func() { w.failOverTo(n) }},
		{"`regent edit-config`", w.invalid, func() { w.invalid = false; w.maintenance(n.s.Settings.Pause) }},
		{"postgresql.authentication.superuser", n.lockedOut, func() { n.lockedOut = false }},
		// Only a copy that says nothing of its DCS may be taken for this cluster's primary.
		{"stop its PostgreSQL", w.stranger.Primary && w.stranger.Path == "", func() { w.stranger = events.Peer{} }},
	} {
		if act.fits && strings.Contains(advice, act.words) {
			w.note("the operator follows the advice %s", act.words)
			act.do()
			return act.words
		}
	}
	return ""
}

// readStore is what a command on this member's host reads.
func (n *node) readStore() events.ClusterView {
	v, _ := n.w.view(n.watch)
	return v
}

// failOverTo is `regent failover`, with the checks of the REST API.
func (w *world) failOverTo(n *node) {
	able, no := succession.Judge(n.readStore(), succession.Rules{}, events.FailoverRequest{Candidate: n.name})
	if no != "" {
		w.fail("the failover is refused: %s", no)
	}
	if flaw := (succession.Answer{HasPosition: n.pg.observe().Ready, NoFailover: able[0].TagBars(true)}).Flaw(); flaw != "" {
		w.fail("the failover is refused: %s %s", n.name, flaw)
	}
	n.take(events.FailoverRequested{ID: "f", To: n.name})
}

// retire shuts a member down, and starts its data as the primary of another cluster. Patroni and earlier releases report no path.
func (w *world) retire(n *node, path string) {
	w.perform(n, "t")
	w.run(2*time.Second, nil)
	w.stranger = events.Peer{
		Name: n.name, Answered: true, Reachable: true, Primary: true, Path: path,
		System: n.pg.system, Timeline: n.pg.branch.number + 1, Position: n.pg.lsn + 1, Term: n.s.Term() + 9,
	}
}

func soleSurvivor(t *testing.T, seed uint64, c []string) (*world, *node) {
	mode, failsafe, who, end, data, store, pause, besides := c[0], c[1], c[2], c[3], c[4], c[5], c[6], c[7]
	w := newWorld(t, seed, 3, args{"ttl": "4s", "start_timeout": "10s"})
	w.calm = true
	for _, n := range w.nodes {
		n.set.Failsafe = failsafe == "failsafe"
	}
	w.expect("a cluster", w.healthy)
	if mode != "async" {
		w.modes, w.strict, w.lastPromoted = modes{count: 1, quorum: mode == "quorum"}, mode == "strict", w.primary().pg.branch
		w.synchronous(true)
		w.expect("the sync key", w.inSync)
	}
	w.run(time.Second, nil)
	old := w.primary()
	n := old
	if who != "primary" {
		n = w.byRole()[1]
	}
	if path, copied := map[string]string{"copy": "/test/demo/", "nameless-copy": ""}[besides]; copied {
		w.retire(w.byRole()[2], path)
	}
	w.backup, w.copy = new(*old.pg), w.store.Backup()
	before := n.snapshot()
	w.run(2*time.Second, nil)
	if who == "absent" {
		w.perform(n, "k")
		w.run(10*time.Second, nil)
	}
	file := n.set.BootstrapConfig // the model overwrites it with each new configuration
	w.invalid = besides == "invalid"
	w.maintenance(pause == "paused")
	w.run(time.Second, nil)
	for _, other := range w.nodes {
		if other != old {
			w.perform(other, "k")
		}
	}
	if end == "planned" {
		w.perform(old, "t")
	}
	w.perform(old, "k")
	switch data {
	case "rebooted":
	case "no-journal":
		n.s = State{}
	default:
		n.replace(strings.ReplaceAll(data, "-", " "), before)
	}
	n.set.BootstrapConfig, n.lockedOut = file, besides == "locked-out"
	w.safe = nil // the operator accepts the loss
	w.perform(n, map[string]string{"emptied": "f", "new": "n", "backup": "o"}[store])
	clear(w.decoded)
	w.perform(n, "s")
	return w, n
}
