package soak

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// kind is a fault in the words of live.Compose. X stands for a random member, S for a standby that can take over, DOWN for a
// random time, and SIZE for a random amount of memory.
type kind struct {
	name, steps string
	// loses means that asynchronous replication may lose rows if X is the primary.
	loses bool
}

// raftLeadersAgent is a fault only on the embedded store.
const raftLeadersAgent = "SIGKILL of the raft leader's agent"

// kinds returns the kinds of fault that the options select.
func (o Options) kinds() []kind {
	freeze := func(part string, loses bool) kind {
		return kind{"freeze of the " + part, fmt.Sprintf("freeze %[1]s of X; wait DOWN; thaw %[1]s of X", part), loses}
	}
	all := []kind{
		{name: "SIGKILL of the agent", steps: "kill agent of X; wait 1s; start agent of X"},
		{name: "SIGKILL of the keeper", steps: "kill keeper of X"},
		{name: "SIGKILL of the postmaster", steps: "crash postgres of X"},
		{name: "SIGKILL of the node", steps: "kill node of X; wait DOWN; start agent of X", loses: true},
		{name: raftLeadersAgent, steps: "move the leader of the store"},
		{name: "SIGKILL of the node right after a switchover",
			steps: "allow lost rows; switchover from primary to S; kill node of S; wait DOWN; start agent of S"},
		{name: "clean stop of the agent", steps: "stop agent of X; wait DOWN; start agent of X"},
		{name: "switchover", steps: "switchover from primary to S"},
		freeze("agent", false),
		freeze("keeper", false),
		freeze("postmaster", true), // it can only be killed, and then the replicas may lack its last WAL
		freeze("node", true),
		{name: "restart of PostgreSQL", steps: "restart postgres of X"},
		{name: "change of /config", steps: "set the parameter work_mem=SIZE at X"},
		{name: "SIGKILL of the agent in pause",
			steps: "pause the cluster; kill agent of X; expect primary is primary for ttl+1s; start agent of X; " +
				"wait for X answers 200 at /health within 30s; resume the cluster"},
	}
	return slices.DeleteFunc(all, func(k kind) bool {
		if o.Store.Program() != "" && k.name == raftLeadersAgent {
			return true
		}
		return len(o.Only) > 0 && !slices.ContainsFunc(o.Only, func(part string) bool { return strings.Contains(k.name, part) })
	})
}

// fault is a kind with its random choices made.
type fault struct{ kind, target, steps string }

// schedule returns the faults, one for each call: every kind once in random order, and so on.
func (o Options) schedule() func() fault {
	rng := rand.New(rand.NewPCG(o.Seed, 0))
	var deck []kind
	return func() fault {
		if len(deck) == 0 {
			deck = o.kinds()
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		k := deck[0]
		deck = deck[1:]
		return o.draw(k, rng)
	}
}

func (o Options) draw(k kind, rng *rand.Rand) fault {
	// The primary is hit most, since that is where a fault hurts.
	target := []string{"primary", "primary", "primary", "primary", "replica", "other"}[rng.IntN(6)]
	standby := []string{"replica", "other"}[rng.IntN(2)]
	steps := k.steps
	if k.loses && target == "primary" {
		steps = "allow lost rows; " + steps
	}
	if o.Sync {
		steps, standby = "settings synchronous_mode=true; "+steps, "replica"
	}
	// Some faults must outlast the lease, but a long lease need not make all of them long.
	down := 200*time.Millisecond + time.Duration(rng.Float64()*float64(min(4*o.TTL, o.TTL+4*time.Second)))
	// PostgreSQL would show 1024kB as 1MB. It shows an odd number as it was set.
	size := fmt.Sprintf("%dkB", 2*rng.IntN(4096)+4097)
	steps = strings.NewReplacer("X", target, "DOWN", down.Round(time.Millisecond).String(), "SIZE", size, "S", standby).Replace(steps)
	if !strings.Contains(k.steps, "X") {
		target = "cluster"
	}
	// What depends on the lease shows within a ttl and a second. At a ttl of 2 s, the cluster has 30 s to recover.
	return fault{k.name, target, steps + "; wait ttl+1s; wait for the cluster is whole within 27s"}
}
