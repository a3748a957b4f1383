package procs

import (
	"context"
	"os/exec"
	"testing"
	"time"
)

func TestEndKillsAProcessThatItStoppedAndIsNoLongerListed(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	child := exec.CommandContext(ctx, "sleep", "1000")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	listed := []int{child.Process.Pid}
	err := End(ctx, func() (pids []int) {
		pids, listed = listed, nil
		return pids
	})
	_ = child.Wait()
	if err != nil || ctx.Err() != nil { // its status is that of a kill in any case
		t.Errorf("the process was left: %v, %v", err, ctx.Err())
	}
}
