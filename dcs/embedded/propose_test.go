package embedded

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs/embedded/kv"
	"github.com/pgregent/regent/internal/base/routines"
)

// The shortest lease leaves about a second for an election and the renewal after it.
func TestAProposalIsRepeatedSoonAfterAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const elected = 600 * time.Millisecond
		var news routines.Signal
		time.AfterFunc(elected, news.Raise)
		ready := time.Now().Add(elected + time.Millisecond)
		_, _, err := retry(t.Context(), t.Context(), kv.Command{}, &news, func(context.Context, kv.Command) (kv.Result, fate, error) {
			if time.Now().Before(ready) {
				return kv.Result{}, never, errNotLeading
			}
			return kv.Result{}, never, nil
		})
		if late := time.Since(ready); err != nil || late > retryFirst {
			t.Errorf("answered %v after the new leader was ready: %v", late, err)
		}
	})
}
