package pooler

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/config"
)

// RetireWithin is how long a sidecar waits for the members to note its retirement.
const RetireWithin = time.Second

// Finish asks sidecars to end, and says whether others take their place.
type Finish struct {
	asked    chan struct{}
	replaced bool
	next     []config.Address
}

// NewFinish returns a Finish for one call of Run. Call either Stop or Replace on it, once.
func NewFinish() *Finish { return &Finish{asked: make(chan struct{})} }

// Stop is for the end of the process. Only ephemeral sidecars retire. The members have to miss any other, even if its
// PgBouncer has stopped too: that may start again, with a sidecar that can't reach them.
func (f *Finish) Stop() { close(f.asked) }

// Replace is for new settings, which have these consoles. The sidecars of the other consoles retire.
func (f *Finish) Replace(next []config.Address) {
	f.replaced, f.next = true, next
	close(f.asked)
}

// retireIfMeant tells the members not to miss this sidecar, if its PgBouncer is out of use.
func (s *sidecar) retireIfMeant(ctx context.Context, f *Finish, at config.Address) {
	ctx, cancel := context.WithTimeout(ctx, RetireWithin)
	defer cancel()
	switch {
	case ctx.Err() != nil, f.replaced && slices.Contains(f.next, at):
		return
	case !f.replaced && !s.Ephemeral:
		s.Log.Info("the members report this sidecar as missing until it is back, or is removed with `regent remove --pooler`")
		return
	}
	s.Log.Info("the pooler retires, and tells the members that it is connected to")
	s.board.Retire(ctx)
}
