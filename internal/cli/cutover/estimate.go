package cutover

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// estimateText says how long an upgrade's outage may be. With strict, commits also wait for the first standby, which
// reuses its files or makes a new copy. It is empty without an estimate.
func estimateText(e events.UpgradeEstimate, way string, strict, reuse bool) string {
	if e.Total() == 0 {
		return ""
	}
	for _, part := range []*time.Duration{&e.Base, &e.Schema, &e.Files, &e.Copy} { // so that the seconds add up
		*part = (*part + time.Second - 1).Truncate(time.Second)
	}
	total, standby := e.Total(), ""
	if strict {
		wait, work := e.Base+e.Copy, "make a new copy, or longer if the network is slower than the disk"
		if reuse {
			wait, work = e.Base+e.Files, "reuse its files"
		}
		total, standby = total+wait, fmt.Sprintf("  %7s  for the first standby to %s\n", rough(wait), work)
	}
	return fmt.Sprintf("Estimated outage: about %s. That is from trials on the primary's host, and can be off by a factor of two.\n"+
		"  %7s  to stop, prepare and start the servers\n"+
		"  %7s  for the schema (databases: %d, tables, indexes and other relations: %d, large objects: %d)\n"+
		"  %7s  to %s and sync the files\n%s",
		rough(total), rough(e.Base), rough(e.Schema), e.Databases, e.Relations, e.LargeObjects, rough(e.Files), way, standby)
}

// rough rounds up to a unit that claims no precision.
func rough(d time.Duration) string {
	if d <= 2*time.Minute {
		return fmt.Sprintf("%d s", (d+time.Second-1)/time.Second)
	}
	return fmt.Sprintf("%d min", (d+time.Minute-1)/time.Minute)
}
