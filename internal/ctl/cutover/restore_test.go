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
	"github.com/pgregent/regent/internal/ctl/ctltest"
	agents "github.com/pgregent/regent/internal/cutover"
)

// An older agent would ignore --before-xid, and restore to the end of the archive.
func TestARestoreSaysWhatAnOlderAgentCannotDo(t *testing.T) {
	for _, c := range []struct {
		format, code int
		option, told string
	}{
		{cutover.Format, 1, "--before-xid=7", "--before-xid needs this release of Regent on pg00"},
		{cutover.Format, 0, "--to-xid=7", "follows the archive's latest timeline"},
		{cutover.HistoryFormat, 0, "--before-xid=7", "...\nRestore of cluster"},
	} {
		w := ctltest.New(t)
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
						r.Proposed.Tell(name, func(r *cutover.Report) { r.Format, r.Findings = c.format, &events.Findings{} })
					}
					return nil
				})
			}
		})
		out, errs, code := w.Run("restore", "--check", c.option)
		cancel()
		agent.Wait()
		if code != c.code || !strings.Contains(out+errs, c.told) {
			t.Errorf("%s with format %d: exit %d:\n%s%s", c.option, c.format, code, out, errs)
		}
	}
}
