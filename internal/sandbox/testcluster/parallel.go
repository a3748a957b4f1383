package testcluster

import (
	"fmt"
	"maps"
	"os"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	// spareCores is how much CPU time must be idle for one more cluster.
	spareCores = 0.4
	// idleWindow is long enough to include the start of the cluster that was admitted last.
	idleWindow = 4 * time.Second
)

var parallel = newAdmission(idleCores)

// Parallel is t.Parallel for a test with a real cluster. The test runs beside others of its package only if the host has
// CPU time to spare. Writers and agents need that time all along, so one cluster too many slows down every other several
// times over, until leases expire.
func Parallel(t *testing.T) {
	t.Helper()
	if testing.Short() {
		return // no cluster is started
	}
	parallel.leave(t.Name()) // its parents will only wait for it
	t.Parallel()
	if err := parallel.enter(t.Name()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { parallel.leave(t.Name()) })
}

// admission lets tests begin one by one.
type admission struct {
	idle func() (cores float64, err error) // takes a while
	turn sync.Mutex                        // held by the test that is next

	mu      sync.Mutex
	running map[string]bool
}

func newAdmission(idle func() (float64, error)) *admission {
	return &admission{idle: idle, running: map[string]bool{}}
}

// enter waits until no other test runs, or the host has room.
func (a *admission) enter(test string) error {
	a.turn.Lock()
	defer a.turn.Unlock()
	for idle := 0.0; !a.admit(test, idle); {
		var err error
		if idle, err = a.idle(); err != nil {
			return fmt.Errorf("measure the idle CPU time: %w", err)
		}
	}
	return nil
}

func (a *admission) admit(test string, idle float64) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.running) == 0 || idle >= spareCores {
		a.running[test] = true
	}
	return a.running[test]
}

// leave forgets a test and its parents.
func (a *admission) leave(test string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	maps.DeleteFunc(a.running, func(name string, _ bool) bool { return strings.HasPrefix(test+"/", name+"/") })
}

// idleCores returns how many cores are idle, on average, during the next idleWindow.
func idleCores() (float64, error) {
	before, err := idleSeconds()
	if err != nil {
		return 0, err
	}
	began := time.Now()
	time.Sleep(idleWindow)
	after, err := idleSeconds()
	return (after - before) / time.Since(began).Seconds(), err
}

// idleSeconds returns the idle time of all cores since the boot.
func idleSeconds() (idle float64, err error) {
	text, err := os.ReadFile("/proc/uptime")
	if err == nil {
		_, err = fmt.Sscan(string(text), new(float64), &idle)
	}
	return idle, err
}
