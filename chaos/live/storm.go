package live

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Storm plays random scripts of overlapping faults, on 3 or 5 members. One such script is called a gust.
func Storm(ctx context.Context, o Series) (Report, error) {
	if o.Members = cmp.Or(o.Members, usualMembers); o.Members != usualMembers && o.Members != maxMembers {
		return Report{}, fmt.Errorf("a storm has 3 or 5 members, not %d", o.Members)
	}
	var n uint64
	next := func() (*Script, error) {
		n++
		s, err := Parse(fmt.Sprintf("gust-%d", n), o.randomScript(n, testbed.Inside()))
		s.Servers, s.leastDisks = true, agentDisks // so that all gusts share one cluster
		return s, err
	}
	return o.record(ctx, func(r *recorder) error { return o.playRandom(ctx, r, next, func() {}) })
}

// stormFault is one fault of a storm. begin and end are steps of a script, separated by "; ". X stands for the target
// member and Y for another one.
type stormFault struct {
	begin, end string
	// hard means that in asynchronous mode the fault may lose rows if it hits the primary.
	hard bool
	// ofPrimary restricts the target to the primary. ofStore makes it the store.
	ofPrimary, ofStore bool
	// onHosts means that the fault needs simulated hosts.
	onHosts bool
	// first means that the fault needs a whole cluster, so it must come first. alone means that no fault may follow it.
	first, alone bool
	// promotes means that the fault briefly creates a second primary. No replication mode protects the writes to that one.
	promotes bool
	// standby means that the target must not be the primary. noTarget means that the fault hits neither a member nor the
	// store.
	standby, noTarget bool
	// sync restricts the fault to synchronous mode.
	sync bool
	// setting is a setting that the fault needs. store, if set, restricts the fault to that store.
	setting string
	store   sandbox.StoreKind
}

// maxTwoPrimaries is how long a member that was promoted behind its agent's back may stay primary.
const maxTwoPrimaries = time.Second

// stormFaults lists all faults. After each has ended, the cluster must be able to recover by itself.
func stormFaults() []stormFault {
	return []stormFault{
		{begin: "kill agent of X", end: "start agent of X", hard: true},
		{begin: "kill keeper of X", hard: true},
		{begin: "crash postgres of X", hard: true},
		{begin: "stop postgres of X"},
		{begin: "kill node of X", end: "start agent of X", hard: true},
		{begin: "stop agent of X", end: "start agent of X", hard: true},
		{begin: "freeze agent of X", end: "thaw agent of X", hard: true},
		{begin: "freeze keeper of X", end: "thaw keeper of X", hard: true},
		{begin: "freeze postmaster of X", end: "thaw postmaster of X", hard: true},
		{begin: "freeze node of X", end: "thaw node of X", hard: true},
		{begin: "ask for a switchover from primary to X", standby: true},
		{begin: "stop the store", end: "start the store", hard: true, ofStore: true},
		{begin: "move the leader of the store", ofStore: true, hard: true},
		{begin: "lose a minority of the store", end: "restore the store", ofStore: true},
		{begin: "lose a majority of the store", end: "restore the store", hard: true, ofStore: true},
		{begin: "cut X from store", end: "heal X", hard: true, onHosts: true},
		{begin: "cut X from peers", end: "heal X", hard: true, onHosts: true},
		{begin: "cut X from everything", end: "heal X", hard: true, onHosts: true},
		{begin: "cut what X sends to Y", end: "heal X", hard: true, onHosts: true},
		{begin: "slow X to the store by 40ms losing 3 percent", end: "heal X", hard: true, onHosts: true},
		{begin: "make starts of X fail; crash postgres of X", end: "let X start again", hard: true},
		{begin: "make starts of X hang; crash postgres of X", end: "let X start again", hard: true, ofPrimary: true,
			setting: "primary_start_timeout=3"},
		{begin: "promote X behind the agent's back writing 3 rows", standby: true, first: true, alone: true, promotes: true},
		{begin: "kill walreceiver of X", standby: true, first: true},
		{begin: "freeze walreceiver of X", end: "thaw walreceiver of X", standby: true, first: true},
		{begin: "kill backend of X", hard: true, first: true},
		{begin: "restart postgres of X", hard: true, first: true},
		{begin: "reinit X", standby: true, first: true},
		{begin: "pause the cluster; kill agent of X", end: "start agent of X; resume the cluster", hard: true, first: true, alone: true},
		{begin: "fill the disk under journal of X", end: "free the disk under journal of X", onHosts: true},
		{begin: "fill the disk under raft of X", end: "free the disk under raft of X", hard: true, onHosts: true, store: sandbox.RaftStore},
		// Data is replaced only while the cluster is whole: later the member may have the last copy.
		{begin: "kill node of X; remove the data of X", end: "start agent of X", hard: true, first: true},
		// A snapshot taken within the last loop_wait cannot be told from current data (docs/guarantees.md), hence the wait.
		{begin: "take a snapshot of X; wait 3s; kill node of X; put the snapshot of X back", end: "start agent of X", hard: true, first: true},
		{begin: "tag X with nosync", end: "take the tag nosync from X"},
		{begin: "tag X with nofailover", end: "take the tag nofailover from X"},
		// These changes are undone after the script, because its header names the same settings.
		{begin: "ask to set synchronous_mode=quorum", noTarget: true, sync: true},
		{begin: "ask to set synchronous_mode=true", noTarget: true, sync: true},
		{begin: "ask to set synchronous_node_count=2", noTarget: true, sync: true, setting: "synchronous_node_count=1"},
	}
}

// randomScript returns a script of up to three overlapping faults. The same seed and number give the same script, if
// onHosts is the same. Without hosts there are no faults of networks and disks.
func (o Series) randomScript(number uint64, onHosts bool) string {
	seed, store, mode, members := o.Seed, o.Store, o.mode(), memberNames(o.Members)
	rng, synchronous := rand.New(rand.NewPCG(seed, number)), mode != ""
	g := &scriptBuilder{rng: rng, members: members, free: slices.Clone(members), store: store, synchronous: synchronous, most: "0s"}
	if synchronous {
		g.settings = []string{"synchronous_mode=" + mode}
	}
	for range 1 + rng.IntN(3) {
		g.addRandomFault(onHosts)
	}
	var out strings.Builder
	settings := ""
	if len(g.settings) > 0 {
		settings = "settings  " + strings.Join(g.settings, " ") + "\n"
	}
	fmt.Fprintf(&out, "row       storm\nwhere     everywhere\nscenario  gust %d of storm %d\naction    –\n"+
		"asserts   never two primaries, and it heals by itself\nmembers   %d\n%sstores    %s\n\n", number, seed, len(members), settings, store)
	if g.mayBeTwo {
		fmt.Fprintln(&out, "allow     two primaries")
	}
	if g.mayLose && !synchronous {
		fmt.Fprintln(&out, "allow     lost rows")
	}
	for i, s := range g.began {
		if i > 0 {
			fmt.Fprintf(&out, "do        wait %s\n", g.span(0.6))
		}
		g.do(&out, s)
	}
	rng.Shuffle(len(g.ends), func(i, j int) { g.ends[i], g.ends[j] = g.ends[j], g.ends[i] })
	for i, s := range g.ends {
		limit := 0.6
		if i == 0 {
			limit = 2.5 // so that the lease often expires
		}
		fmt.Fprintf(&out, "do        wait %s\n", g.span(limit))
		g.do(&out, s)
	}
	fmt.Fprintf(&out, "wait for  the cluster is whole                    within 60s+2ttl\nexpect    two primaries at most %s\n", g.most)
	return out.String()
}

// scriptBuilder collects the faults of one random script.
type scriptBuilder struct {
	rng         *rand.Rand
	store       sandbox.StoreKind
	members     []string
	free        []string // members that no fault has hit yet
	storeHit    bool     // the store was hit already
	closed      bool     // nothing may follow
	began, ends []string
	settings    []string
	most        string // the longest allowed time with two primaries
	synchronous bool

	mayLose, mayBeTwo bool
}

// do writes the steps that begin or end a fault.
func (g *scriptBuilder) do(out *strings.Builder, steps string) {
	for s := range strings.SplitSeq(steps, "; ") {
		fmt.Fprintf(out, "do        %s\n", s)
	}
}

// fits reports whether the fault may come next, regardless of its target.
func (g *scriptBuilder) fits(s stormFault, onHosts bool) bool {
	return (onHosts || !s.onHosts) && (s.store == "" || s.store == g.store) &&
		!(s.first && len(g.began) > 0) && !(s.promotes && g.synchronous) && (!s.sync || g.synchronous) && !g.closed
}

// addRandomFault adds a fault, if one fits the remaining targets.
func (g *scriptBuilder) addRandomFault(onHosts bool) {
	all := stormFaults()
	for _, i := range g.rng.Perm(len(all)) {
		s := all[i]
		if !g.fits(s, onHosts) {
			continue
		}
		if s.noTarget {
			g.add(s, "", "")
			return
		}
		if s.ofStore {
			// The embedded store runs in the agents, so it cannot be hit together with a member.
			if g.storeHit || g.store == sandbox.RaftStore && len(g.free) < len(g.members) {
				continue
			}
			g.storeHit = true
			if g.store == sandbox.RaftStore {
				g.closed = true
			}
			g.add(s, "", "")
			return
		}
		var fit []string
		for _, m := range g.free {
			if m == "primary" && !s.standby || m != "primary" && !s.ofPrimary {
				fit = append(fit, m)
			}
		}
		if len(fit) == 0 {
			continue
		}
		x := fit[g.rng.IntN(len(fit))]
		others := slices.DeleteFunc(slices.Clone(g.members), func(m string) bool { return m == x })
		g.free = slices.DeleteFunc(g.free, func(m string) bool { return m == x })
		if strings.HasPrefix(s.begin, "ask for a switchover") {
			// The primary may change, so no later fault may target a member by that name.
			g.free = slices.DeleteFunc(g.free, func(m string) bool { return m == "primary" })
		}
		g.closed = s.alone
		g.add(s, x, others[g.rng.IntN(len(others))])
		return
	}
}

func (g *scriptBuilder) add(s stormFault, x, y string) {
	words := strings.NewReplacer("X", x, "Y", y)
	g.began = append(g.began, words.Replace(s.begin))
	if s.end != "" {
		g.ends = append(g.ends, words.Replace(s.end))
	}
	if s.setting != "" && !slices.Contains(g.settings, s.setting) {
		g.settings = append(g.settings, s.setting)
	}
	if s.promotes {
		g.mayBeTwo, g.mayLose, g.most = true, true, maxTwoPrimaries.String()
	}
	// With two faults at once, any target may have become the primary.
	g.mayLose = g.mayLose || s.hard && (x == "primary" || x == "") || len(g.began) > 1
}

// span returns a random SPAN of up to about that many ttls.
func (g *scriptBuilder) span(leases float64) string {
	return fmt.Sprintf("%.2fttl", 0.01+g.rng.Float64()*leases)
}
