package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

// Status holds the fields of GET /patroni that tests use.
type Status struct {
	State    string `json:"state"`
	Role     string `json:"role"`
	Timeline int    `json:"timeline"`
	Pause    bool   `json:"pause"`
	// QuorumStandby means that commits wait for this member or others. SyncStandby means that they wait for this member.
	QuorumStandby bool `json:"quorum_standby"`
	SyncStandby   bool `json:"sync_standby"`
}

// Status asks the node's agent.
func (n *Node) Status(ctx context.Context) (s Status, err error) {
	err = n.getJSON(ctx, "/patroni", &s)
	return s, err
}

// getJSON ignores the status code, because an agent answers 503 while its PostgreSQL is down.
func (n *Node) getJSON(ctx context.Context, path string, into any) error {
	_, body, err := n.Get(ctx, path)
	if err == nil {
		err = json.Unmarshal(body, into)
	}
	if err != nil {
		return fmt.Errorf("ask the agent of %s: %w", n.name, err)
	}
	return nil
}

// Get returns the status code and the body of a route of the node's REST API.
func (n *Node) Get(ctx context.Context, path string) (code int, body []byte, err error) {
	return fetch(ctx, n.c.Client(), http.MethodGet, n.RESTURL()+path, "")
}

// Published returns each member's state in the store, as the node's agent reports it at GET /cluster. Agents publish
// their state with some delay.
func (n *Node) Published(ctx context.Context) (map[string]string, error) {
	var cluster struct {
		Members []struct{ Name, State string }
	}
	if err := n.getJSON(ctx, "/cluster", &cluster); err != nil {
		return nil, err
	}
	states := map[string]string{}
	for _, m := range cluster.Members {
		states[m.Name] = m.State
	}
	return states, nil
}

// Switchover asks the node's agent for a switchover and returns the response text. If to is empty, the agent chooses
// the candidate. A status other than 200 is an error that contains the text.
func (n *Node) Switchover(ctx context.Context, from, to string) (string, error) {
	order := fmt.Sprintf(`{"leader": %q, "candidate": %q}`, from, to)
	if to == "" {
		order = fmt.Sprintf(`{"leader": %q}`, from)
	}
	return fetchOK(ctx, n.c.Client(), http.MethodPost, n.RESTURL()+"/switchover", order)
}

// ErrNoPrimary means that no member was found out of recovery. It is joined with context.DeadlineExceeded if a member
// did not answer in time.
var ErrNoPrimary = errors.New("no primary")

// lookTimeout limits the query to one member, because a frozen member never answers.
const lookTimeout = time.Second

// Primary returns the first member whose PostgreSQL reports that it is out of recovery. It does not detect a second
// primary; a workload.Watcher does.
func (c *Cluster) Primary(ctx context.Context) (*Node, error) {
	err := ErrNoPrimary
	for _, n := range c.nodes {
		recovering, silent := n.recovering(ctx)
		if silent == nil && !recovering {
			return n, nil
		}
		if errors.Is(silent, context.DeadlineExceeded) {
			err = fmt.Errorf("%w: %w", ErrNoPrimary, silent)
		}
	}
	return nil, err
}

func (n *Node) recovering(ctx context.Context) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var recovering bool
	err := n.Look(ctx, &recovering, `SELECT pg_is_in_recovery()`)
	return recovering, err
}

// pollEvery is the polling interval for conditions.
const pollEvery = 100 * time.Millisecond

// Insist retries until try succeeds or ctx ends. A slow try indicates a busy host, so Insist then leaves more time to
// what it waits for.
func Insist(ctx context.Context, try func() error) error {
	for {
		began := time.Now()
		err := try()
		if err == nil {
			return nil
		}
		if !pause(ctx, min(max(3*time.Since(began), pollEvery), 4*pollEvery)) {
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// await is Insist for a condition whose check a frozen server would hold up. what completes "wait until".
func await(ctx context.Context, what string, holds func(context.Context) error) error {
	err := Insist(ctx, func() error {
		ctx, cancel := context.WithTimeout(ctx, lookTimeout)
		defer cancel()
		return holds(ctx)
	})
	if err != nil {
		return fmt.Errorf("wait until %s: %w", what, err)
	}
	return nil
}

func (n *Node) awaitStatus(ctx context.Context, what string, holds func(Status) bool) error {
	return await(ctx, "the agent of "+n.name+" "+what, func(ctx context.Context) error {
		s, err := n.Status(ctx)
		if err == nil && !holds(s) {
			err = fmt.Errorf("it says %+v", s)
		}
		return err
	})
}

// AwaitPrimary returns the primary once there is one.
func (c *Cluster) AwaitPrimary(ctx context.Context) (n *Node, err error) {
	if Insist(ctx, func() error { n, err = c.Primary(ctx); return err }) != nil {
		return nil, fmt.Errorf("wait for a primary: %w", context.Cause(ctx))
	}
	return n, nil
}

// AwaitSyncStandby returns the synchronous standby once there is one.
func (c *Cluster) AwaitSyncStandby(ctx context.Context) (*Node, error) {
	for {
		for _, n := range c.nodes {
			look, cancel := context.WithTimeout(ctx, lookTimeout)
			s, err := n.Status(look)
			cancel()
			if err == nil && s.SyncStandby {
				return n, nil
			}
		}
		if !pause(ctx, pollEvery) {
			return nil, fmt.Errorf("wait for a synchronous standby: %w", context.Cause(ctx))
		}
	}
}

// StreamingNow returns the primary if all other members stream from it. With sites, they may do so through a standby.
func (c *Cluster) StreamingNow(ctx context.Context) (*Node, error) {
	n, err := c.Primary(ctx)
	if err != nil {
		return nil, err
	}
	names, err := n.Streaming(ctx)
	if err == nil {
		names, err = c.WithCascades(names, func(standby *Node) ([]string, error) { return standby.Streaming(ctx) })
	}
	if err != nil {
		return nil, err
	}
	if len(names) != len(c.nodes)-1 {
		return nil, fmt.Errorf("%s is primary, and only %v stream from it", n.name, names)
	}
	return n, nil
}

// WithCascades adds the receivers of each of these standbys to them. Only clusters with sites cascade.
func (c *Cluster) WithCascades(standbys []string, receivers func(*Node) ([]string, error)) ([]string, error) {
	if c.opt.Sites == nil || len(standbys) == len(c.nodes)-1 {
		return standbys, nil
	}
	all := slices.Clone(standbys)
	for _, name := range standbys {
		names, err := receivers(c.Node(name))
		if err != nil {
			return nil, fmt.Errorf("find the cascading standbys: %w", err)
		}
		all = append(all, names...)
	}
	slices.Sort(all)
	return slices.Compact(all), nil
}

// SolePrimary reports whether all other members are in recovery. A primary that was cut off and replaced still lists
// its standbys for a while.
func (c *Cluster) SolePrimary(ctx context.Context, primary *Node) bool {
	for _, n := range c.nodes {
		if recovering, err := n.recovering(ctx); err != nil || recovering == (n == primary) {
			return false
		}
	}
	return true
}

// AwaitStreaming returns the primary once all other members stream from it.
func (c *Cluster) AwaitStreaming(ctx context.Context) (n *Node, err error) {
	if err := Insist(ctx, func() error { n, err = c.StreamingNow(ctx); return err }); err != nil {
		return nil, fmt.Errorf("wait until all members stream: %w", err)
	}
	return n, nil
}

// AwaitHealthy returns when the node's agent says that its PostgreSQL is running.
func (n *Node) AwaitHealthy(ctx context.Context) error {
	return n.awaitStatus(ctx, "says that PostgreSQL runs", func(s Status) bool { return s.State == "running" })
}

// Streaming returns the members that stream directly from n, sorted by name.
// A base backup streams too and isn't one of them.
func (n *Node) Streaming(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, lookTimeout)
	defer cancel()
	var names []string
	if err := n.Look(ctx, &names, workload.WhoStreams); err != nil {
		return nil, err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return n.c.Node(name) == nil })
	return slices.Compact(names), nil
}

// Targets returns the members for a workload.Watcher.
func (c *Cluster) Targets() []workload.Target {
	var out []workload.Target
	for _, n := range c.nodes {
		out = append(out, workload.Target{Name: n.name, DSN: n.DSN()})
	}
	return out
}
