package guard

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// If the host freezes while a client backend lives, it must be rebooted by the deadline (S4).
func TestOnlyAFenceWithoutClientsPutsTheRebootOff(t *testing.T) {
	for name, remain := range map[string]clients{"no clients": {}, "clients may remain": {unknown: "the scan failed"}} {
		t.Run(name, func(t *testing.T) {
			g := newRig(t, "running")
			w := keeper.Watchdog{
				Mode: keeper.WatchdogRequired, Driver: keeper.DriverTesting, Device: filepath.Join(t.TempDir(), "device"), Timeout: time.Hour,
			}
			if err := os.WriteFile(w.Device, nil, 0o600); err != nil {
				t.Fatal(err)
			}
			f := &fence{deadline: mono.Now().Add(time.Minute), budget: time.Minute}
			g.fence = f
			g.watchdog.Watch(w, f.deadline)
			g.fenceVerdict(f, askedFast, remain)

			// The watchdog starts only now, so that its first report includes the verdict.
			ctx, cancel := context.WithCancel(t.Context())
			var running sync.WaitGroup
			defer cancel()
			running.Go(func() { g.watchdog.Run(ctx) })
			if err := g.watchdog.Await(w, f.deadline); err != nil {
				t.Fatal(err)
			}
			cancel()
			running.Wait()
			told, err := os.ReadFile(w.Device)
			if putOff := strings.Contains(string(told), "T3600\n"); err != nil || putOff == remain.any() {
				t.Errorf("the deadline is in a minute, and the device was told %q: %v", told, err)
			}
		})
	}
}
