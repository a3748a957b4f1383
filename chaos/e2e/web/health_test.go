package web

import (
	"bufio"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

func TestAServerThatHangsFailsItsHealthChecks(t *testing.T) {
	// With these timings, no heartbeat notices the change.
	l := start(t, sandbox.Options{Nodes: 1, TTL: time.Hour, LoopWait: 10 * time.Minute, RetryTimeout: 10 * time.Second})
	primary, _ := l.whole()
	answers(t, primary.RESTURL()+"/primary", http.StatusOK)
	for _, part := range []sandbox.Part{sandbox.Postmaster, sandbox.Server} {
		frozen, err := primary.Freeze(part)
		testcluster.Must(t, err)
		says(t, l.Regent(primary, "", "why"), "takes no new connections.\nWhy: .* is stopped by a signal")
		answers(t, primary.RESTURL()+"/primary", http.StatusServiceUnavailable)
		answers(t, primary.RESTURL()+"/health", http.StatusServiceUnavailable)
		var then string
		await(t, func() string { // the journal gets it a moment later
			then = time.Now().Format(time.RFC3339Nano)
			if said := l.Regent(primary, "", "why", "--at", then); !strings.Contains(said, "Its health checks fail") {
				return said
			}
			return ""
		})
		frozen.Thaw()
		answers(t, primary.RESTURL()+"/primary", http.StatusOK)
		says(t, l.Regent(primary, "", "why", "--at", then), "Its health checks fail")
		says(t, l.Regent(primary, "", "incident"), "## .*"+primary.Name()+" failed its health checks")
	}
	// One that is full doesn't hang.
	for {
		conn, err := pgconn.Connect(l.Ctx, l.DSN())
		if err != nil {
			says(t, err.Error(), "SQLSTATE 53300")
			break
		}
		t.Cleanup(func() { _ = conn.Conn().Close() }) // the server ends next
	}
	flood(t, primary, "/primary", 3000)
}

// flood sends that many requests over 32 persistent connections, and returns the sorted latencies. Every status must be
// 200.
func flood(t testing.TB, n *sandbox.Node, path string, times int) []time.Duration {
	const clients = 32
	took := make([]time.Duration, times)
	var all sync.WaitGroup
	for share := range slices.Chunk(took, times/clients+1) {
		conn, err := net.Dial("tcp", strings.TrimPrefix(n.RESTURL(), "http://"))
		testcluster.Must(t, err)
		all.Go(func() {
			defer conn.Close()
			in := bufio.NewReader(conn)
			for i := range share {
				began := time.Now()
				_, _ = io.WriteString(conn, "GET "+path+" HTTP/1.1\r\nHost: x\r\nConnection: keep-alive\r\n\r\n") // a failure shows in the answer
				answer, err := http.ReadResponse(in, nil)
				if err != nil || answer.StatusCode != http.StatusOK || answer.Body.Close() != nil {
					t.Errorf("%s: %v %v", path, answer, err)
					return
				}
				share[i] = time.Since(began)
			}
		})
	}
	all.Wait()
	slices.Sort(took)
	return took
}

// worked returns the CPU time of a member's agent, which other load on the host barely affects.
func worked(t testing.TB, n *sandbox.Node) time.Duration {
	var spent unix.Timespec
	testcluster.Must(t, unix.ClockGettime(int32(^n.Find(sandbox.Agent)[0]<<3|2), &spent)) // as clock_getcpuclockid(3) makes it
	return time.Duration(spent.Nano())
}

// The goal is 20,000 a second on the agent's one core, which is 50 µs each, with a p99 of 5 ms.
func BenchmarkHealthChecks(b *testing.B) {
	primary, replicas := start(b, sandbox.Options{TTL: 30 * time.Second, LoopWait: 10 * time.Second, RetryTimeout: 10 * time.Second}).whole()
	for path, n := range map[string]*sandbox.Node{"primary": primary, "health": primary, "replica": replicas[0]} {
		answers(b, n.RESTURL()+"/"+path, http.StatusOK)
		b.Run(path, func(b *testing.B) {
			before := worked(b, n)
			took := flood(b, n, "/"+path, b.N)
			b.ReportMetric((worked(b, n)-before).Seconds()*1e6/float64(b.N), "agent-µs/answer")
			b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "answers/s")
			b.ReportMetric(took[b.N*99/100].Seconds()*1000, "p99-ms")
		})
	}
}
