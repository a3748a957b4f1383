package daemon

import (
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/agent/metrics"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/health"
)

// listeners are notified of each step of the loop.
type listeners struct {
	meter   *metrics.Meter
	book    *chronicle.Book
	service *systemdService
	changes *health.PlannedWatch
	refusal func() chronicle.BlockKind
}

// refusal returns why this member's server would refuse writes as a primary, as far as the periodic checks know.
func (d *daemon) refusal() chronicle.BlockKind {
	switch {
	case slices.ContainsFunc(d.ready.Latest().Findings, func(f health.Finding) bool { return f.Code == health.ReadOnlyDefault }):
		return chronicle.ReadOnly
	case d.disks.Full():
		return chronicle.NoSpace
	}
	return ""
}

// Stepped implements agent.Meter.
func (l listeners) Stepped(s *fsm.State, took time.Duration) {
	l.meter.Stepped(s, took)
	l.book.SetRefusal(l.refusal())
	l.book.Stepped(s)
	l.changes.Stepped(s)
	if s.Shutdown != events.ByChangeover { // for an upgrade or restore, the service keeps running
		l.service.Stepped(s)
	}
}
