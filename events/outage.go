package events

import "time"

// OutageMeasured says that this member's PostgreSQL accepts writes, after a time in which no member's did.
type OutageMeasured struct {
	// From was the primary before; this member itself after a restart or a crash.
	From NodeName `json:"from"`
	// Began is the time of the last commit there, by that member's clock. If no client was writing, it is when that
	// primary was last known to be alive. All three times are in nanoseconds since 1970.
	Began int64 `json:"began"`
	// Opened is when writes were possible here.
	Opened int64 `json:"opened"`
	// Written is when the first write here was committed, or 0 if no client wrote soon after.
	Written int64 `json:"written,omitempty"`
}

// Length returns how long clients could not write.
func (o OutageMeasured) Length() time.Duration {
	return time.Duration(max(o.Opened, o.Written) - o.Began)
}
