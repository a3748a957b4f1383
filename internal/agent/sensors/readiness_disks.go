package sensors

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

// disksTimeout is how long a report waits for the file systems.
const disksTimeout = 100 * time.Millisecond

// Disks measures the file systems that PostgreSQL writes to.
type Disks struct {
	Volumes   func() []pgmgr.Volume
	measuring atomic.Bool
	latest    atomic.Pointer[[]health.Disk]
}

// Measure measures the file systems. If one hangs, it returns the previous result; the agent's stall probe reports the
// hang. The result must not be modified.
func (d *Disks) Measure() []health.Disk {
	if d.measuring.CompareAndSwap(false, true) {
		done := make(chan struct{})
		go func() {
			defer close(done)
			defer d.measuring.Store(false)
			d.latest.Store(new(d.measure()))
		}()
		select {
		case <-done:
		case <-time.After(disksTimeout):
		}
	}
	if latest := d.latest.Load(); latest != nil {
		return *latest
	}
	return nil
}

// Watch measures the file systems on every tick on which this member leads or one of them was full, until ctx ends.
func (d *Disks) Watch(ctx context.Context, snapshot func() *fsm.State) {
	for routines.Tick(ctx, routines.Period) {
		if s := snapshot(); s != nil && s.Phase == fsm.Leading || d.Full() {
			d.Measure()
		}
	}
}

// nothingLeft is too little for a table to grow by a few pages.
const nothingLeft = 64 << 10

// Full reports whether a file system had no space at all at the last measurement. It never blocks.
func (d *Disks) Full() bool {
	latest := d.latest.Load()
	return latest != nil && slices.ContainsFunc(*latest, func(disk health.Disk) bool { return disk.Free < nothingLeft && !disk.ReadOnly })
}

func (d *Disks) measure() (disks []health.Disk) {
	for _, v := range d.Volumes() {
		var fs unix.Statfs_t
		if unix.Statfs(v.Dir, &fs) == nil && fs.Blocks > 0 { // otherwise the directory was just removed, or the file system has no size
			disks = append(disks, health.Disk{
				Dir: v.Dir, Free: int64(fs.Bavail) * int64(fs.Frsize), Size: int64(fs.Blocks) * int64(fs.Frsize),
				NoInodes: fs.Files > 0 && fs.Ffree == 0, ReadOnly: fs.Flags&unix.ST_RDONLY != 0,
			})
		}
	}
	return disks
}
