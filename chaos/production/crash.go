package production

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// KeepCrashed copies the data directory of a member that was killed, for TimeRecovery.
func (p *Profile) KeepCrashed(n *sandbox.Node) error {
	to := p.crashed()
	err := errors.Join(os.RemoveAll(to), os.CopyFS(to, os.DirFS(n.DataDir())), os.Chmod(to, 0o700),
		os.RemoveAll(filepath.Join(to, "postmaster.pid")))
	if err != nil {
		return fmt.Errorf("copy the data directory of %s: %w", n.Name(), err)
	}
	return nil
}

// TimeRecovery measures how long PostgreSQL alone needs for the crash recovery of that copy, on a disk as slow as the members'.
func (p *Profile) TimeRecovery(ctx context.Context) (time.Duration, error) {
	disk, err := p.disk.Another()
	if err == nil {
		err = disk.Set(p.Sizes.Disk)
	}
	if err != nil {
		return 0, err
	}
	// The copy's configuration names the member's own data directory.
	cmd := p.command(ctx, "postgres", "--single", "-D", p.crashed(), "-c", "data_directory="+p.crashed(), "-c", "archive_mode=off", "postgres")
	cmd.Env = append(cmd.Env, disk.Env()...)
	began := time.Now()
	_, err = run(cmd)
	return time.Since(began), errors.Join(err, os.RemoveAll(p.crashed()))
}

func (p *Profile) crashed() string { return filepath.Join(p.dir, "crashed") }
