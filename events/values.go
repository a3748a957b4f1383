package events

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// NodeName is a member's name, unique within its cluster ("name" in the
// configuration). It is also the member's application_name in PostgreSQL.
type NodeName string

// SystemID is PostgreSQL's database system identifier as decimal digits. Two
// data directories with the same one descend from the same initdb.
type SystemID string

// Valid reports whether s is a system identifier as the store's initialize key
// holds it: at least ten characters, digits only.
func (s SystemID) Valid() bool {
	for i := range len(s) {
		if s[i] < '0' || s[i] > '9' {
			return false
		}
	}
	return len(s) >= 10
}

// LSN is a byte position in the write-ahead log. In JSON it is the decimal
// integer that Patroni's store keys use; for people it prints as PostgreSQL's X/Y.
type LSN uint64

// String prints the LSN as PostgreSQL does (two hexadecimal halves).
func (l LSN) String() string { return fmt.Sprintf("%X/%X", uint32(l>>32), uint32(l)) }

// ParseLSN reads PostgreSQL's X/Y form.
func ParseLSN(s string) (LSN, error) {
	hi, lo, ok := strings.Cut(s, "/")
	if !ok {
		return 0, fmt.Errorf("parse LSN %q: no slash", s)
	}
	h, err := strconv.ParseUint(hi, 16, 32)
	if err != nil {
		return 0, fmt.Errorf("parse LSN %q: %w", s, err)
	}
	l, err := strconv.ParseUint(lo, 16, 32)
	if err != nil {
		return 0, fmt.Errorf("parse LSN %q: %w", s, err)
	}
	return LSN(h<<32 | l), nil
}

// Timeline is a PostgreSQL timeline id. Zero means unknown.
type Timeline uint32

// Revision is a store revision: it grows with every change of the store, and a
// key's revision changes exactly when the key does. Zero means "absent".
type Revision uint64

// LeaseID names a lease (etcd lease, Consul session, lease of the embedded
// store). Opaque to everyone but its store. Empty means "no lease".
type LeaseID string

// Instant is a point on this host's CLOCK_BOOTTIME, in nanoseconds (safety rule S9). Instants of different boots don't
// compare. Zero means "never".
type Instant int64

// Add returns i shifted by d.
func (i Instant) Add(d time.Duration) Instant { return i + Instant(d) }

// Sub returns the time from j to i.
func (i Instant) Sub(j Instant) time.Duration { return time.Duration(i - j) }

// Before reports whether i lies before j.
func (i Instant) Before(j Instant) bool { return i < j }

// Class says how a call to another process ended. The state machine branches on the class, never on an error's text.
type Class string

// The four classes of outcomes.
const (
	// Done means that it took effect.
	Done Class = "done"
	// Refused means that the other side said no, for example to a compare-and-swap. Nothing changed.
	Refused Class = "refused"
	// Unavailable means that it did not take effect, and may be tried again.
	Unavailable Class = "unavailable"
	// Unknown means that it may have taken effect. Observe before doing anything else.
	Unknown Class = "unknown"
)

// Size writes a number of bytes for people, in PostgreSQL's units.
func Size(n int64) string {
	if n < 1024 {
		return fmt.Sprintf("%d B", n)
	}
	size, units := float64(n)/1024, []string{"kB", "MB", "GB", "TB"}
	for ; size >= 1024 && len(units) > 1; units = units[1:] {
		size /= 1024
	}
	return fmt.Sprintf("%.1f %s", size, units[0])
}

// PhaseAside is the phase that a member reports while its state machine is suspended for a major upgrade or restore.
const PhaseAside = "aside"
