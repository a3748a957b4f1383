package archive

import (
	"context"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
)

var patroni4 = flag.String("patroni4", "", "the program of Patroni 4 or later, to measure it in quorum mode too")

// BenchmarkQuorum reports the longest pause between two commits that a standby has too, with three members in quorum mode.
// "none" has no restore_command. The goal for a killed primary without a sick archive is 1 s.
func BenchmarkQuorum(b *testing.B) {
	programs := []sandbox.Program{sandbox.Regent}
	if *patroni4 != "" {
		programs = append(programs, sandbox.Patroni)
	}
	faults := map[string]string{"slow": slow, "hangs": hangs}
	for _, row := range []string{"killed/none", "killed/healthy", "killed/slow", "killed/hangs", "switchover/healthy", "switchover/hangs"} {
		for _, program := range programs {
			b.Run(row+"/"+string(program), func(b *testing.B) {
				change, fault, _ := strings.Cut(row, "/")
				a := measuredQuorum(b, program, fault != "none")
				a.fault(faults[fault])
				defer a.fault("")
				outage := make(chan time.Duration, 1)
				go func() { outage <- a.longestUnprotected() }()
				from := a.Leader
				if change == "switchover" {
					_, _ = from.Switchover(a.Ctx, from.Name(), a.Standbys()[0].Name()) // the request can time out before the change ends
				} else {
					a.Must(from.KillNode())
				}
				b.ReportMetric((<-outage).Seconds(), "s-outage")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

func measuredQuorum(b *testing.B, program sandbox.Program, restores bool) *archive {
	a := startedAs(b, program, restores, sandbox.Options{Shared: inQuorum, Patroni: *patroni4})
	a.Eventually("both standbys are in the quorum", func() error {
		out, _ := a.regent("list") // only the output matters
		return holds(strings.Count(out, "Quorum Standby") == 2, out)
	})
	return a
}

// longestUnprotected writes to all members, until a new primary has acknowledged a commit and a standby has flushed it.
func (a *archive) longestUnprotected() (longest time.Duration) {
	const flushed = "SELECT count(*) FROM pg_stat_replication WHERE flush_lsn > '%s'"
	ctx, cancel := context.WithTimeout(a.Ctx, noEnd)
	defer cancel()
	for last := time.Now(); sandbox.Pause(ctx, 20*time.Millisecond) == nil; {
		i := slices.IndexFunc(a.Nodes(), func(n *sandbox.Node) bool {
			at, err := n.Ask(ctx, "INSERT INTO t VALUES (0) RETURNING pg_current_wal_insert_lsn()")
			if err != nil {
				return false
			}
			standbys, err := n.Ask(ctx, fmt.Sprintf(flushed, at))
			return err == nil && standbys != "0"
		})
		if i < 0 {
			continue
		}
		longest, last = max(longest, time.Since(last)), time.Now()
		if a.Nodes()[i] != a.Leader {
			return longest
		}
	}
	return noEnd
}
