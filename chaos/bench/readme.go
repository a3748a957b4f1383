package bench

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/internal/sandbox"
)

// headline is the README's table, after the sentence that says what it compares. Results without Patroni in quorum mode, which
// came with its version 4, show the comparison with the shortest timings instead.
func (r Results) headline() []byte {
	timings := func(ttl, loopWait, retryTimeout time.Duration) string {
		return fmt.Sprintf("`ttl` %g, `loop_wait` %g and `retry_timeout` %g", ttl.Seconds(), loopWait.Seconds(), retryTimeout.Seconds())
	}
	database, events := quorum, quorumEvents()
	settings := "the settings of `regent init`: quorum commit, " +
		timings(ways.InstalledTTL, ways.InstalledLoopWait, ways.InstalledRetryTimeout)
	if !slices.ContainsFunc(r.Cells, func(c Cell) bool { return c.Database == quorum && c.Subject == patroni }) {
		database, events = empty, []event{planned(), silentInSync(), agentKilled()}
		settings = "the shortest timings that Patroni allows: " + timings(live.Beside.Timings(sandbox.Etcd3Store))
	}
	text := fmt.Appendf(nil, "Both agents run on etcd, without a watchdog, and with %s.\n\n| Event | Regent | %s |\n|---|---|---|\n",
		settings, r.Patroni)
	for _, e := range events {
		of := func(subject string) string { return r.cell(subject, database, e.name).text(ways.MultiHost, true) }
		text = fmt.Appendf(text, "| %s | %s | %s |\n", e.title, of(regent), of(patroni))
	}
	return text
}
