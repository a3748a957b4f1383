package cutover

import (
	"context"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/session"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
)

// verifyBackup proves that the backup restores. It is made for a timer, so it also removes the copy when its service is
// stopped or its terminal is closed.
func verifyBackup(ctx context.Context, a *session.App, cfg pgmgr.Config, o restore.SideRestore) error {
	ctx, release := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer release()
	began := a.Env.Now()
	_, err := Verify(ctx, a, cfg, o)
	took := a.Env.Now().Sub(began).Round(100 * time.Millisecond)
	if err != nil {
		return session.Fail("The verification has failed after %s: %v", took, err)
	}
	a.Printf("The backup is verified. That took %s, and the copy is removed.\n", took)
	return nil
}

// Verify prints the progress and the findings of a verification, but not its verdict.
func Verify(ctx context.Context, a *session.App, cfg pgmgr.Config, o restore.SideRestore) (restore.Verification, error) {
	began := a.Env.Now()
	var g pgmgr.Gauge
	stop := reportProgress(ctx, a, &g)
	v, err := restore.VerifyBackup(ctx, cfg, o, &g, a.Env.Log)
	stop()
	result, _, _ := strings.Cut(v.Result, events.ResultWarning)
	if !v.Recent.IsZero() {
		a.Printf("%s was restored in %s: %s.\nThe restored data is %s old.\n", strings.TrimSpace("Backup "+v.Backup),
			v.Restoring.Round(100*time.Millisecond), result, max(0, began.Sub(v.Recent)).Round(time.Second))
	}
	for _, passed := range v.Passed {
		a.Printf("%s.\n", passed)
	}
	for _, note := range v.Notes {
		a.Printf("Note: %s.\n", note)
	}
	printWarning(a, v.Result)
	return v, err
}
