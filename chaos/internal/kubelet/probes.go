package kubelet

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// probe runs the container's probes until ctx ends.
func (c *Container) probe(ctx context.Context) {
	c.repeat(ctx, c.spec.StartupProbe, func(failures int, failed bool) bool {
		c.restartIf(failed, "startup")
		return failures > 0
	})
	c.pod.locked(func() { c.started = ctx.Err() == nil })
	var work sync.WaitGroup
	defer work.Wait()
	work.Go(func() {
		c.repeat(ctx, c.spec.LivenessProbe, func(failures int, failed bool) bool {
			c.pod.locked(func() {
				if failures == 0 {
					c.state.Alive++
				} else {
					c.state.NotAlive++
				}
			})
			c.restartIf(failed, "liveness")
			return true
		})
	})
	c.repeat(ctx, c.spec.ReadinessProbe, func(failures int, failed bool) bool {
		ready := c.State().Ready
		if now := failures == 0 || ready && !failed; now != ready {
			c.note(fmt.Sprint("ready: ", now))
			c.pod.locked(func() { c.state.Ready = now })
		}
		return true
	})
}

func (c *Container) restartIf(failed bool, probe string) {
	if failed {
		c.note("the " + probe + " probe has failed")
		c.pod.locked(func() { c.killAt = sooner(c.killAt, after(c.pod.object.Spec.TerminationGracePeriodSeconds)) })
	}
}

// repeat runs a probe until ctx ends or result returns false. It passes on the number of failures in a row, and whether
// they have just reached the threshold. A missing probe succeeds once.
func (c *Container) repeat(ctx context.Context, pr *probe, result func(failures int, failed bool) bool) {
	if pr == nil {
		result(0, false)
		return
	}
	failures := 0
	for wait := pr.InitialDelaySeconds; procs.Pause(ctx, seconds(wait)) == nil; wait = pr.PeriodSeconds {
		failures++
		if c.answers(ctx, pr) {
			failures = 0
		}
		if ctx.Err() != nil || !result(failures, failures == pr.FailureThreshold) {
			return
		}
	}
}

func (c *Container) answers(ctx context.Context, pr *probe) bool {
	ctx, cancel := context.WithTimeout(ctx, seconds(pr.TimeoutSeconds))
	defer cancel()
	if pr.Exec != nil {
		_, err := c.Exec(ctx, pr.Exec.Command...)
		return err == nil
	}
	target := cmp.Or(pr.HTTPGet, pr.TCPSocket)
	if target == nil {
		c.note("this kind of probe is not supported")
		return false
	}
	port := target.Port
	for _, named := range c.spec.Ports {
		if port == named.Name {
			port = named.ContainerPort
		}
	}
	address := net.JoinHostPort(c.pod.IP, fmt.Sprint(port))
	if pr.TCPSocket != nil {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		return err == nil && conn.Close() == nil
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.ToLower(target.Scheme)+"://"+address+target.Path, nil)
	if err != nil {
		c.note(err)
		return false
	}
	// A real kubelet verifies no certificate either, and presents none.
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
	resp, err := client.Do(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	return resp.StatusCode < http.StatusBadRequest
}
