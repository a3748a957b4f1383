package kubelet

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/vishvananda/netlink"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Pod is one pod. Its replacement is another Pod. Its methods are safe for concurrent use, also after its end.
type Pod struct {
	Name, Namespace, UID, IP string
	// Process is process 1 of the first container. Its log also has what the kubelet did.
	Process *procs.Server

	k                 *Kubelet
	object            podObject
	host              *testbed.Host
	dir               string
	inits, containers []*Container
	volumes           map[string]binding         // by name; constant once a container has started
	written           map[string]map[string]file // by volume
	token             string
	hosts             string // the text of /etc/hosts, guarded by the kubelet's lock

	mu       sync.Mutex // guards what follows, and the containers' states
	metadata metadata   // the latest
	killAt   time.Time  // zero unless the pod is to end
	phase    string
	ended    bool
}

func (k *Kubelet) newPod(o podObject) (*Pod, error) {
	m := o.Metadata
	host, err := k.opt.Net.Host(m.UID)
	if err != nil {
		return nil, err
	}
	p := &Pod{
		Name: m.Name, Namespace: m.Namespace, UID: m.UID, IP: host.Addr(), k: k, object: o, host: host, metadata: m, phase: "Pending",
		volumes: map[string]binding{}, written: map[string]map[string]file{},
	}
	p.dir = filepath.Join(k.opt.Dir, p.Namespace+"-"+p.Name+"-"+p.IP)
	for _, spec := range o.Spec.InitContainers {
		p.inits = append(p.inits, p.newContainer(spec))
	}
	for _, spec := range o.Spec.Containers {
		p.containers = append(p.containers, p.newContainer(spec))
	}
	p.Process = &p.containers[0].Process
	return p, errors.Join(os.MkdirAll(filepath.Join(p.dir, "root"), 0o755), p.writeHosts())
}

// Container returns the container or init container of that name, or nil.
func (p *Pod) Container(name string) *Container {
	for _, c := range slices.Concat(p.inits, p.containers) {
		if c.spec.Name == name {
			return c
		}
	}
	return nil
}

// State is that of the first container.
func (p *Pod) State() State { return p.containers[0].State() }

// Exec runs a command in the first container.
func (p *Pod) Exec(ctx context.Context, command ...string) (string, error) {
	return p.containers[0].Exec(ctx, command...)
}

func (p *Pod) locked(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

func (p *Pod) note(what any) { p.containers[0].note(what) }

// terminate makes the pod end within so many seconds.
func (p *Pod) terminate(grace int) { p.locked(func() { p.killAt = sooner(p.killAt, after(grace)) }) }

func (p *Pod) terminating() (is bool) {
	p.locked(func() { is = !p.killAt.IsZero() })
	return is
}

// after returns the end of a grace period. Like a real kubelet, it gives at least two seconds.
func after(grace int) time.Time { return time.Now().Add(seconds(max(grace, 2))) }

// sooner takes the zero time for never.
func sooner(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }

// run returns when the pod is deleted or complete, or ctx ends.
func (p *Pod) run(ctx context.Context) {
	running, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { p.keepReported(running) })
	phase := "Failed"
	for ctx.Err() == nil && !p.terminating() {
		if err := p.prepareVolumes(ctx); err != nil {
			p.note(err)
			_ = procs.Pause(ctx, time.Second)
			continue
		}
		work.Go(func() { p.refreshVolumes(running) })
		if p.runContainers(ctx) {
			phase = "Succeeded"
		}
		break
	}
	stop()
	work.Wait()
	p.locked(func() { p.phase = phase })
	drop := &netlink.Route{Dst: netlink.NewIPNet(net.ParseIP(p.IP)), Type: syscall.RTN_BLACKHOLE}
	if err := errors.Join(p.report(ctx, p.status()), netlink.RouteReplace(drop)); err != nil && ctx.Err() == nil {
		p.note(err)
	}
	p.locked(func() { p.ended = true })
}

// runContainers reports whether all have succeeded. Init containers that are sidecars are stopped last.
func (p *Pod) runContainers(ctx context.Context) bool {
	var sidecars, work sync.WaitGroup
	defer func() {
		p.terminate(p.object.Spec.TerminationGracePeriodSeconds)
		for _, c := range p.inits {
			p.locked(func() { c.killAt = sooner(c.killAt, p.killAt) })
		}
		sidecars.Wait()
	}()
	policy := p.object.Spec.RestartPolicy
	for _, c := range p.inits {
		if c.sidecar() {
			sidecars.Go(func() { c.run(ctx, true, true) })
			for started := false; !started && !p.terminating() && procs.Pause(ctx, lookEvery) == nil; {
				p.locked(func() { started = c.started })
			}
		} else if !c.run(ctx, policy != "Never", false) {
			return false
		}
	}
	succeeded := make([]bool, len(p.containers))
	for i, c := range p.containers {
		work.Go(func() { succeeded[i] = c.run(ctx, policy != "Never", policy == "Always") })
	}
	work.Wait()
	return !slices.Contains(succeeded, false)
}

func (p *Pod) path(resource, name string) string {
	return kube.Path(p.Namespace, resource, name)
}
