package testbed

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// Sites maps the names of hosts to the names of their sites.
type Sites map[string]string

// Hosts returns the sorted names of a site's hosts.
func (s Sites) Hosts(site string) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(s)), func(host string) bool { return s[host] != site })
}

// Distance returns one direction of a link between data centres. A round trip takes 40 ms.
func Distance() Quality {
	return Quality{Delay: 20 * time.Millisecond, Jitter: 5 * time.Millisecond, Loss: 0.005}
}

// Separate gives each pair of sites a link of that quality in each direction, until Close. Packets within a site, and
// those of this process, are not affected. Call it once. The links run concurrently, so they ignore q.Rand.
func (n *Net) Separate(s Sites, q Quality) error {
	q.Rand = nil
	flows := map[[2]string][]Flow{}
	for from, here := range s {
		for to, there := range s {
			way := [2]string{here, there}
			if here != there {
				flows[way] = append(flows[way], Flow{From: from, To: to})
			}
		}
	}
	for way, between := range flows {
		if _, err := n.forward(&Link{net: n, lasting: true}, preferFar, q, between); err != nil {
			return fmt.Errorf("link the sites %s and %s: %w", way[0], way[1], err)
		}
	}
	return nil
}
