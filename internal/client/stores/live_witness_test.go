package stores

import (
	"context"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// Two members and a witness: whichever node is lost with all that runs on it, the other one leads,
// and both stream again when it is back. Nobody ever sees two primaries.
func TestWithAWitnessEitherOfTwoNodesCanBeLost(t *testing.T) {
	if testing.Short() {
		t.Skip("takes half a minute: real clusters are left out of -short")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	w := powerOn(t, ctx, sandbox.Options{Nodes: 2, Witnesses: 1})
	first := w.settled()
	w.underLoad(func() {
		w.losePrimary()
		if now := w.settled(); now == first {
			t.Errorf("%s leads again, although the other one took over", now.Name())
		}
		w.losePrimary()
	})
}
