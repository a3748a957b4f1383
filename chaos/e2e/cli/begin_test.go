package cli

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

// bootstrap.dcs may turn maintenance mode on. As with Patroni, the cluster is created, and its replicas are cloned when
// the mode ends. The last agent must also exit promptly, although the lease is long and the store has lost its quorum
// by then.
func TestAClusterThatBeginsInMaintenanceMode(t *testing.T) {
	l := prepare(t, sandbox.Options{TTL: 10 * time.Minute, LoopWait: time.Second, RetryTimeout: time.Second})
	for _, n := range l.Nodes() {
		text, err := os.ReadFile(n.ConfigFile())
		l.Must(err)
		paused := strings.Replace(string(text), "  dcs:\n", "  dcs:\n    pause: true\n    regent: {stop_wait: 2}\n", 1)
		l.Must(os.WriteFile(n.ConfigFile(), []byte(paused), 0o600))
	}
	l.Must(l.PowerOn())
	p, err := l.AwaitPrimary(l.Ctx)
	l.Must(err)
	l.Leader = p
	for _, n := range l.Standbys() {
		l.Await("a replica waits", func() bool { return own(l.member(n), "status") == "PAUSE: running with empty data directory" })
	}
	l.regent("Maintenance mode: on", "list")
	l.maintenance(false)
	l.Whole()
	for _, n := range append(l.Standbys(), l.Leader) {
		began := time.Now()
		l.Must(n.StopAgent(l.Ctx))
		if took := time.Since(began); took > time.Minute {
			t.Errorf("%s ended after %s", n.Name(), took)
		}
	}
	l.powerOn()
}
