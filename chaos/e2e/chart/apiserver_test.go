package chart

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

const defaultTTL = 30 * time.Second

// queue must be called before the pods start.
func (c *cluster) queue() *kube.Queue {
	c.Helper()
	q, err := c.server.API().NewQueue()
	c.Must(err)
	c.background(q.Run)
	return q
}

// awaitSynchronous returns the synchronous standby.
func (r *release) awaitSynchronous() *kubelet.Pod {
	r.Helper()
	_, replicas := r.healthy()
	i := -1
	r.Await("a standby is synchronous", func() bool {
		i = slices.IndexFunc(replicas, func(p *kubelet.Pod) bool {
			_, err := r.try(fmt.Sprintf("curl -sf http://%[1]s:8008/sync || curl -sfk https://%[1]s:8008/sync", p.IP))
			return err == nil
		})
		return i >= 0
	})
	return replicas[i]
}

// unnoticed has a fault last for that time. Until a ttl after its end, no write may fail, and every pod must stay ready and in
// its Service. It returns the longest pause between two writes.
func (r *release) unnoticed(name string, lasts time.Duration, begin, end func()) (pause time.Duration) {
	r.Helper()
	r.step(name, func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		w := workload.NewWriter(workload.WriterConfig{
			DSN: r.dsn(address(primary)), Origin: r.origin, Table: fmt.Sprint("unnoticed_", time.Now().Unix()),
			Every: 50 * time.Millisecond, Patience: 5 * time.Second,
		})
		defer r.background(w.Run)()
		r.Await("a first write", func() bool { return w.Acked() > 0 })
		from := time.Since(r.origin)
		watch := func(d time.Duration) {
			for until := time.Now().Add(d); time.Now().Before(until); r.Must(procs.Pause(r.Context(), time.Second)) {
				if log := w.Log(); len(log.Unknown) > 0 || log.Next > int64(len(log.Acks))+2 {
					r.Fatalf("%s: a write has failed after %v", name, time.Since(r.origin)-from)
				}
				r.checkServices(primary, replicas)
			}
		}
		begin()
		watch(lasts)
		end()
		watch(defaultTTL)
		pause = r.longestPause(w, from)
	})
	return pause
}

func (r *release) longestPause(w *workload.Writer, from time.Duration) time.Duration {
	return w.Log().LongestGap(from, time.Since(r.origin)).Length()
}

func (r *release) checkServices(primary *kubelet.Pod, replicas []*kubelet.Pod) {
	r.Helper()
	for service, pods := range map[string][]*kubelet.Pod{"shop": {primary}, "shop-replicas": replicas} {
		found := r.addresses(r.Context(), service)
		for _, p := range pods {
			if s := p.State(); !s.Ready || r.server.API().API.PID() != 0 && !slices.Contains(found, address(p)) {
				r.Fatalf("%s is not ready, or has left the Service %s: %+v, %v", p.Name, service, s, found)
			}
		}
	}
}

func TestASlowAPIServerStopsNothingEvenWithoutFailsafeMode(t *testing.T) {
	c := start(t)
	q := c.queue()
	c.sh(install + "--set config.bootstrap.dcs.failsafe_mode=false")
	r := c.connect(c.generatedPassword())
	r.awaitSynchronous()
	r.unnoticed("each request takes 5 s, and then 2 s", 2*defaultTTL, func() { q.Delay(5 * time.Second) }, func() { q.Delay(2 * time.Second) })
	r.step("the primary's agent is killed", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		c.in(primary, "kill -9 "+c.in(primary, "pgrep -P 1 -x regent"))
		c.Must(procs.Pause(t.Context(), defaultTTL))
		if now, _ := r.healthy(); now != primary {
			t.Errorf("%s has taken over", now.Name)
		}
	})
	r.step("a switchover", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		// If the primary had to restart, a write that empties the sync key may still be on its way. The refusal is right then.
		var next *kubelet.Pod
		c.Await("the switchover is accepted", func() bool {
			next = r.awaitSynchronous()
			out, err := primary.Exec(t.Context(), "regent", "switchover", "--force", "--candidate", next.Name)
			if err != nil && !strings.Contains(out, "412, candidate name does not match with sync_standby") {
				t.Fatalf("%v\n%s", err, out)
			}
			return err == nil
		})
		c.Await(next.Name+" writes", func() bool { return r.writer.Last().Node == address(next) })
	})
	r.step("a standby's container is killed, and each request takes 5 s", func(*kubelet.Pod, []*kubelet.Pod) {
		standby := r.awaitSynchronous()
		q.Delay(5 * time.Second)
		c.Must(standby.Process.Kill())
		c.Await("the container is restarted", func() bool { return standby.State().Starts > 1 })
	})
}
