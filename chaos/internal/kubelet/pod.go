package kubelet

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/lab/kube"
	"github.com/pgregent/regent/internal/lab/procs"
)

// Pod is one pod. Its replacement is another Pod. Its methods are safe for concurrent use, also after its end.
type Pod struct {
	Name, UID, IP string
	// Process is the container's process 1. Its log also has what the kubelet did.
	Process procs.Server

	k      *Kubelet
	object podObject
	host   *hosts.Host
	dir    string

	mu      sync.Mutex // guards what follows
	state   State
	deleted bool
	killAt  time.Time // zero unless the container is to stop
	env     []string
}

// State is what has happened to a pod.
type State struct {
	// Starts counts the starts of its container.
	Starts int
	// Ready is the verdict of the readiness probe.
	Ready bool
	// Alive and NotAlive count the liveness probes that succeeded and failed.
	Alive, NotAlive int
	// Killed means that a container was still running at the end of its grace period.
	Killed bool
	// Ended means that the pod will not run again.
	Ended bool
}

func (k *Kubelet) newPod(o podObject) (*Pod, error) {
	host, err := k.opt.Net.Host(o.Metadata.UID)
	if err != nil {
		return nil, err
	}
	p := &Pod{Name: o.Metadata.Name, UID: o.Metadata.UID, IP: host.Addr(), k: k, object: o, host: host}
	p.dir = filepath.Join(k.opt.Dir, p.Name+"-"+p.IP)
	p.Process.Log = p.dir + ".log"
	return p, os.MkdirAll(filepath.Join(p.dir, "root"), 0o755)
}

// State returns the pod's current state.
func (p *Pod) State() (s State) {
	p.locked(func() { s = p.state })
	return s
}

func (p *Pod) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *Pod) note(what any) {
	if log, err := os.OpenFile(p.Process.Log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil {
		_, _ = fmt.Fprintln(log, time.Now().Format("2006-01-02 15:04:05.000"), "kubelet:", what)
		_ = log.Close()
	}
}

// terminate makes the container stop within so many seconds. Like a real kubelet, it gives at least two.
func (p *Pod) terminate(grace int, deleted bool) {
	p.locked(func() {
		if at := time.Now().Add(seconds(max(grace, 2))); p.killAt.IsZero() || at.Before(p.killAt) {
			p.killAt = at
		}
		p.deleted = p.deleted || deleted
	})
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

// run runs the container again and again, until the pod is deleted or ctx ends.
func (p *Pod) run(ctx context.Context) {
	var box *container
	for deleted := false; !deleted && ctx.Err() == nil; {
		var err error
		if box == nil {
			box, err = p.prepare(ctx)
		}
		if err == nil {
			err = p.runContainer(ctx, box)
		}
		if err != nil {
			p.note(err)
		}
		p.locked(func() { deleted, p.killAt = p.deleted, time.Time{} })
		if !deleted {
			_ = procs.Pause(ctx, time.Second)
		}
	}
	if err := netlink.RouteReplace(&netlink.Route{Dst: netlink.NewIPNet(net.ParseIP(p.IP)), Type: syscall.RTN_BLACKHOLE}); err != nil {
		p.note(err)
	}
	p.locked(func() { p.state.Ended = true })
}

func (p *Pod) runContainer(ctx context.Context, box *container) error {
	if err := p.start(box); err != nil {
		return err
	}
	p.locked(func() { p.state.Starts, p.env = p.state.Starts+1, box.Env })
	running, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { p.watchReadiness(running) })
	work.Go(func() { p.watchLiveness(running) })
	err := p.awaitEnd(ctx)
	stop()
	work.Wait()
	p.note("the container has ended")
	p.locked(func() { p.state.Ready = false })
	return cmp.Or(err, p.report(ctx, false))
}

func (p *Pod) awaitEnd(ctx context.Context) error {
	for told := false; p.Process.PID() != 0 && procs.Pause(ctx, 20*time.Millisecond) == nil; {
		var killAt time.Time
		p.locked(func() { killAt = p.killAt })
		switch {
		case killAt.IsZero():
		case !told:
			p.note("SIGTERM")
			told = p.Process.Signal(syscall.SIGTERM) == nil
		case time.Now().After(killAt):
			p.note("SIGKILL")
			p.locked(func() { p.state.Killed = true })
			return p.Process.Kill()
		}
	}
	return p.Process.Kill()
}

func (p *Pod) watchReadiness(ctx context.Context) {
	probe := cmp.Or(p.object.Spec.Containers[0].ReadinessProbe, &probe{PeriodSeconds: 1})
	ready, reported := false, false
	p.repeat(ctx, probe, func(failures int) {
		now := failures == 0 || ready && failures < probe.FailureThreshold
		if now != ready || !reported {
			ready, reported = now, p.report(ctx, now) == nil
			p.note(fmt.Sprint("ready: ", now))
			p.locked(func() { p.state.Ready = now })
		}
	})
}

func (p *Pod) watchLiveness(ctx context.Context) {
	probe := p.object.Spec.Containers[0].LivenessProbe
	if probe == nil {
		return
	}
	p.repeat(ctx, probe, func(failures int) {
		if failures == 0 {
			p.locked(func() { p.state.Alive++ })
			return
		}
		p.locked(func() { p.state.NotAlive++ })
		if failures == probe.FailureThreshold {
			p.note("the liveness probe has failed")
			p.terminate(p.object.Spec.TerminationGracePeriodSeconds, false)
		}
	})
}

// repeat runs a probe until ctx ends. After each run it passes on the number of failures in a row.
func (p *Pod) repeat(ctx context.Context, pr *probe, result func(failures int)) {
	failures := 0
	for wait := pr.InitialDelaySeconds; procs.Pause(ctx, seconds(wait)) == nil; wait = pr.PeriodSeconds {
		if failures++; pr.HTTPGet == nil || p.answers(ctx, pr) {
			failures = 0
		}
		result(failures)
	}
}

func (p *Pod) answers(ctx context.Context, pr *probe) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, fmt.Sprintf("http://%s:%v%s", p.IP, pr.HTTPGet.Port, pr.HTTPGet.Path), nil)
	if err != nil {
		p.note(err)
		return false
	}
	client := http.Client{Timeout: seconds(pr.TimeoutSeconds), Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode < http.StatusBadRequest
}

// report writes the pod's status. As on a real node, the container starts before its address is reported.
func (p *Pod) report(ctx context.Context, ready bool) error {
	status := "False"
	if ready {
		status = "True"
	}
	_, err := p.k.opt.API.Admin(ctx, http.MethodPatch, p.path("pods", p.Name)+"/status", fmt.Sprintf(`{"metadata": {"uid": %q},
		"status": {"phase": "Running", "podIP": %[2]q, "podIPs": [{"ip": %[2]q}],
		"conditions": [{"type": "Ready", "status": %q, "lastTransitionTime": %q}]}}`, p.UID, p.IP, status, time.Now().Format(time.RFC3339)))
	return err
}

func (p *Pod) path(resource, name string) string {
	return kube.Path(p.object.Metadata.Namespace, resource, name)
}
