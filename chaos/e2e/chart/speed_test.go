package chart

import (
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// These benchmarks fail if they miss their goal.

const podGoal = 2 * time.Second

var (
	faultLasts = flag.Duration("fault", 5*time.Minute, "how long the API server is slow or away in a benchmark")
	trials     = flag.Int("trials", 5, "how often a benchmark loses the primary")
)

// measured installs the chart with its defaults.
func (c *cluster) measured() *release {
	c.Helper()
	c.sh("helm install shop " + chart + " --set image=$IMAGE")
	r := c.connect(c.generatedPassword())
	r.settle()
	return r
}

// settle waits until an early failover is possible. In failsafe mode that takes a ttl after a new member's start.
func (r *release) settle() {
	r.Helper()
	r.awaitSynchronous()
	r.Must(procs.Pause(r.Context(), defaultTTL))
}

func report(b *testing.B, pauses []time.Duration) {
	b.Helper()
	slices.Sort(pauses)
	load, _ := os.ReadFile("/proc/loadavg")
	b.Logf("longest pauses %v, load average %.15s", pauses, load)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(pauses[len(pauses)/2].Seconds(), "s-median")
	b.ReportMetric(slices.Max(pauses).Seconds(), "s-longest")
}

func BenchmarkTheAPIServerIsAway(b *testing.B) {
	r := start(b).measured()
	var pauses []time.Duration
	for b.Loop() {
		pauses = append(pauses, r.unnoticed("away", *faultLasts, r.server.Kill, func() { r.Must(r.server.Run()) }))
	}
	report(b, pauses)
}

func BenchmarkEachRequestTakesFiveSeconds(b *testing.B) {
	c := start(b)
	q := c.queue()
	r := c.measured()
	var pauses []time.Duration
	for b.Loop() {
		pauses = append(pauses, r.unnoticed("slow", *faultLasts, func() { q.Delay(5 * time.Second) }, func() { q.Delay(0) }))
	}
	report(b, pauses)
}

func BenchmarkThePrimarysPodIsDeleted(b *testing.B) { losePrimary(b, (*release).deletePrimary) }

func BenchmarkThePrimarysContainerIsKilled(b *testing.B) {
	losePrimary(b, func(r *release, primary *kubelet.Pod, _ []*kubelet.Pod) {
		starts := primary.State().Starts
		r.Must(primary.Process.Kill())
		r.Await("the container is restarted", func() bool { return primary.State().Starts > starts })
	})
}

func losePrimary(b *testing.B, fault func(*release, *kubelet.Pod, []*kubelet.Pod)) {
	b.Helper()
	r := start(b).measured()
	var pauses []time.Duration
	for b.Loop() {
		for range *trials {
			if len(pauses) > 0 {
				r.settle()
			}
			from := time.Since(r.origin)
			r.step("trial", func(primary *kubelet.Pod, replicas []*kubelet.Pod) { fault(r, primary, replicas) })
			pauses = append(pauses, r.longestPause(r.writer, from))
		}
	}
	report(b, pauses)
	if longest := slices.Max(pauses); longest > podGoal {
		b.Errorf("the longest outage was %v, and the goal is %v", longest, podGoal)
	}
}
