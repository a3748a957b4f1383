package arena

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/sandbox"
)

// JournaledOutage returns the longest outage that reaches into the time from one write to the next, as `regent incident` finds it in the
// members' journals since then. It is 0 if there is none.
func JournaledOutage(c *sandbox.Cluster, since, from, to time.Time) (length time.Duration, atLeast bool, err error) {
	var accounts []chronicle.Account
	now := time.Now()
	for _, n := range c.Nodes() {
		a, err := chronicle.Open(n.JournalDir()).Account(since, now, nil)
		if err != nil {
			return 0, false, fmt.Errorf("find the outages of %s: %w", n.Name(), err)
		}
		accounts = append(accounts, a)
	}
	for _, o := range chronicle.Merge(since, now, accounts).Outages {
		if o.Began.Before(to) && o.Ended.After(from) && o.Length() > length {
			length, atLeast = o.Length(), o.AtLeast
		}
	}
	return length, atLeast, nil
}
