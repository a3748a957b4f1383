package archive

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// noEnd is when a trial is given up, and reported with that outage.
const noEnd = 100 * time.Second

// BenchmarkSickArchive reports the longest pause between two commits of a client, and how often the successor has called the
// archive by then. Compare each row with "none", which has no restore_command. The goals: "slow" adds at most two calls of 3 s to a
// failover. "fails" and "hangs" add at most 10 s to a switchover or a synchronous failover.
func BenchmarkSickArchive(b *testing.B) {
	faults := map[string]string{"slow": slow, "fails": fails, "hangs": hangs}
	for _, row := range []string{
		"failover/none", "failover/slow", "synchronous/none", "synchronous/slow", "synchronous/fails", "synchronous/hangs",
		"switchover/none", "switchover/fails", "switchover/hangs",
	} {
		for _, program := range []sandbox.Program{sandbox.Regent, sandbox.Patroni} {
			b.Run(row+"/"+string(program), func(b *testing.B) {
				change, fault, _ := strings.Cut(row, "/")
				a := measured(b, program, change == "synchronous", fault != "none")
				a.fault(faults[fault])
				defer a.fault("")
				from, to := a.Leader, a.Standbys()[0]
				outage := make(chan time.Duration, 1)
				go func() { outage <- a.longestPause(from, to) }()
				if change == "switchover" {
					_, _ = from.Switchover(a.Ctx, from.Name(), to.Name()) // the request can time out before the change ends
				} else {
					a.Must(from.KillNode())
				}
				b.ReportMetric((<-outage).Seconds(), "s-outage")
				calls, _ := os.ReadFile(a.dir + "/calls." + to.Name()) // there may have been none
				b.ReportMetric(float64(strings.Count(string(calls), "\n")), "calls")
				b.ReportMetric(0, "ns/op")
			})
		}
	}
}

// startedAs starts a cluster on etcd, and writes its first rows.
func startedAs(b *testing.B, program sandbox.Program, restores bool, o sandbox.Options) *archive {
	store, err := sandbox.StartStore(b.Context(), sandbox.Etcd3Store, pgtest.Tool(b, "etcd", "/usr/bin/etcd"), pgtest.SocketDir(b)+"/store")
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = store.Close() }) // what stays behind fails the run
	o.Store = store.Section()
	a := archived(b, plainCopy, restores, o)
	if restores {
		a.allowFaults()
	}
	for _, n := range a.Nodes() {
		n.RunAs(program)
	}
	a.cluster.start()
	a.write(1)
	a.commit()
	a.haveAll(a.Nodes()...)
	return a
}

// measured starts two members.
func measured(b *testing.B, program sandbox.Program, synchronous, restores bool) *archive {
	a := startedAs(b, program, restores, sandbox.Options{Nodes: 2, Sync: synchronous, Patroni: pgtest.Tool(b, "patroni", "/usr/bin/patroni")})
	a.Eventually("the standby can take over", func() error {
		out, _ := a.regent("list") // only the output matters
		up := strings.Count(out, "| running") + strings.Count(out, "| streaming")
		return holds(up == 2 && strings.Contains(out, "Sync Standby") == synchronous, out)
	})
	return a
}

// longestPause writes to either member until the second has acknowledged a commit.
func (a *archive) longestPause(from, to *sandbox.Node) (longest time.Duration) {
	ctx, cancel := context.WithTimeout(a.Ctx, noEnd)
	defer cancel()
	for last := time.Now(); sandbox.Pause(ctx, 50*time.Millisecond) == nil; {
		for _, n := range []*sandbox.Node{from, to} {
			if _, err := n.Ask(ctx, "INSERT INTO t VALUES (0)"); err != nil {
				continue
			}
			longest, last = max(longest, time.Since(last)), time.Now()
			if n == to {
				return longest
			}
		}
	}
	return noEnd
}
