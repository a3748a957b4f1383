package inspect_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story/storytest"
)

// BenchmarkIncidentOfTheLastHour compares a journal of the default size with its newest tenth. The full one should take
// at most twice as long. "command" reads the journal from the disk, and "agent" is a running agent's part of the work.
func BenchmarkIncidentOfTheLastHour(b *testing.B) {
	now := clitest.Noon()
	full, tenth := b.TempDir(), b.TempDir()
	fillJournal(b, full, now)
	segments, _ := filepath.Glob(filepath.Join(full, "*.journal"))
	if strings.HasSuffix(segments[0], "0001.journal") {
		b.Fatal("the journal is not full: its first segment is still there")
	}
	for _, path := range segments[len(segments)*9/10:] {
		if err := os.Link(path, filepath.Join(tenth, filepath.Base(path))); err != nil {
			b.Fatal(err)
		}
	}
	w := &clitest.World{Dir: b.TempDir()}
	if err := os.WriteFile(w.File(), []byte("scope: demo\n"), 0o600); err != nil {
		b.Fatal(err)
	}
	var reports []string
	for _, j := range []struct{ name, dir string }{{"tenth", tenth}, {"full", full}} {
		b.Run("command/"+j.name, func(b *testing.B) {
			var out strings.Builder
			withCPUTime(b, func() {
				out.Reset()
				if code := clitest.Execute(b.Context(), w.Env(nil, &out, &out), []string{"incident", "--since", "1h", "--dir", j.dir}); code != 0 {
					b.Fatalf("exit %d: %s", code, &out)
				}
			})
			if reports = append(reports, out.String()); out.String() != reports[0] {
				b.Errorf("the reports differ:\n%s\n%s", reports[0], &out)
			}
		})
		b.Run("agent/"+j.name, func(b *testing.B) {
			book := chronicle.Open(j.dir)
			withCPUTime(b, func() {
				if a, err := book.Account(now.Add(-time.Hour), now, nil); err != nil || len(a.Spans) == 0 {
					b.Fatalf("the account is %+v, %v", a, err)
				}
			})
		})
	}
}

// fillJournal journals a view of three members every minute until end, for long enough that the first ones are deleted.
func fillJournal(b *testing.B, dir string, end time.Time) {
	const views = 25_000
	config := events.DynamicConfig{Version: 1, Raw: []byte(`{"postgresql":{"pg_hba":[` +
		strings.Repeat(`"host orders orders 10.0.0.0/24 scram-sha-256",`, 50) + `"local all all peer"]}}`)}
	at := end.Add(-views * time.Minute)
	w := storytest.Open(b, dir)
	w.Step(storytest.Fact{At: at, Event: events.AgentStarted{
		Node: "pg00", Scope: "demo", Boot: "b",
		Settings: events.Settings{TTL: 30 * time.Second, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second},
	}})
	for i := range views {
		view := events.ClusterView{Revision: events.Revision(i + 1), Config: config, Leader: events.Leader{Name: "pg01", Lease: "L1", Version: 1}}
		for n := range 3 {
			view.Members = append(view.Members, events.Member{
				Name:   events.NodeName(fmt.Sprintf("pg0%d", n)),
				APIURL: fmt.Sprintf("http://h%d:8008/patroni", n), ConnURL: fmt.Sprintf("postgres://h%d:5432/postgres", n),
			})
		}
		at = at.Add(time.Minute)
		w.Step(storytest.Fact{At: at, Event: events.ClusterObserved{View: view}})
		if i%1000 == 0 {
			w.Sync() // the journal drops records if its queue is full
		}
	}
	w.Close()
}

// withCPUTime runs the benchmark's loop and also reports the CPU time, which depends little on the host's load.
func withCPUTime(b *testing.B, run func()) {
	used := func() int64 {
		var u syscall.Rusage
		if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
			b.Fatal(err)
		}
		return u.Utime.Nano() + u.Stime.Nano()
	}
	before := used()
	for b.Loop() {
		run()
	}
	b.ReportMetric(float64(used()-before)/1e6/float64(b.N), "cpu-ms/op")
}
