package cutover_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/cli/clitest"
	agents "github.com/pgregent/regent/internal/cutover"
)

func TestACheckOfARestorePrintsItsTarget(t *testing.T) {
	w := clitest.New(t)
	w.Set(`members/pg00 {"state":"running","role":"primary","regent":"1"}`)
	w.Set(`members/pg01 {"state":"running","replication_state":"streaming","regent":"1"}`)
	ctx, cancel := context.WithCancel(t.Context())
	var agent sync.WaitGroup
	agent.Go(func() {
		for ; ctx.Err() == nil; routines.Pause(ctx, 20*time.Millisecond) {
			_ = agents.Update(ctx, w.Client, 0, func(r *cutover.Record, _ dcs.View, _ *dcs.Txn) error { // it is repeated
				if r.Proposed == nil || r.Proposed.Reports != nil {
					return context.Canceled
				}
				for _, name := range r.Proposed.Members {
					r.Proposed.Tell(name, func(r *cutover.Report) { r.Findings = &events.Findings{} })
				}
				return nil
			})
		}
	})
	out, errs, code := w.Run("restore", "--check", "--before-xid=7")
	cancel()
	agent.Wait()
	if code != 0 || !strings.Contains(out+errs, "up to just before transaction 7") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
}
