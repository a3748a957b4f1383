package fsm

import (
	"flag"
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Every way to cut the links among two or three members and the store, at the default timings. A member of the embedded
// store has a link to it while it reaches a majority of the voters, which dcs/embedded tests on its real Raft. So these cuts
// include those of two members with and without a witness.

const (
	// resumesWithin is how soon commits resume when the links are back. Most of it is TCP's pause between two retransmissions.
	resumesWithin = 30 * time.Second
	// goesOnWithin is how soon a primary commits again without the standbys that it has lost.
	goesOnWithin = 13 * time.Second
	// succeededWithin is how soon a dead primary in strict mode has a successor.
	succeededWithin = 35 * time.Second
)

// Shorter than retry_timeout, shorter than the ttl, and longer than both that and wal_sender_timeout.
var cutLengths = []time.Duration{8 * time.Second, 22 * time.Second, 65 * time.Second}

type cutMode struct {
	name                            string
	count                           int // of synchronous standbys
	quorum, strict, lease, failsafe bool
	early                           bool // regent.takeover_in_failsafe
}

var cutModes = []cutMode{
	{name: "async"}, {name: "failsafe", failsafe: true},
	{name: "sync", count: 1}, {name: "quorum", count: 1, quorum: true}, {name: "sync-lease", count: 1, lease: true},
	{name: "strict", count: 1, strict: true}, {name: "strict-quorum", count: 1, quorum: true, strict: true},
	{name: "strict-two", count: 2, strict: true}, {name: "strict-failsafe", count: 1, strict: true, failsafe: true},
	{name: "sync-failsafe-early", count: 1, failsafe: true, early: true},
	{name: "quorum-failsafe-early", count: 1, quorum: true, failsafe: true, early: true},
	{name: "strict-failsafe-early", count: 1, strict: true, failsafe: true, early: true},
}

// cutLink is one broken link. Its ends are roles: 0 is the primary, and 1 a synchronous standby if there is one.
type cutLink struct {
	from, to int
	how      damage
	oneWay   bool // only the connections that from opens fail
	late     bool // it breaks a second after the others
}

func (l cutLink) String() string {
	ends := []string{"store", "p", "a", "b"}
	return ends[l.from+1] + map[bool]string{true: ">", false: "-"}[l.oneWay] + ends[l.to+1] + "=" + string(l.how) +
		map[bool]string{true: "-later"}[l.late]
}

// allCuts returns each link broken one way, each set of links dropped or rejected, and each pair unevenly.
func allCuts(members int) (out [][]cutLink) {
	var all []cutLink
	for a := range members {
		out = append(out, []cutLink{{from: a, to: theStore, how: unanswered}})
		all = append(all, cutLink{from: a, to: theStore})
		for b := a + 1; b < members; b++ {
			all = append(all, cutLink{from: a, to: b})
			for _, how := range []damage{dropped, rejected} {
				out = append(out, []cutLink{{from: a, to: b, how: how, oneWay: true}}, []cutLink{{from: b, to: a, how: how, oneWay: true}})
			}
		}
	}
	for set := 1; set < 1<<len(all); set++ {
		for _, how := range []damage{dropped, rejected} {
			var cut []cutLink
			for i, l := range all {
				l.how = how
				if set&(1<<i) != 0 {
					cut = append(cut, l)
				}
			}
			out = append(out, cut)
			if len(cut) != 2 || how != dropped {
				continue
			}
			for i := range cut {
				late, mixed := slices.Clone(cut), slices.Clone(cut)
				late[i].late, mixed[i].how = true, rejected
				out = append(out, late, mixed)
			}
		}
	}
	return out
}

type cutCase struct {
	members int
	cutMode
	links  []cutLink
	length time.Duration
	rewind bool
}

func (c cutCase) String() string {
	links := strings.ReplaceAll(strings.Trim(fmt.Sprint(c.links), "[]"), " ", ",")
	return fmt.Sprintf("%d/%s/%s/%.0fs", c.members, c.name, links, c.length.Seconds())
}

func (c cutCase) seed() uint32 { return crc32.ChecksumIEEE([]byte(c.String())) }

// damage returns how the connections are broken that one role opens to another.
func (c cutCase) damage(from, to int) damage {
	for _, l := range c.links {
		if l.from == from && l.to == to || !l.oneWay && l.from == to && l.to == from {
			return l.how
		}
	}
	return ""
}

// couldCommit reports whether that role could acknowledge commits as the primary while the links are cut.
func (c cutCase) couldCommit(role int) bool {
	for standby := range c.members {
		if standby != role && c.damage(standby, role) == "" && c.damage(standby, theStore) == "" {
			return c.damage(role, theStore) == ""
		}
	}
	return !c.strict && c.damage(role, theStore) == ""
}

// mustStay reports whether the primary has to serve throughout.
func (c cutCase) mustStay() bool {
	switch refusesA, refusesB := c.damage(1, 0) == rejected, c.damage(2, 0) == rejected; {
	case c.early && !slices.ContainsFunc(c.links, func(l cutLink) bool { return l.to != theStore }): // all members promise
		return true
	case c.count > 0 && refusesA && refusesB: // as a killed one does
		return false
	case c.damage(0, theStore) != "":
		// A primary that refuses a standby's connections, and says nothing in the store, can't be told from a killed one either.
		return c.length == cutLengths[0] && (c.count == 0 || !refusesA && !refusesB)
	default:
		return c.couldCommit(0) || c.length == cutLengths[0] || c.members == 2 || !c.couldCommit(1) && !c.couldCommit(2)
	}
}

// begin returns a healthy cluster whose links have just been cut, and will come back.
func (c cutCase) begin(t *testing.T) *world {
	w := newWorld(t, uint64(c.seed()), c.members, args{"ttl": "30s", "loop_wait": "10s", "keep_data": ""})
	w.calm, w.pace, w.links = true, 50*time.Millisecond, links{map[[2]int]damage{}, map[*server]*hungStream{}}
	for _, n := range w.nodes {
		n.set.RetryTimeout, n.set.MaximumLagOnFailover, n.set.UsePgRewind, n.set.Failsafe = 10*time.Second, 1<<20, c.rewind, c.failsafe
		n.set.TakeoverInFailsafe = c.early
		if !c.lease {
			n.set.TakeoverAfter = n.set.RetryTimeout
		}
	}
	w.expect("a healthy cluster", w.healthy)
	w.modes, w.strict, w.lastPromoted = modes{count: c.count, quorum: c.quorum}, c.strict, w.primary().pg.branch
	if c.count > 0 {
		w.synchronous(true)
		w.expect("synchronous standbys", w.inSync)
	}
	for _, n := range w.nodes {
		n.s.Failsafe.Unproven = n.s.Failsafe.Unproven && !c.early // as after a ttl, before which no new member takes over
	}
	w.run(w.between(time.Second, 11*time.Second), nil) // any moment of the renewals and loops
	roles := w.byRole()
	if c.count > 0 && !slices.Contains(w.keys().Sync.Standbys, roles[1].name) {
		slices.Reverse(roles[1:])
	}
	for _, l := range c.links {
		w.after(map[bool]time.Duration{true: time.Second}[l.late], func() {
			if l.to == theStore {
				w.breakLink(roles[l.from], theStore, l.how)
				return
			}
			w.breakLink(roles[l.from], roles[l.to].index, l.how)
			if !l.oneWay {
				w.breakLink(roles[l.to], roles[l.from].index, l.how)
			}
		})
	}
	w.after(c.length, w.restoreLinks)
	return w
}

// committing returns the primary that leads, if it has acknowledged a commit since its promotion. Before that, the sync key
// rightly names no successor: no standby is known to have what the new timeline begins with.
func (w *world) committing() *node {
	for _, n := range w.nodes {
		if n.pg.writable() && n.pg.acked != 0 && n.name == w.keys().Sync.Leader {
			return n
		}
	}
	return nil
}

// commitsAfterNow returns a condition that holds once a commit is acknowledged that is written from now on.
func (w *world) commitsAfterNow() func() bool {
	var written []events.LSN
	var on []*branch
	for _, n := range w.nodes {
		written, on = append(written, n.pg.lsn), append(on, n.pg.branch)
	}
	return func() bool {
		return slices.ContainsFunc(w.nodes, func(n *node) bool {
			p := n.pg
			return p.writable() && (p.acked > written[n.index] || p.acked != 0 && p.branch != on[n.index])
		})
	}
}

// cutPlay watches one case.
type cutPlay struct {
	cutCase
	w     *world
	first *node
	// turns are the moments at which the primary, its sync key or its synchronous_standby_names changed in strict mode.
	turns []events.Instant
	last  string
}

// run is world.run with the checks that apply at every instant.
func (c *cutPlay) run(d time.Duration, until func() bool) bool {
	w, stays := c.w, c.mustStay()
	return w.run(d, func() bool {
		if stays && (!c.first.pg.writable() || len(w.seized) > 0) {
			w.fail("%s does not stay the primary", c.first.name)
		}
		if p := w.committing(); c.strict && p != nil {
			key := w.keys().Sync
			if needed(key) == 0 {
				w.fail("if %s died now, no standby could take over", p.name)
			}
			if now := fmt.Sprint(p.name, key.Standbys, key.Quorum, p.pg.names.Text()); now != c.last {
				c.turns, c.last = append(c.turns, w.now), now
			}
		}
		return until != nil && until()
	})
}

// healed reports whether WAL flows from the primary itself to all others, and the sync key is as the mode asks.
func (c *cutPlay) healed() bool {
	w := c.w
	detours := func(n *node) bool { return n.pg.recovery && !n.pg.streamsFrom(w.primary().pg) }
	return w.healthy() && len(w.links.hung) == 0 && !slices.ContainsFunc(w.nodes, detours) && (c.count == 0 || w.inSync())
}

// play checks the case, and reports whether a member was promoted in it.
func (c cutCase) play(t *testing.T) (promoted bool, turns []events.Instant) {
	w := c.begin(t)
	p, restored, timeline := &cutPlay{cutCase: c, w: w, first: w.primary()}, w.now.Add(c.length), w.lastPromoted
	p.run(2*time.Second, nil)
	if c.mustStay() && c.couldCommit(0) && c.length > goesOnWithin && !p.run(goesOnWithin-2*time.Second, w.commitsAfterNow()) {
		w.fail("commits still wait for a lost standby after %s", goesOnWithin)
	}
	const aftermath = 5 * time.Second // a lease may yet end
	p.run(restored.Add(aftermath).Sub(w.now), nil)
	resumed := p.run(resumesWithin-aftermath, w.commitsAfterNow())
	p.run(resumesWithin, p.healed)
	if w.primary() == nil {
		w.fail("there is no primary")
	}
	primary, left := w.primary(), 0
	for _, n := range w.nodes {
		switch {
		case n == primary, n.pg.streamsFrom(primary.pg):
		case !c.rewind && primary != p.first && n.pg.forkedFrom(primary.pg): // the failover was rightful, and it may not be rewound
			left++
		default:
			w.fail("%s does not stream again", n.name)
		}
	}
	blocked := c.strict && left == c.members-1 && c.damage(0, theStore) != "" // otherwise the failover has made things worse
	if !blocked && (!resumed || !p.run(time.Second, w.commitsAfterNow())) {
		w.fail("commits don't resume within %s", resumesWithin)
	}
	w.checkWrites(primary.pg)
	return w.lastPromoted != timeline, append(p.turns, restored.Add(-time.Second))
}

// killAt plays the case again, and has the primary's host die silently at that moment. The other links come back then.
func (c cutCase) killAt(t *testing.T, at events.Instant) {
	w := c.begin(t)
	w.run(at.Sub(w.now), nil)
	p := w.committing()
	if p == nil {
		return
	}
	p.powerOff()
	w.restoreLinks()
	w.isolate(p, true)
	if w.successor(p, succeededWithin) == nil {
		w.fail("%s has died, and no standby takes over", p.name)
	}
}

// quickCuts are played in every run.
var quickCuts = []string{
	"2/strict/p-a=dropped/22s", "2/strict/p-a=rejected/22s", "2/sync/a>p=dropped/22s",
	"3/strict/p-a=dropped,p-b=dropped-later/22s", "3/strict/p-a=dropped,p-b=dropped,b-store=dropped/22s",
	"3/strict-two/p-a=rejected,p-b=rejected,a-store=rejected/65s",
}

var cutsAsked = flag.Uint("cuts", 0, "play one in that many of the cuts of links")

func TestEveryCutOfLinksHeals(t *testing.T) {
	t.Parallel()
	oneIn, quick := uint32(150), 0
	if *cutsAsked != 0 || testset.All() {
		oneIn = max(uint32(*cutsAsked), 1)
	}
	for _, c := range allCutCases() {
		if slices.Contains(quickCuts, c.String()) {
			quick++
		} else if testing.Short() || c.seed()%oneIn != 0 {
			continue
		}
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			promoted, turns := c.play(t)
			if promoted { // otherwise no history has forked, and use_pg_rewind is never consulted
				c.rewind = true
				_, turns = c.play(t)
			}
			if c.strict && c.length == cutLengths[1] {
				for _, at := range turns[1:] { // the first is before the cut
					c.killAt(t, at)
				}
			}
		})
	}
	if quick != len(quickCuts) {
		t.Errorf("only %d of the quick cuts exist", quick)
	}
}

func allCutCases() (out []cutCase) {
	for _, members := range []int{2, 3} {
		for _, mode := range cutModes {
			for _, links := range allCuts(members) {
				for _, length := range cutLengths {
					out = append(out, cutCase{members: members, cutMode: mode, links: links, length: length})
				}
			}
		}
	}
	return out
}

// TCP would tell the primary of the restart only 22 s after the link is back.
func TestAStandbyThatWasRestartedBehindABrokenLinkGetsItsSlot(t *testing.T) {
	for _, mode := range []cutMode{{name: "async"}, {name: "strict", count: 1, strict: true}} {
		c := cutCase{members: 2, cutMode: mode, links: []cutLink{{to: 1, how: dropped}}, length: 29 * time.Second}
		w := c.begin(t)
		p := &cutPlay{cutCase: c, w: w, first: w.primary()}
		w.after(3*time.Second, func() { w.byRole()[1].pg.die(false, false) })
		p.run(c.length, nil)
		if !p.run(15*time.Second, p.healed) || !p.run(2*time.Second, w.commitsAfterNow()) {
			w.fail("%s: the standby is kept out", mode.name)
		}
	}
}

// The link is rejected, so the standby asks through the store (S67). The primary has every disadvantage: it still lists
// the stream, and so has no other reason to write the sync key, and its watch brings nothing.
func TestADistantPrimaryAnswersInTime(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	for _, calls := range [][2]time.Duration{{600 * ms, 0}, {800 * ms, 400 * ms}, {2400 * ms, 2400 * ms}} {
		for _, strict := range []bool{false, true} {
			w := cutCase{members: 2, name: fmt.Sprint(calls, strict), count: 1, strict: strict, length: time.Minute}.begin(t)
			p, s := w.primary(), w.named()[0]
			p.distance, s.distance = calls[0], calls[1]
			w.run(5*time.Second, nil)
			w.breakLink(p, s.index, rejected)
			w.run(w.between(0, 400*ms), nil)
			w.links.hung[s.pg] = &hungStream{from: p.pg, pid: p.pg.pid, to: s.pg.upstream, flushed: s.pg.lsn, since: w.now}
			w.breakLink(s, p.index, rejected)
			p.deaf, s.deaf = w.now.Add(time.Minute), 0
			if w.successor(p, 12*time.Second) != nil || !p.pg.writable() {
				w.fail("%s is replaced when its calls to the store take %s, and the standby's %s", p.name, calls[0], calls[1])
			}
		}
	}
}
