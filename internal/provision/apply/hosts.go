package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

type kind int

const (
	witness kind = iota
	member
	application
	monitoring
)

// host is one of the plan, or one that leaves it. An application's or Prometheus's has its destination as its name.
type host struct {
	plan.Host
	kind    kind
	skipped bool
	// conn is nil if the host is skipped, or if unreachable says why.
	conn        Conn
	unreachable error
	id          onhost.Identity

	// expectsRestart is set once a parameter has changed that needs one.
	expectsRestart bool

	// The rest is from the latest survey.
	install.Findings
	server            onhost.Server
	restart, warnings []string
	// later is set for a new member in the first round of a rotation, which has no certificate for it.
	later bool
}

func newHost(h plan.Host) *host {
	if h.Witness {
		return &host{Host: h, kind: witness}
	}
	return &host{Host: h, kind: member}
}

func (c *cluster) listHosts(skip []string) {
	for _, h := range c.Cluster.Hosts {
		c.hosts = append(c.hosts, newHost(h))
	}
	for i, destination := range slices.Concat(c.Cluster.AppHosts, c.Cluster.MonitoringHosts) {
		h := &host{Name: destination, SSH: destination, kind: application}
		if i >= len(c.Cluster.AppHosts) {
			h.kind = monitoring
		}
		// The applications' bundle has Prometheus's files too.
		if !slices.ContainsFunc(c.hosts, func(other *host) bool { return other.isClient() && other.Name == h.Name }) {
			c.hosts = append(c.hosts, h)
		}
	}
	for _, h := range c.Pending.Removed {
		c.leaving = append(c.leaving, newHost(h))
	}
	for _, h := range slices.Concat(c.hosts, c.leaving) {
		h.skipped = slices.Contains(skip, h.Name)
	}
}

func (h *host) isClient() bool { return h.kind >= application }

// hasJoined reports whether the host is this member or witness of the cluster.
func (h *host) hasJoined(c *cluster) bool {
	return h.conn != nil && h.id.ClusterID == c.Cluster.ID && h.id.Host.Name == h.Name
}

func (c *cluster) bundleOf(h *host) []byte {
	switch h.kind {
	case application:
		return c.Clients
	case monitoring:
		return c.Monitoring
	}
	return c.Bundles[h.Name]
}

func those(hosts []*host, keep func(*host) bool) []*host {
	return slices.DeleteFunc(slices.Clone(hosts), func(h *host) bool { return !keep(h) })
}

func names(hosts []*host) (list []string) {
	for _, h := range hosts {
		list = append(list, h.Name)
	}
	return list
}

func join(words []string) string { return strings.Join(words, ", ") }

func (c *cluster) members() []*host {
	return those(c.hosts, func(h *host) bool { return h.kind == member })
}

// skipped names the planned hosts that the run leaves out.
func (r *run) skipped() (all []string) {
	for _, c := range r.clusters {
		all = append(all, names(those(c.hosts, func(h *host) bool { return h.skipped }))...)
	}
	return all
}

func (r *run) checkSkip() error {
	var known []string
	for _, c := range r.clusters {
		known = slices.Concat(known, names(c.hosts), names(c.leaving), names(c.formerClients))
	}
	for _, name := range r.Skip {
		if name != plan.Clients && !slices.Contains(known, name) {
			return fmt.Errorf("--skip %s: the plan has only %s", name, join(known))
		}
	}
	first := r.clusters[0]
	if !slices.ContainsFunc(first.members(), func(h *host) bool { return !h.skipped }) {
		return errors.New("--skip leaves no member")
	}
	if left := those(first.hosts, func(h *host) bool { return h.skipped && !h.isClient() }); r.Patch != "" && len(left) > 0 {
		return fmt.Errorf("--patch reboots a host only while all others run, so it cannot skip %s", join(names(left)))
	}
	return nil
}

// connect notes the hosts that can't be reached, for the survey. Unless that will stop the run, it locks all others.
func (r *run) connect(ctx context.Context, c *cluster) error {
	planned := those(c.hosts, func(h *host) bool { return !h.skipped })
	r.app.Printf("Checking %s.\n", join(names(planned)))
	if r.Join.Restore {
		r.app.Println("If WAL was archived just now, that waits for about one archive_timeout, to see that no more follows.")
	}
	r.dialAll(ctx, c, planned)
	if r.Check || slices.ContainsFunc(planned, func(h *host) bool { return h.conn == nil }) {
		return nil
	}
	for _, h := range those(planned, func(h *host) bool { return !h.isClient() }) { // in order, so that two runs don't each get some
		if err := r.lock(ctx, c, h); err != nil {
			return err
		}
	}
	return nil
}

func (r *run) lock(ctx context.Context, c *cluster, h *host) error {
	if h.conn == nil {
		return nil
	}
	_, err := r.do(ctx, h, onhost.Request{Verb: onhost.Lock, Name: c.Cluster.Name, Text: r.Who})
	if err == nil { // the other run may have changed the host meanwhile
		err = c.greet(ctx, h)
	}
	return err
}

func (c *cluster) greet(ctx context.Context, h *host) error {
	request := onhost.Request{Verb: onhost.Hello}
	for _, m := range c.Cluster.Members() {
		request.Names = append(request.Names, m.At(c.Cluster.Ports.Postgres))
	}
	reply, err := h.ask(ctx, request)
	h.id = reply.Identity
	return err
}

func (r *run) dialAll(ctx context.Context, c *cluster, hosts []*host) {
	_ = all(hosts, func(h *host) error { // the survey reports them
		h.unreachable = r.dial(ctx, c, h)
		return nil
	})
}

// all works on the hosts at once, and returns their errors in order.
func all(hosts []*host, work func(*host) error) error {
	var working sync.WaitGroup
	errs := make([]error, len(hosts))
	for i, h := range hosts {
		working.Go(func() { errs[i] = work(h) })
	}
	working.Wait()
	return errors.Join(errs...)
}

func (r *run) dial(ctx context.Context, c *cluster, h *host) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	conn, err := r.dialer(ctx, cmp.Or(h.SSH, h.Address), c.Cluster.SSHUser)
	if err != nil {
		return fmt.Errorf("%s %w", h.Name, err)
	}
	h.conn = conn
	if err = c.greet(ctx, h); err != nil {
		h.hangUp()
	}
	return err
}

func (h *host) hangUp() {
	if h.conn != nil {
		h.conn.Close()
		h.conn = nil
	}
}

func (r *run) disconnect() {
	for _, c := range r.clusters {
		_ = all(slices.Concat(c.hosts, c.leaving, c.formerClients), func(h *host) error { h.hangUp(); return nil })
	}
}

func (h *host) call(ctx context.Context, request onhost.Request, out, errs io.Writer) (reply onhost.Reply, err error) {
	if err := h.conn.Call(ctx, request, &reply, out, errs); err != nil {
		return reply, fmt.Errorf("%s: %w", h.Name, err)
	}
	return reply, nil
}

// ask is a call whose output nobody needs.
func (h *host) ask(ctx context.Context, request onhost.Request) (onhost.Reply, error) {
	return h.call(ctx, request, io.Discard, io.Discard)
}

// do is a call whose output the user watches.
func (r *run) do(ctx context.Context, h *host, request onhost.Request) (onhost.Reply, error) {
	out, errs := &indented{print: r.app.Printf}, &indented{print: r.app.Errorf}
	defer errs.flush()
	defer out.flush()
	return h.call(ctx, request, out, errs)
}

// indented prints a host's output below its step, without the control characters that a terminal would obey.
type indented struct {
	print func(format string, args ...any)
	rest  []byte
}

func (w *indented) Write(text []byte) (int, error) {
	w.rest = append(w.rest, text...)
	for {
		line, rest, whole := bytes.Cut(w.rest, []byte("\n"))
		if !whole && len(line) < 1<<16 {
			return len(text), nil
		}
		line = bytes.TrimRight(line, "\r")
		w.print("    %s\n", session.Printable(string(line[bytes.LastIndexByte(line, '\r')+1:]))) // a progress bar overwrites itself
		w.rest = rest
	}
}

func (w *indented) flush() {
	if len(w.rest) > 0 {
		_, _ = w.Write([]byte("\n")) // it never fails
	}
}
