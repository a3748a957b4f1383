package embedded

import (
	"context"
	"fmt"
	"hash/crc32"
	"log/slog"
	"math/bits"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// These tests break the links of the real store in every way, in virtual time. Node 0 holds the leader key. They require:
//
//   - Two members never rely on the leader key at once.
//   - A holder that reaches a majority never gets so close to its deadline that its primary would be stopped.
//   - Every node that reaches a majority is served: it writes, reads, and its watch shows the others' writes.
//   - A holder without any path to a majority is replaced, if a member reaches one.
//   - Every node is served after the links are back.
//   - Raft's leader comes to rest.
//
// One case cannot be had safely: see unelectable.

const (
	// servedAfterCut and servedAfterRepair are the times from a change of the links until nodes must be served.
	servedAfterCut    = 4 * time.Second
	servedAfterRepair = 5 * time.Second
	// mostTerms allows for an election with a split vote, and two moves to a better place.
	mostTerms = 4
)

// leaseTimings are the agents' settings.
type leaseTimings struct{ ttl, loopWait, retryTimeout time.Duration }

var (
	usualTimings = leaseTimings{30 * time.Second, 10 * time.Second, 10 * time.Second}
	shortTimings = leaseTimings{6 * time.Second, time.Second, 2 * time.Second}
)

// linkCase is one failure. The nodes after the members are witnesses.
type linkCase struct {
	leaseTimings
	members int
	sites   []events.Site // one for each node
	leader  int           // of raft
	broken  damages
	lasts   time.Duration
}

func (c linkCase) String() string {
	name := fmt.Sprintf("%d of %d,sites=%t,ttl=%v,leader=%d,%v", c.members, len(c.sites), c.sites[0] != "", c.ttl, c.leader, c.lasts)
	for _, l := range linksAmong(len(c.sites)) {
		switch there, back := c.broken[l], c.broken[[2]int{l[1], l[0]}]; {
		case there != "" && back != "":
			name += fmt.Sprintf(",%d-%d %s", l[0], l[1], there)
		case there != "":
			name += fmt.Sprintf(",%dto%d %s", l[0], l[1], there)
		case back != "":
			name += fmt.Sprintf(",%dto%d %s", l[1], l[0], back)
		}
	}
	return name
}

// reached returns the nodes that a node can call, including itself.
func (c linkCase) reached(from int) (nodes []int) {
	for to := range c.sites {
		if c.broken[[2]int{from, to}] == "" && c.broken[[2]int{to, from}] != dropping {
			nodes = append(nodes, to)
		}
	}
	return nodes
}

func (c linkCase) hasMajority(node int) bool { return 2*len(c.reached(node)) > len(c.sites) }

func linksAmong(nodes int) (links [][2]int) {
	for b := range nodes {
		for a := range b {
			links = append(links, [2]int{a, b})
		}
	}
	return links
}

// breaking breaks the links whose bits are in the set, in both directions.
func breaking(nodes int, set uint, d damage) damages {
	broken := damages{}
	for i, l := range linksAmong(nodes) {
		if set>>i&1 == 1 {
			broken[l], broken[[2]int{l[1], l[0]}] = d, d
		}
	}
	return broken
}

// everyDamage returns every set of links, dropped and rejected, and each link in each single direction.
func everyDamage(nodes int) (all []damages) {
	links := linksAmong(nodes)
	for set := uint(1); set < 1<<len(links); set++ {
		all = append(all, breaking(nodes, set, dropping), breaking(nodes, set, rejecting))
	}
	for _, l := range links {
		back := [2]int{l[1], l[0]}
		all = append(all, damages{l: dropping}, damages{back: dropping}, damages{l: firewalled}, damages{back: firewalled})
	}
	return all
}

func TestThePrimaryKeepsItsLeaseWithoutALinkToTheRaftLeader(t *testing.T) {
	slow(t)
	linkCase{usualTimings, 2, make([]events.Site, 3), 1, breaking(3, 1, dropping), 40 * time.Second}.play(t)
}

// A standby whose connections to the primary are refused asks it through the store, and does not wait long for the answer.
func TestThePrimaryAnswersWithinASecondWhenItsLinkToTheRaftLeaderIsRejected(t *testing.T) {
	for _, sites := range [][]events.Site{{"", "", ""}, {"east", "west", "north"}} {
		linkCase{leaseTimings: shortTimings, members: 2, sites: sites, leader: 1}.withCables(t, func(r *linkRun) {
			ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
			defer cancel()
			r.cables.broken.Store(new(breaking(3, 1, rejecting)))
			r.put(1, "question", "")
			views, err := r.any(0).Watch(ctx)
			must(r.t, err)
			for v := range views {
				if _, asked := v.Get("question"); asked {
					break
				}
			}
			_, err = r.any(0).Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("answer", nil)}})
			must(r.t, err)
		})
	}
}

func TestANodeWithoutALinkToTheRaftLeaderServesClients(t *testing.T) {
	linkCase{leaseTimings: shortTimings, members: 3, sites: make([]events.Site, 3), leader: 1}.withCables(t, func(r *linkRun) {
		r.cables.broken.Store(new(breaking(3, 1, dropping)))
		r.pass(time.Second)
		ctx, cancel := context.WithTimeout(r.t.Context(), time.Second)
		defer cancel()
		client, err := Dial(ctx, ClientConfig{Addrs: r.cables.addrs[:1], network: r.cables.pipes})
		must(r.t, err)
		defer client.Close()
		written, err := client.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put("k", nil)}})
		must(r.t, err)
		r.pass(100 * time.Millisecond)
		if v, err := client.View(ctx, dcs.Local); err != nil || v.Revision < written {
			r.t.Errorf("its view has revision %d of %d: %v", v.Revision, written, err)
		}
	})
}

func TestEveryBrokenLinkOfUpToThreeVoters(t *testing.T) {
	for _, size := range []struct{ members, nodes int }{{2, 2}, {2, 3}, {3, 3}} {
		for _, sites := range [][]events.Site{{"", "", ""}, {"east", "west", "north"}} {
			for _, timings := range []leaseTimings{usualTimings, shortTimings} {
				for _, lasts := range []time.Duration{timings.retryTimeout * 4 / 5, timings.ttl * 3 / 4, timings.ttl + 10*time.Second} {
					for _, broken := range everyDamage(size.nodes) {
						for leader := range size.nodes {
							linkCase{timings, size.members, sites[:size.nodes], leader, broken, lasts}.sample(t)
						}
					}
				}
			}
		}
	}
}

// Without sites the standbys are alike, so one of them leads raft. With sites, the witness does.
func TestEverySetOfBrokenLinksOfFiveVoters(t *testing.T) {
	testset.OnlyAll(t)
	timings := leaseTimings{10 * time.Second, 2 * time.Second, 3 * time.Second}
	for set := uint(1); set < 1<<10; set++ {
		broken := breaking(5, set, dropping)
		linkCase{timings, 5, make([]events.Site, 5), 4, broken, 2 * timings.ttl}.sample(t)
		if bits.OnesCount(set) <= 4 { // as many as there are between two sites
			linkCase{timings, 4, []events.Site{"east", "east", "west", "west", "north"}, 4, broken, 2 * timings.ttl}.sample(t)
		}
	}
}

// raced is set under the race detector, with which all cases would take an hour.
var raced = func() bool {
	build, ok := debug.ReadBuildInfo()
	return ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"})
}()

// sample plays every case in the part "pure" of `make test-all`, and otherwise a fixed few.
func (c linkCase) sample(t *testing.T) {
	if !testing.Short() && (testset.All() && !raced || crc32.ChecksumIEEE([]byte(c.String()))%401 == 0) {
		t.Run(c.String(), c.play)
	}
}

// linkRun is a case that is being played.
type linkRun struct {
	linkCase
	*sited
	cables *cabling
	disks  []*slowDisk
	work   sync.WaitGroup

	state   sync.Mutex  // guards the rest
	until   []time.Time // until when each member relies on the leader key
	stopped bool        // the first holder has come too close to its deadline
	watched []events.Revision
}

// withCables runs a test on a cluster whose members compete for the leader key. Its links are still whole.
func (c linkCase) withCables(t *testing.T, test func(*linkRun)) {
	// The race detector can crash in runtime.maybeRunChan here. The likely cause is that two threads fire a bubble's timers at once.
	if raced {
		defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	}
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		n, began := len(c.sites), time.Now()
		r := &linkRun{
			linkCase: c, sited: &sited{virtual: &virtual{t: t, stores: make([]*Store, n)}, said: &logs{}},
			cables: &cabling{pipes: &pipes{listeners: map[string]*pipeListener{}}, ctx: ctx, delay: time.Millisecond},
			until:  make([]time.Time, n), watched: make([]events.Revision, n),
		}
		r.cables.broken.Store(&damages{})
		if c.sites[0] != "" {
			r.cables.delay = 20 * time.Millisecond
		}
		for i := range n {
			r.cables.addrs = append(r.cables.addrs, fmt.Sprintf("10.0.0.%d:2380", i))
		}
		defer func() {
			cancel()
			r.work.Wait()
			r.closeAll()
			r.cables.copying.Wait()
			if t.Failed() {
				t.Log(r.said.buf.String())
			}
		}()
		for i, site := range c.sites {
			r.disks = append(r.disks, &slowDisk{logAndTerms: raft.NewInmemStore()})
			r.cfgs = append(r.cfgs, Config{
				Name: events.NodeName(fmt.Sprint("n", i)), Site: site, SelfAddr: r.cables.addrs[i], PartnerAddrs: r.cables.addrs,
				DataDir: filepath.Join(t.TempDir(), "raft"), network: plug{r.cables, i},
				Logger: slog.New(slog.NewTextHandler(r.said, nil)).With("on", i),
				now:    func() events.Instant { return events.Instant(time.Since(began)) + 1 },
				diskOf: func(logAndTerms) logAndTerms { return r.disks[i] },
			})
			r.open(i)
			r.work.Go(func() { r.watch(ctx, i) })
		}
		for i, cfg := range r.cfgs[:c.members] {
			r.put(i, dcs.MemberKey(cfg.Name), fmt.Sprintf(`{"site":%q}`, cfg.Site))
			r.work.Go(func() { r.compete(ctx, i) })
			eventually(t, "node 0 holds the key", func() bool { return r.holder() == 0 })
		}
		r.pass(c.ttl / 5) // the worst moment is shortly before a renewal
		r.lead(c.leader)
		r.pass(100 * time.Millisecond)
		test(r)
	})
}

func (c linkCase) play(t *testing.T) {
	c.withCables(t, func(r *linkRun) {
		all := linkCase{sites: c.sites}.reached(0)
		connected := slices.DeleteFunc(slices.Clone(all), func(i int) bool { return !c.hasMajority(i) })
		term, end := r.term(), time.Now().Add(c.lasts)
		r.cables.broken.Store(&c.broken)
		r.pass(min(c.lasts, servedAfterCut))
		if r.unelectable(connected) {
			r.t.Log("no voter that reaches a majority may be elected")
			connected = nil
		}
		if c.lasts > servedAfterCut {
			r.served("after the cut", connected)
		}
		r.pass(time.Until(end))
		if c.lasts > c.ttl && len(connected) > 0 {
			r.served("at the end of the cut", connected)
			switch holder := r.holder(); {
			case holder < 0 && connected[0] < c.members:
				r.t.Error("nobody holds the leader key")
			case holder == 0 && len(c.reached(0)) == 1:
				r.t.Error("the holder reaches nobody, and was not replaced")
			}
		}
		term = r.atRest(term)
		r.cables.broken.Store(&damages{})
		r.pass(servedAfterRepair)
		r.served("after the repair", all)
		r.atRest(term)
		if slices.Contains(connected, 0) && !r.stayed() {
			r.t.Error("the holder reached a majority, and lost its lease")
		}
	})
}

// unelectable reports whether each of the nodes lacks an entry that a voter it needs has. Raft must not elect such a node,
// because that entry may be committed. It takes five voters and several broken links, or two voters of which only one
// can open connections.
func (r *linkRun) unelectable(nodes []int) bool {
	return len(r.sites) != 3 && len(nodes) > 0 && r.leading() < 0 && !slices.ContainsFunc(nodes, func(i int) bool {
		votes := slices.DeleteFunc(r.reached(i), func(j int) bool { return r.any(j).raft.LastIndex() > r.any(i).raft.LastIndex() })
		return 2*len(votes) > len(r.sites)
	})
}

func (r *linkRun) term() (highest uint64) {
	for i := range r.sites {
		highest = max(highest, r.any(i).raft.CurrentTerm())
	}
	return highest
}

func (r *linkRun) atRest(before uint64) uint64 {
	now := r.term()
	if now > before+mostTerms {
		r.t.Errorf("raft's term went from %d to %d", before, now)
	}
	return now
}

// served checks that each node can write and read, and that the watches of all of them show that. A move of raft's leader
// may cost one write its answer. So may a firewall that stops only the node's own calls, since only a call reveals it.
func (r *linkRun) served(when string, nodes []int) {
	var newest events.Revision
	for _, i := range nodes {
		ctx, cancel := context.WithTimeout(r.t.Context(), 2*time.Second)
		write, term := dcs.Txn{Writes: []dcs.Write{dcs.Put("k", nil)}}, r.term()
		written, err := r.any(i).Commit(ctx, write)
		if dcs.ClassOf(err) == events.Unknown && (r.term() != term || r.broken[[2]int{i, r.leading()}] == firewalled) {
			written, err = r.any(i).Commit(ctx, write)
		}
		if err != nil {
			r.t.Errorf("%s, node %d cannot write: %v", when, i, err)
		} else if v, err := r.any(i).View(ctx, dcs.Linearizable); err != nil || v.Revision < written {
			r.t.Errorf("%s, node %d reads revision %d of %d: %v", when, i, v.Revision, written, err)
		}
		newest = max(newest, written)
		cancel()
	}
	r.pass(time.Second)
	r.state.Lock()
	defer r.state.Unlock()
	for _, i := range nodes {
		if r.watched[i] < newest {
			r.t.Errorf("%s, the watch of node %d is at revision %d of %d", when, i, r.watched[i], newest)
		}
	}
}

func (r *linkRun) watch(ctx context.Context, i int) {
	views, err := r.any(i).Watch(ctx)
	if err != nil {
		r.t.Error(err)
		return
	}
	for v := range views {
		r.state.Lock()
		if v.Revision < r.watched[i] {
			r.t.Errorf("the watch of node %d went back from revision %d to %d", i, r.watched[i], v.Revision)
		}
		r.watched[i] = v.Revision
		r.state.Unlock()
	}
}

// holder returns the member that relies on the leader key now, or -1.
func (r *linkRun) holder() int {
	r.state.Lock()
	defer r.state.Unlock()
	return slices.IndexFunc(r.until, time.Now().Before)
}

func (r *linkRun) stayed() bool {
	r.state.Lock()
	defer r.state.Unlock()
	return !r.stopped && time.Until(r.until[0]) > events.StopBudget(r.ttl)
}

func (r *linkRun) relies(i int, until time.Time) {
	r.state.Lock()
	defer r.state.Unlock()
	if i == 0 && !r.until[0].IsZero() && time.Until(r.until[0]) <= events.StopBudget(r.ttl) {
		r.stopped = true
	}
	r.until[i] = time.Time{}
	if other := slices.IndexFunc(r.until, time.Now().Before); other >= 0 {
		r.t.Errorf("nodes %d and %d both rely on the leader key", i, other)
	}
	r.until[i] = until
}

// compete tries to take the leader key, and renews its lease as often as a leader's agent does.
func (r *linkRun) compete(ctx context.Context, i int) {
	s, span := r.any(i), events.Belief(r.ttl)
	var id events.LeaseID
	for ctx.Err() == nil {
		sent, pause := time.Now(), min(r.loopWait, span/4)
		call, cancel := context.WithTimeout(ctx, span/8)
		if id == "" {
			lease, _ := s.Grant(call, "", r.ttl) // without one, the renewal fails too
			id = lease.ID
		}
		switch lease, err := s.Renew(call, id); {
		case err != nil:
			pause = span / 16
			if dcs.ClassOf(err) == events.Refused {
				id = ""
			}
		case slices.Contains(lease.Keys, dcs.KeyLeader):
			r.relies(i, sent.Add(span))
		default:
			if _, err := s.Commit(call, dcs.Txn{
				Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}},
				Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(s.cfg.Name), Lease: id}},
			}); err == nil {
				r.relies(i, sent.Add(span))
			}
		}
		cancel()
		routines.Pause(ctx, time.Until(sent.Add(pause)))
	}
}
