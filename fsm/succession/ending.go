package succession

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

// Each row that keeps a member from leading says how that ends (S70). The operator's advice and the log level follow from it.

// End is what is sure to end a wait. The return of another member may end it earlier.
type End string

// The ends.
const (
	// ByItself is a deadline, or work that the agents do.
	ByItself End = "itself"
	// ByFailover is an operator's failover to this member by name.
	ByFailover End = "failover"
	// ByRemedy is another act of an operator. A failover to this member would not help.
	ByRemedy End = "remedy"
	// ByPostgres is the start of the local server. The agent keeps trying, and knows best why it fails.
	ByPostgres End = "postgres"
)

// Holdup is what keeps a member from leading. The zero value means that nothing does.
type Holdup struct {
	Why    string `json:"why,omitempty"`
	Ends   End    `json:"ends,omitempty"`
	Advice string `json:"advice,omitempty"`
}

// NeedsOperator reports whether the wait may last until an operator acts.
func (h Holdup) NeedsOperator() bool { return h.Ends == ByFailover || h.Ends == ByRemedy }

// waitRow is a row that may keep a member from leading.
type waitRow[Check any] struct {
	name, rules string
	ends        ending
	check       Check
}

// ending is a row's way out.
type ending struct {
	by End
	// advice has SELF for this member's name, and PEER for that of the peer which the row is about.
	advice string
	// awaits returns the members whose return ends the wait without a loss. It may be nil.
	awaits awaited
}

type awaited func(*Race, events.Peer) []events.NodeName

const startPeer = "Start the agent of PEER"

const forceIt = "`regent failover --candidate SELF` promotes SELF now, and loses the transactions that SELF lacks."

// noWait is for a row that never objects.
var noWait = ending{}

func until(when string) ending    { return ending{by: ByItself, advice: "Wait: this ends " + when + "."} }
func remedy(advice string) ending { return ending{by: ByRemedy, advice: advice} }
func deadlineOr(who awaited) ending {
	return ending{ByItself, "Otherwise wait until that time. " + forceIt, who}
}
func failoverOr(who awaited) ending   { return ending{ByFailover, "As a last resort, " + forceIt, who} }
func failoverIf(advice string) ending { return ending{by: ByFailover, advice: advice + ", " + forceIt} }

// These endings are shared by several rows.
var (
	racesAsStandby = until("when the server has been restarted as a standby, and takes part in the leader race")
	fetched        = until("when the WAL of PEER has arrived, or none has for a ttl")
	primaryGone    = remedy(startPeer + ", or stop its PostgreSQL. But if SELF is a copy for another cluster, leave PEER alone: " +
		"stop SELF, delete its patroni.dynamic.json, and start it under a new scope.")
	upstreamGone = failoverIf("If the primary of this data is to be a member, start its agent. If it is gone for good, or SELF is a copy")
)

func thatPeer(_ *Race, p events.Peer) []events.NodeName     { return []events.NodeName{p.Name} }
func finalHolders(r *Race, _ events.Peer) []events.NodeName { return r.View.Status.Final.Holders }

func syncMembers(r *Race, _ events.Peer) []events.NodeName {
	return append([]events.NodeName{r.View.Sync.Leader}, r.View.Sync.Standbys...)
}

func failsafeMembers(r *Race, _ events.Peer) (names []events.NodeName) {
	for _, m := range r.View.Failsafe.Members {
		names = append(names, m.Name)
	}
	return names
}

// maybeAhead returns the members that have more WAL than this one, or have not shown the opposite.
func maybeAhead(r *Race, _ events.Peer) (names []events.NodeName) {
	for _, p := range r.Peers {
		mayHaveMore := !hasExactPosition(p) || r.Behind(p)
		if r.isKnownMember(p.Name) && !p.NoData && mayHaveMore {
			names = append(names, p.Name)
		}
	}
	return names
}

// holdup puts a row's ending into words.
func (r *Race) holdup(e ending, p events.Peer, why string) Holdup {
	if why == noObjection {
		return Holdup{}
	}
	if p.Answered {
		e.advice = strings.Replace(e.advice, startPeer, "Check that the agent of PEER reaches this cluster's DCS", 1)
	}
	advice := strings.NewReplacer("SELF", string(r.Self), "PEER", string(p.Name)).Replace(e.advice)
	if e.awaits != nil {
		advice = r.bringBack(e.awaits(r, p)) + advice
	}
	return Holdup{why, e.by, advice}
}

// bringBack says what each of these members needs. Only one whose agent is not known to run has to be started.
func (r *Race) bringBack(names []events.NodeName) (advice string) {
	var down []string
	for _, n := range names {
		i := slices.IndexFunc(r.Peers, func(p events.Peer) bool { return p.Name == n })
		switch answered := i >= 0 && r.Peers[i].Answered; {
		case n == r.Self || n == "":
		case !answered && !r.hasMemberKey(n):
			down = append(down, string(n))
		case !answered && i >= 0:
			advice += fmt.Sprintf("Check the network from %s to the REST API of %s. ", r.Self, n)
		default:
			advice += fmt.Sprintf("See what holds up %s: `regent why --member %[1]s`. ", n)
		}
	}
	if len(down) > 0 {
		advice = "Start " + strings.Join(down, " and ") + ". " + advice
	}
	return advice
}

// Holdup returns what keeps this member out of a race. It advises no failover that a later row would refuse.
func (c *Candidate) Holdup() Holdup {
	first := func(c *Candidate) Holdup {
		row, why := c.firstBar(Racing)
		return (&Race{Situation: c.Situation}).holdup(row.ends, events.Peer{}, why)
	}
	chosen := *c
	chosen.Request = events.FailoverRequest{Candidate: c.Self}
	return harder(first(c), first(&chosen))
}

// Holdup returns why this member must defer. It advises no failover that a later row would refuse.
func (r *Race) Holdup() Holdup {
	chosen := *r
	chosen.Request = events.FailoverRequest{Candidate: r.Self}
	// Whoever is advised to fail over must learn of such a primary, whatever else this member waits for.
	if i := slices.IndexFunc(r.Peers, func(p events.Peer) bool { return p.Primary && p.Foreign != "" }); i >= 0 {
		ends, why := r.firstFor(betterPeer, r.Peers[i])
		return harder(r.holdup(ends, r.Peers[i], why), chosen.holdup(chosen.objection()))
	}
	return harder(r.holdup(r.objection()), chosen.holdup(chosen.objection()))
}

func harder(now, afterFailover Holdup) Holdup {
	if now.Ends != ByRemedy && (afterFailover.Ends == ByRemedy || afterFailover.Ends == ByPostgres) {
		return afterFailover
	}
	return now
}
