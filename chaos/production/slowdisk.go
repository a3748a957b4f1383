package production

import (
	"bytes"
	"cmp"
	"context"
	_ "embed" // the library's source
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

//go:embed library/slowdisk.c
var slowDiskSource []byte

// Delays are what one page of 8 kB costs. Zero means no delay.
type Delays struct {
	// Write is for each page of a table or index that is written: 1 ms gives 8 MB/s.
	Write time.Duration
	// Replay is for each page of WAL that crash recovery or a standby reads.
	Replay time.Duration
}

// Pages counts the pages that were delayed so far.
type Pages struct{ Written, Replayed int64 }

// control is the content of the control file, as the library maps it.
type control struct {
	Delays Delays
	Pages  Pages
}

// SlowDisk makes checkpoints and recovery of a small database take as long as those of a
// large one. It needs a C compiler, but neither root nor a block device.
//
//	disk, err := production.NewSlowDisk(ctx, dir)
//	node.SetEnv(disk.Env()...)                              // before the agent starts
//	err = disk.Set(production.Delays{Write: time.Millisecond}) // at any time
//
// A library is preloaded into the agent and all that it starts, and acts only in PostgreSQL's
// server (12 and later, single-user mode included). It delays writes of table and index pages and
// the reads of WAL by recovery. Commits, WAL senders, pg_rewind and pg_basebackup keep their speed.
//
// Each process waits by itself: two that write at once don't slow each other down. Members that
// share a SlowDisk share its delays and its counters. There is nothing to close, and it is safe for concurrent use.
type SlowDisk struct{ library, control string }

// NewSlowDisk compiles the library ($CC, or cc) into dir, which is made if it is missing, and returns a
// disk without delays. The caller must be the user that runs PostgreSQL.
func NewSlowDisk(ctx context.Context, dir string) (*SlowDisk, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		err = os.MkdirAll(dir, 0o755)
	}
	if err != nil {
		return nil, fmt.Errorf("make the slow disk's directory: %w", err)
	}
	if strings.ContainsAny(dir, " :") {
		return nil, fmt.Errorf("make a slow disk in %q: LD_PRELOAD cannot name a path with a space or a colon", dir)
	}
	d := &SlowDisk{library: filepath.Join(dir, "slowdisk.so")}
	// Not linked with this host's C library, whose symbol versions a PostgreSQL that brings an older one would lack.
	cc := exec.CommandContext(ctx, cmp.Or(os.Getenv("CC"), "cc"), "-O1", "-shared", "-fPIC", "-o", d.library, "-x", "c", "-",
		"-nodefaultlibs", "-lgcc", "-Wl,--no-as-needed", "-l:libdl.so.2")
	cc.Stdin = bytes.NewReader(slowDiskSource)
	cc.Env = append(os.Environ(), "TMPDIR="+dir)
	if out, err := cc.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("compile the slow disk's library: %w: %s", err, bytes.TrimSpace(out))
	}
	return d.Another()
}

// Another returns a disk with delays and counters of its own, without compiling again.
func (d *SlowDisk) Another() (*SlowDisk, error) {
	f, err := os.CreateTemp(filepath.Dir(d.library), "slowdisk-*.control")
	if err != nil {
		return nil, fmt.Errorf("make a slow disk: %w", err)
	}
	if err := errors.Join(binary.Write(f, binary.NativeEndian, control{}), f.Close()); err != nil {
		return nil, fmt.Errorf("make a slow disk: %w", err)
	}
	return &SlowDisk{library: d.library, control: f.Name()}, nil
}

// Env returns the environment variables, as NAME=value, that put a program and its children on the disk.
func (d *SlowDisk) Env() []string {
	return []string{"LD_PRELOAD=" + d.library, "SLOW_DISK_CONTROL=" + d.control}
}

// Set changes the delays. Running servers use them from their next page on.
func (d *SlowDisk) Set(delays Delays) error {
	f, err := os.OpenFile(d.control, os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("set the slow disk's delays: %w", err)
	}
	if err := errors.Join(binary.Write(f, binary.NativeEndian, delays), f.Close()); err != nil {
		return fmt.Errorf("set the slow disk's delays: %w", err)
	}
	return nil
}

// Delayed tells how many pages were delayed. A test can wait on it to know that a checkpoint or a
// recovery is under way.
func (d *SlowDisk) Delayed() (Pages, error) {
	var c control
	content, err := os.ReadFile(d.control)
	if err == nil {
		_, err = binary.Decode(content, binary.NativeEndian, &c)
	}
	if err != nil {
		return Pages{}, fmt.Errorf("read the slow disk's counters: %w", err)
	}
	return c.Pages, nil
}
