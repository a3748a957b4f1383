package cutover

import (
	"context"
	"os/signal"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/backup"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/restore"
)

// verifyBackup proves that the backup restores. It is made for a timer, so it also removes the copy when its service is
// stopped or its terminal is closed.
func verifyBackup(ctx context.Context, a *session.App, cfg pgmgr.Config, o restore.SideRestore) error {
	ctx, release := signal.NotifyContext(ctx, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGPIPE)
	defer release()
	began := a.Env.Now()
	_, err := backup.Verify(ctx, a, cfg, o)
	took := a.Env.Now().Sub(began).Round(100 * time.Millisecond)
	if err != nil {
		return session.Fail("The verification has failed after %s: %v", took, err)
	}
	a.Printf("The backup is verified. That took %s, and the copy is removed.\n", took)
	return nil
}
