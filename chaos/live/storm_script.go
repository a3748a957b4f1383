package live

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// stormFault is one fault of a storm. begin and end are steps of a script, separated by "; ". X stands for the target
// member and Y for another one.
type stormFault struct {
	begin, end string
	// hard means that in asynchronous mode the fault may lose rows if it hits the primary.
	hard bool
	// only lists the possible targets. Empty means any member, and "" means the store.
	only []string
	// needs is what the cluster must have.
	needs Need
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
		{begin: "stop the store", end: "start the store", hard: true, only: []string{""}},
		{begin: "move the leader of the store", only: []string{""}, hard: true, needs: Servers},
		{begin: "lose a minority of the store", end: "restore the store", only: []string{""}, needs: Servers},
		{begin: "lose a majority of the store", end: "restore the store", hard: true, only: []string{""}, needs: Servers},
		{begin: "cut X from store", end: "heal X", hard: true, needs: Cables},
		{begin: "cut X from peers", end: "heal X", hard: true, needs: Cables},
		{begin: "cut X from everything", end: "heal X", hard: true, needs: Cables},
		{begin: "cut what X sends to Y", end: "heal X", hard: true, needs: Cables},
		{begin: "slow X to the store by 40ms losing 3 percent", end: "heal X", hard: true, needs: Cables},
		{begin: "make starts of X fail; crash postgres of X", end: "let X start again", hard: true},
		{begin: "make starts of X hang; crash postgres of X", end: "let X start again", hard: true, only: []string{"primary"},
			setting: "primary_start_timeout=3"},
		{begin: "promote X behind the agent's back writing 3 rows", standby: true, first: true, alone: true, promotes: true},
		{begin: "kill walreceiver of X", standby: true, first: true},
		{begin: "freeze walreceiver of X", end: "thaw walreceiver of X", standby: true, first: true},
		{begin: "kill backend of X", hard: true, first: true},
		{begin: "restart postgres of X", hard: true, first: true},
		{begin: "reinit X", standby: true, first: true},
		{begin: "pause the cluster; kill agent of X", end: "start agent of X; resume the cluster", hard: true, first: true, alone: true},
		{begin: "fill the disk under journal of X", end: "free the disk under journal of X", needs: SmallDisks},
		{begin: "fill the disk under raft of X", end: "free the disk under raft of X", hard: true, needs: SmallDisks, store: sandbox.RaftStore},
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

// randomScript returns a script of up to three overlapping faults. The same seed and number give the same script, on
// clusters with the same capabilities.
func (o StormOptions) randomScript(number uint64, lacks func(Need) error) string {
	seed, store, mode, members := o.Seed, o.Store, o.mode(), memberNames(o.members())
	rng, synchronous := rand.New(rand.NewPCG(seed, number)), mode != ""
	g := &scriptBuilder{rng: rng, members: members, free: slices.Clone(members), store: store, synchronous: synchronous, most: "0s"}
	if synchronous {
		g.settings = []string{"synchronous_mode=" + mode}
	}
	for range 1 + rng.IntN(3) {
		g.addRandomFault(lacks)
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
func (g *scriptBuilder) fits(s stormFault, lacks func(Need) error) bool {
	return (s.needs == NoNeed || lacks(s.needs) == nil) && (s.store == "" || s.store == g.store) &&
		!(s.first && len(g.began) > 0) && !(s.promotes && g.synchronous) && (!s.sync || g.synchronous) && !g.closed
}

// addRandomFault adds a fault, if one fits the remaining targets.
func (g *scriptBuilder) addRandomFault(lacks func(Need) error) {
	all := stormFaults()
	for _, i := range g.rng.Perm(len(all)) {
		s := all[i]
		if !g.fits(s, lacks) {
			continue
		}
		if s.noTarget {
			g.add(s, "", "")
			return
		}
		if len(s.only) == 1 && s.only[0] == "" { // the store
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
			if (len(s.only) == 0 || slices.Contains(s.only, m)) && !(s.standby && m == "primary") {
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
