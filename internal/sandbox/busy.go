package sandbox

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"sync"
	"syscall"
	"time"
)

// longestBusy limits the CPU time of a busy process, in case nothing kills it.
const longestBusy = 2 * time.Hour

// KeepBusy runs that many processes that only burn CPU, until ctx ends. They work in dir, so the cleanup of that
// directory finds them too.
func KeepBusy(ctx context.Context, dir string, programs int) (end func(), err error) {
	ctx, stop := context.WithCancel(ctx)
	var all sync.WaitGroup
	end = func() {
		stop()
		all.Wait()
	}
	for range programs {
		cmd := exec.CommandContext(ctx, "/bin/sh", "-c", fmt.Sprintf("ulimit -t %.0f; while :; do :; done", longestBusy.Seconds()))
		cmd.Dir = dir
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		if failed := cmd.Start(); failed != nil {
			err = errors.Join(err, fmt.Errorf("keep a core busy: %w", failed))
			continue
		}
		all.Go(func() { _ = cmd.Wait() }) // it is killed
	}
	return end, err
}
