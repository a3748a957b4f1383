package fsm

import (
	"flag"
	"fmt"
	"hash/crc32"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Every change of the primary, with a second trouble at each of its steps. A change is first played alone, to find its steps.

// change is the first event. That is a death of the primary's host only in a failover.
type change struct {
	name  string
	begin func(w *world, primary *node)
}

var changes = []change{
	{"switchover", func(_ *world, p *node) { p.take(events.SwitchoverRequested{ID: "s", From: p.name}) }},
	{"stop", func(w *world, p *node) {
		p.off = true
		p.take(events.ShutdownRequested{By: "SIGTERM"})
		// Until it is back, the cluster has one member less, and the death of another leaves no quorum.
		w.after(15*time.Second, func() {
			if p.off = p.boots > 0; !p.off {
				p.start()
			}
		})
	}},
	{"restart", func(_ *world, p *node) { p.take(events.RestartRequested{ID: "r"}) }},
	{"crash", func(_ *world, p *node) { p.pg.crashBackend(2 * time.Second) }},
	{"short-crash", func(_ *world, p *node) { p.pg.crashBackend(110 * time.Millisecond) }},
	{"failover", func(w *world, p *node) { w.loseHost(p) }},
}

var secondTroubles = []change{
	{"dies", (*world).loseHost},
	{"mute", func(w *world, n *node) { n.pg.mute = w.now.Add(10 * time.Second) }},
	{"late", func(_ *world, n *node) { n.pg.lateLook = true }},
}

var archives = []archive{
	{"healthy", usualCall, false},
	{"slow", 3 * time.Second, false}, {"failing", 8 * time.Second, false}, {"hanging", forever, false},
	{"slow-for-one", 3 * time.Second, true}, {"failing-for-one", 8 * time.Second, true}, {"hanging-for-one", forever, true},
}

func (w *world) loseHost(n *node) {
	n.off = true
	n.powerOff()
	w.isolate(n, true)
}

// story is a change in one kind of cluster.
type story struct {
	members int
	mode    cutMode
	change  change
	archive archive
	// busy makes all checkpointers slow to read the configuration.
	busy bool
}

func (s story) String() string {
	return fmt.Sprintf("%d/%s/%s/%s%s", s.members, s.mode.name, s.change.name, s.archive.name, map[bool]string{true: "-busy"}[s.busy])
}

// storyPlay watches one story.
type storyPlay struct {
	story
	w     *world
	roles []*node
	// trouble is the second one, once it has struck its victim.
	trouble   string
	victim    *node
	abandoned int
	key       events.Sync
}

func (s story) begin(t *testing.T) *storyPlay {
	mode := s.mode
	mode.name = s.String() // for the seed
	w := cutCase{members: s.members, cutMode: mode, length: forever, rewind: true}.begin(t)
	p := &storyPlay{story: s, w: w, roles: w.byRole(), key: w.keys().Sync}
	if s.mode.count > 0 && !slices.Contains(p.key.Standbys, p.roles[1].name) {
		slices.Reverse(p.roles[1:])
	}
	for i, n := range p.roles {
		n.pg.archiveCall, n.pg.busyCheckpointer = s.archive.call, s.busy
		if s.archive.oneMember && i != 1 {
			n.pg.archiveCall = usualCall
		}
		n.set.PrimaryStartTimeout = 25 * time.Second
		n.take(events.ConfigChanged{Settings: n.set})
		n.look()
	}
	w.gradual, w.stepped = true, p.checkStep
	w.run(100*time.Millisecond, nil)
	w.after(time.Millisecond, func() {
		if p.roles[0].up {
			s.change.begin(w, p.roles[0])
		}
	})
	return p
}

// checkStep judges each decision by the true state of the servers.
func (p *storyPlay) checkStep(n *node, before, _ State, _ events.Entry, d Decision) {
	for _, other := range p.roles {
		if b := other.pg.branch; b != n.pg.branch && b.number == n.pg.branch.number {
			p.w.fail("%s and %s have two timelines with the number %d", n.name, other.name, b.number)
		}
	}
	if d.Trigger == PromoteFailed {
		if n.pg.writable() {
			p.w.fail("%s undoes a promotion that has succeeded", n.name)
		}
		if p.abandoned++; p.abandoned > 1 {
			p.w.fail("a promotion is abandoned for the second time")
		}
	}
	for _, o := range d.Actions {
		a, writes := o.Action.(WriteSync)
		was := before.syncKey()
		mustLeave := func(name events.NodeName) bool { // because the key names it for the data that it had before a rewind (S36)
			id := quorum.DataOf(before.syncKey().Data, name).ID
			return id != "" && id != p.w.node(name).pg.id
		}
		weakens := writes && d.From == Leading && len(a.Standbys)-a.Quorum < needed(was)
		if weakens && !slices.ContainsFunc(was.Standbys, p.mayBeDropped) && !slices.ContainsFunc(was.Standbys, mustLeave) {
			p.w.fail("%s weakens the sync key, although its standbys are healthy: %s", n.name, d.Reason.Text)
		}
	}
}

// mayBeDropped reports whether a standby is gone, or may need longer than commits wait for it.
func (p *storyPlay) mayBeDropped(name events.NodeName) bool {
	n := p.w.node(name)
	return !n.up || n.off || n == p.victim && p.trouble == "mute" && !n.pg.streaming
}

// needsTheDead returns why nobody may acknowledge commits until the hosts that have died are back, or "" if somebody must.
func (p *storyPlay) needsTheDead() string {
	dead := len(slices.DeleteFunc(slices.Clone(p.roles), func(n *node) bool { return n.boots == 0 }))
	promotes := slices.Contains([]string{"switchover", "stop"}, p.change.name)
	switch m := p.mode; {
	case dead == p.members:
		return "no member is left"
	case m.strict && dead == p.members-1:
		return "strict mode has no standby left"
	case m.count > 0 && dead > 1:
		return "the two that have died may have had a commit alone"
	case p.trouble != "dies":
		return ""
	case m.count > 0 && !m.quorum && promotes:
		return "outside of quorum mode a successor begins without a synchronous standby, as under Patroni"
	case m.count > 0 && p.members == 2 && p.change.name == "stop":
		return "the successor has no standby, and commits alone"
	case p.busy && promotes && !m.strict:
		return "PostgreSQL lets no commit wait before its checkpointer has read the names"
	}
	return ""
}

// settled reports whether a primary leads, and all living members stream from it.
func (p *storyPlay) settled() bool {
	primary := p.w.primary()
	return primary != nil && primary.s.Phase == Leading && !slices.ContainsFunc(p.roles, func(n *node) bool {
		lives := !n.off || n.boots == 0
		return lives && (n.off || n.pg.muted() || n != primary && (n.s.Phase != Following || !n.pg.streamsFrom(primary.pg)))
	})
}

// finish requires that commits resume without an operator, and that none is lost.
func (p *storyPlay) finish(each func()) {
	const limit = 4 * time.Minute // for two leases, and two promotions that each wait a minute for the archive
	w := p.w
	var since events.Instant
	steady := func() bool {
		each()
		if !p.settled() || since == 0 {
			since = w.now
		}
		return w.now.Sub(since) >= 7*time.Second // which is longer than the preparation of a stop
	}
	w.run(2*time.Millisecond, nil)
	if why := p.needsTheDead(); why != "" {
		w.run(40*time.Second, steady)
		w.note("the dead return, because %s", why)
		for _, n := range p.roles {
			n.off = false
			if !n.up { // a standby that starts under a running primary waits for its archive, as under Patroni
				n.pg.archiveCall = usualCall
			}
			w.isolate(n, false)
			n.start()
		}
	}
	if !w.run(limit, steady) || !w.run(limit, w.commitsAfterNow()) {
		w.fail("commits don't resume without an operator")
	}
	w.checkWrites(w.primary().pg)
}

// steps plays the story alone. It returns the moments at which a phase, an operation, a server's role or stream, or a key changed.
func (s story) steps(t *testing.T) (at []events.Instant) {
	p := s.begin(t)
	type member struct {
		phase                           Phase
		busy, writable, streams, commit bool
		names                           int
	}
	type cluster struct {
		members      [3]member
		leader, sync events.Revision
	}
	var last cluster
	at = append(at, p.w.now)
	p.finish(func() {
		now := cluster{leader: p.w.keys().Leader.Version, sync: p.w.keys().Sync.Version}
		for i, n := range p.roles {
			now.members[i] = member{n.s.Phase, n.busy || n.pg.leaving != 0, n.pg.writable(), n.pg.streaming, n.pg.acked != 0, len(n.pg.names.Names)}
		}
		if now != last {
			at, last = append(at, p.w.now), now
		}
	})
	return slices.Compact(at)
}

func (s story) play(t *testing.T, at events.Instant, trouble change, role int) {
	p := s.begin(t)
	p.w.run(at.Sub(p.w.now), nil)
	p.trouble, p.victim = trouble.name, p.roles[role]
	p.w.note("second trouble: %s %s", p.victim.name, trouble.name)
	trouble.begin(p.w, p.victim)
	p.finish(func() {})
}

func allStories() (out []story) {
	for _, members := range []int{2, 3} {
		for _, mode := range cutModes {
			for _, c := range changes {
				for _, a := range archives {
					out = append(out, story{members: members, mode: mode, change: c, archive: a})
				}
				if mode.quorum {
					out = append(out, story{members: members, mode: mode, change: c, archive: archives[0], busy: true})
				}
			}
		}
	}
	return out
}

// quickStories are played in every run, with a sample of their second troubles.
var quickStories = []string{
	"3/quorum-failsafe-early/switchover/healthy", "3/quorum/short-crash/healthy", "3/quorum/failover/failing", "2/quorum/crash/healthy",
	"3/quorum/switchover/healthy-busy", "3/strict-quorum/stop/failing",
}

var troublesAsked = flag.Uint("troubles", 0, "play every change of the primary, with one in that many of its second troubles")

// oneIn returns how many of the story's second troubles there are for each that is played, or 0 to leave the story out.
func (s story) oneIn() uint32 {
	switch {
	case *troublesAsked != 0:
		return uint32(*troublesAsked)
	case testset.All() && s.archive == archives[0]:
		return 1
	case testset.All():
		return uint32(len(archives))
	case !testing.Short() && slices.Contains(quickStories, s.String()):
		return 10
	}
	return 0
}

func TestEveryChangeOfThePrimaryEnds(t *testing.T) {
	t.Parallel()
	stories := allStories()
	for _, name := range quickStories {
		if !slices.ContainsFunc(stories, func(s story) bool { return s.String() == name }) {
			t.Errorf("there is no story %s", name)
		}
	}
	for _, s := range slices.DeleteFunc(stories, func(s story) bool { return s.oneIn() == 0 }) {
		t.Run(s.String(), func(t *testing.T) {
			t.Parallel()
			for step, at := range s.steps(t) {
				for _, trouble := range secondTroubles {
					for role, who := range "pab"[:s.members] {
						name := fmt.Sprintf("%c-%s-at-%d", who, trouble.name, step)
						if crc32.ChecksumIEEE([]byte(s.String()+name))%s.oneIn() == 0 {
							t.Run(name, func(t *testing.T) { s.play(t, at, trouble, role) })
						}
					}
				}
			}
		})
	}
}
