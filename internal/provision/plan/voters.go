package plan

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// ChooseVoters marks an odd number of hosts as the voters of the embedded store. Voters stay voters, and every witness
// becomes one. A new cluster gets up to five, a later one at least three. The voters are spread over the sites.
func (c *Cluster) ChooseVoters() error {
	if c.Store() != "raft" {
		return nil
	}
	c.Hosts = slices.Clone(c.Hosts)
	isNew := len(c.Voters()) == 0
	for i, h := range c.Hosts {
		c.Hosts[i].Voter = h.Voter || h.Witness
	}
	if len(c.Hosts) == 2 {
		return errors.New("two voters are worse than one: if either fails, the store has no majority and the primary stops. " +
			"Add a third member, or a small host without PostgreSQL as --witness NAME=ADDRESS")
	}
	want := max(len(c.Voters())|1, min(3, len(c.Hosts)))
	if want > len(c.Hosts) {
		return fmt.Errorf("%d voters survive no more failures than %d: add or remove a host", len(c.Hosts), want-2)
	}
	c.addVoters(want)
	more := *c
	if isNew && len(c.Hosts) >= 5 {
		more.Hosts = slices.Clone(c.Hosts)
		more.addVoters(5)
		if more.DecisiveSite() == "" || c.DecisiveSite() != "" {
			c.Hosts = more.Hosts
		}
	}
	return nil
}

// addVoters adds each voter in the site that has the fewest.
func (c *Cluster) addVoters(want int) {
	for len(c.Voters()) < want {
		best := -1
		for i, h := range c.Hosts {
			if !h.Voter && (best < 0 || c.votesIn(h.Site) < c.votesIn(c.Hosts[best].Site)) {
				best = i
			}
		}
		c.Hosts[best].Voter = true
	}
}

func (c Cluster) votesIn(site string) int {
	return len(c.those(func(h Host) bool { return h.Voter && strings.EqualFold(h.Site, site) }))
}

// DecisiveSite is the site whose loss would leave the embedded store without a majority, if there is one.
func (c Cluster) DecisiveSite() string {
	for _, h := range c.Voters() {
		if 2*c.votesIn(h.Site) >= len(c.Voters()) {
			return h.Site
		}
	}
	return ""
}
