package live

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Soak plays one random fault after the other on one cluster, and checks that the agents' use of memory, descriptors and disk stays
// within a budget. Then it stops the agents and replays their journals. only chooses the faults whose names contain one of these.
func Soak(ctx context.Context, o Series, only []string) (Report, error) {
	kinds := soakFaults(o.Store, only)
	if len(kinds) == 0 {
		return Report{}, fmt.Errorf("no kind of fault is named like %q", only)
	}
	o.OneWriter, o.KeepSettings = true, true
	if o.TTL == 0 {
		o.TTL, o.LoopWait, o.RetryTimeout = o.Store.Timings()
	}
	return o.record(ctx, func(r *recorder) error {
		var grown growth
		err := o.playRandom(ctx, r, o.schedule(kinds), func() { grown.sample(ctx, r.Cluster()) })
		r.Usage = grown.usages()
		if err != nil || r.Cluster() == nil {
			return err
		}
		err = testbed.ReplayJournals(ctx, r.Cluster())
		for _, u := range r.Usage {
			if !u.OK() {
				err = errors.Join(err, errors.New(u.String()), grown.trouble)
			}
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrViolation, err)
		}
		return nil
	})
}

// soakFault is a fault in the words of Compose. X stands for a random member, S for a standby that can take over, DOWN for a
// random time, and SIZE for a random amount of memory.
type soakFault struct {
	name, steps string
	// loses means that asynchronous replication may lose rows if X is the primary.
	loses bool
}

// raftLeadersAgent is a fault only on the embedded store.
const raftLeadersAgent = "SIGKILL of the raft leader's agent"

func soakFaults(store sandbox.StoreKind, only []string) []soakFault {
	freeze := func(part string, loses bool) soakFault {
		return soakFault{"freeze of the " + part, fmt.Sprintf("freeze %[1]s of X; wait DOWN; thaw %[1]s of X", part), loses}
	}
	all := []soakFault{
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
	return slices.DeleteFunc(all, func(k soakFault) bool {
		if store.Program() != "" && k.name == raftLeadersAgent {
			return true
		}
		return len(only) > 0 && !slices.ContainsFunc(only, func(part string) bool { return strings.Contains(k.name, part) })
	})
}

// schedule returns the scripts, one for each call: every kind once in random order, and so on.
func (o Series) schedule(kinds []soakFault) func() (*Script, error) {
	rng := rand.New(rand.NewPCG(o.Seed, 0))
	var deck []soakFault
	return func() (*Script, error) {
		if len(deck) == 0 {
			deck = slices.Clone(kinds)
			rng.Shuffle(len(deck), func(i, j int) { deck[i], deck[j] = deck[j], deck[i] })
		}
		k := deck[0]
		deck = deck[1:]
		return Compose(k.name, o.draw(k, rng))
	}
}

// draw returns the steps of a fault, with its random choices made.
func (o Series) draw(k soakFault, rng *rand.Rand) string {
	// The primary is hit most, since that is where a fault hurts.
	target := []string{"primary", "primary", "primary", "primary", "replica", "other"}[rng.IntN(6)]
	standby := []string{"replica", "other"}[rng.IntN(2)]
	steps := k.steps
	if k.loses && target == "primary" {
		steps = "allow lost rows; " + steps
	}
	if o.mode() != "" {
		steps, standby = "settings synchronous_mode="+o.mode()+"; "+steps, "replica"
	}
	// Some faults must outlast the lease, but a long lease need not make all of them long.
	down := 200*time.Millisecond + time.Duration(rng.Float64()*float64(min(4*o.TTL, o.TTL+4*time.Second)))
	// PostgreSQL would show 1024kB as 1MB. It shows an odd number as it was set.
	size := fmt.Sprintf("%dkB", 2*rng.IntN(4096)+4097)
	steps = strings.NewReplacer("X", target, "DOWN", down.Round(time.Millisecond).String(), "SIZE", size, "S", standby).Replace(steps)

	// What depends on the lease shows within a ttl and a second. At a ttl of 2 s, the cluster has 30 s to recover.
	return steps + "; wait ttl+1s; wait for the cluster is whole within 27s"
}
