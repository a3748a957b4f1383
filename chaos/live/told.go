package live

import (
	"context"
	"fmt"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Told is what `regent incident` says of the time in which the writer had its outage.
type Told struct {
	// Outage is 0 if it reports none.
	Outage  time.Duration `json:"outage"`
	AtLeast bool          `json:"at_least,omitempty"`
}

func (t Told) text(format func(time.Duration) string) string {
	switch {
	case t.AtLeast:
		return "at least " + format(t.Outage)
	case t.Outage == 0:
		return "none"
	}
	return format(t.Outage)
}

// writerSlack is how much longer than the cluster's outage the writer's may be. It has to give up its connection, and find the
// new primary.
const writerSlack = 2 * time.Second

// savedWithin is how long an agent may take to notice that a disk has space again, and to save the end of that outage.
const savedWithin = 15 * time.Second

// understates reports whether Regent's figure is much shorter than the writer's, and doesn't say that it is a lower bound.
func (t Told) understates(writer time.Duration) bool {
	return !t.AtLeast && t.Outage < writer*3/4-writerSlack
}

// compareOutage returns Regent's own figure for the writer's longest outage, and fails a row of the table if that is much shorter.
// That counts as a missed deadline, because a busy host holds the writer up too.
func (r *run) compareOutage(ctx context.Context, e *judge.Evidence) *Told {
	if r.key.program == sandbox.Patroni || r.key.quiet {
		return nil
	}
	gap := e.Writes.LongestGap(e.From, e.To)
	told, checked := &Told{}, r.script.ofTable && r.Profile == nil
	var err error
	for began := time.Now(); ; {
		told.Outage, told.AtLeast, err = testbed.JournaledOutage(r.Cluster, r.began, r.load.Origin.Add(gap.From),
			r.load.Origin.Add(gap.To))
		if err != nil {
			e.Broken = append(e.Broken, err.Error())
			return nil
		}
		if !checked || !told.understates(gap.Length()) || time.Since(began) > savedWithin || sandbox.Pause(ctx, time.Second) != nil {
			break
		}
	}
	if checked && told.understates(gap.Length()) {
		text := fmt.Sprintf("the writer had an outage of %s, and the one that Regent reports is: %s", short(gap.Length()), told.text(short))
		e.Broken, r.severities[text] = append(e.Broken, text), late
	}
	return told
}
