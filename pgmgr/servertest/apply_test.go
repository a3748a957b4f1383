package servertest

import (
	"fmt"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

func TestWhetherCommitsWaitForTheReplayIsSeen(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a")
	a.param("synchronous_commit", "remote_apply")
	a.startPrimary()
	replicaOf(t, "b", a)
	a.eventually("sees what its standby has replayed", func() error {
		st := a.observe()
		if !st.RemoteApply || len(st.Standbys) != 1 || st.Standbys[0].Replayed == 0 {
			return fmt.Errorf("remote_apply %t, standbys %+v", st.RemoteApply, st.Standbys)
		}
		return nil
	})
}
