package health

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
)

// Poolers is what a member knows of the PgBouncer sidecars and the routers. Each of them connects to every member.
type Poolers struct {
	// Listening is how long the agent has accepted their connections.
	Listening time.Duration `json:"listening"`
	Known     []Pooler      `json:"known,omitempty"`
	// Full is set if the agent accepts no more routers.
	Full bool `json:"full,omitempty"`
}

// Pooler is a router, or a PgBouncer whose sidecar has connected to a member at some time.
type Pooler struct {
	// Name is the sidecar's host name and PgBouncer's admin console, or RouterPrefix, a host name and an address.
	Name      string `json:"name"`
	Connected bool   `json:"connected,omitempty"`
	// Trouble is what keeps a connected sidecar from managing its PgBouncer.
	Trouble string `json:"trouble,omitempty"`
	// For is how long the sidecar has been away, or in trouble.
	For time.Duration `json:"for,omitempty"`
	// Retired is set if it was shut down or removed on purpose. At is when that happened, or else when it last connected.
	Retired bool      `json:"retired,omitempty"`
	At      time.Time `json:"at"`
}

// PoolerState is the verdict on a pooler.
type PoolerState struct {
	Name string `json:"name"`
	// Follows is set unless a problem says that it may not follow a change of the primary.
	Follows bool `json:"follows"`
}

// RouterPrefix begins the name of a router.
const RouterPrefix = "router on "

// GoneRouters stands for all routers that are not connected, in a request to remove a pooler.
const GoneRouters = RouterPrefix + "*"

// IsRouter reports whether the pooler of that name is a router.
func IsRouter(name string) bool { return strings.HasPrefix(name, RouterPrefix) }

// PoolerTitle names a pooler at the start of a sentence.
func PoolerTitle(name string) string {
	if IsRouter(name) {
		return "The " + name
	}
	return "PgBouncer " + name
}

// poolerGrace is how long a sidecar may be away or in trouble. A restart of it, of PgBouncer or of an agent takes less.
const poolerGrace = 3 * time.Second

// namedRouters is how many missing routers get a problem of their own. There can be hundreds.
const namedRouters = 3

// checkPoolers reports the poolers that would keep clients on a former primary.
func (a *assessor) checkPoolers() {
	expected := a.expectedPoolers()
	missingRouters := 0
	for _, name := range slices.Sorted(maps.Keys(expected)) {
		before := len(a.Problems)
		a.checkPooler(name)
		a.Poolers = append(a.Poolers, PoolerState{name, len(a.Problems) == before})
		if found := a.Problems[before:]; IsRouter(name) && len(found) == 1 && found[0].Code == PoolerMissing {
			if missingRouters++; missingRouters > namedRouters {
				a.Problems = a.Problems[:before]
			}
		}
	}
	if missingRouters > namedRouters {
		a.add(PoolerMissing, Warning, "", fmt.Sprintf("In all, %d routers are missing, or lack a member.", missingRouters), "",
			"If their hosts come and go, set regent.router.ephemeral there. "+
				"`regent remove --pooler '"+GoneRouters+"'` retires all that are gone.")
	}
}

// expectedPoolers leaves out those whose latest record is a retirement. A member that was down may have missed that.
func (a *assessor) expectedPoolers() map[string]Pooler {
	latest := map[string]Pooler{}
	for _, r := range a.Reports {
		for _, p := range r.Poolers.Known {
			if have, known := latest[p.Name]; !known || p.Connected || !have.Connected && p.At.After(have.At) {
				latest[p.Name] = p
			}
		}
	}
	maps.DeleteFunc(latest, func(_ string, p Pooler) bool { return p.Retired })
	return latest
}

func (a *assessor) checkPooler(name string) {
	var linked, lacking []events.NodeName
	trouble := ""
	for _, r := range a.Reports {
		p := Pooler{For: r.Poolers.Listening} // zero for a member that says nothing of poolers
		if i := slices.IndexFunc(r.Poolers.Known, func(p Pooler) bool { return p.Name == name }); i >= 0 {
			p = r.Poolers.Known[i]
		}
		_, listed := a.View.Member(r.Member) // otherwise no sidecar learns its address
		switch {
		case p.Connected:
			linked = append(linked, r.Member)
			if p.For >= poolerGrace {
				trouble = p.Trouble
			}
		case r.Poolers.Full && IsRouter(name): // it may be polling
		case p.For >= poolerGrace && (r.Member == a.Leader || listed && !r.Key.Tags.NoFailover):
			lacking = append(lacking, r.Member)
		}
	}
	mayStay := PoolerTitle(name) + " may not follow a change of the primary."
	process, it, kind := "The sidecar of PgBouncer "+name, "its sidecar", "PgBouncer"
	look := "Its log says why (`journalctl -u 'regent-pgbouncer*'` on its host): TLS, ctl.authentication or the network."
	if IsRouter(name) {
		process, it, kind = PoolerTitle(name), "it", "router"
		look = "Its log says why (`journalctl -u 'regent-router@*'` on its host): TLS or the network."
	}
	switch {
	case len(lacking) > 0 && len(linked) == 0:
		a.add(PoolerMissing, Warning, "", process+" is missing, so its clients may not reach the primary.",
			"it is connected to no member, and may not notice a switchover or failover",
			fmt.Sprintf("Start it. %s If that %s is gone for good: `regent remove --pooler '%s'`.", look, kind,
				strings.ReplaceAll(name, "'", `'\''`)))
	case len(lacking) > 0:
		a.add(PoolerMissing, Warning, "", mayStay, it+" is not connected to "+join(lacking), look)
	}
	if trouble != "" && a.leader.settled() { // without a leader, every sidecar lacks a primary
		a.add(PoolerFailing, Warning, "", mayStay, trouble, "Look at PgBouncer's log, and at that of Regent on its host.")
	}
}
