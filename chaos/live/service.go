package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

func serviceVerbs() []Verb {
	return []Verb{
		{Form: "start timing the Service", Needs: onKubernetes, do: timeService,
			Doc: "Starts the controller manager unless it runs, and watches the Endpoints of the primary's Service. Ends when they name `primary`."},
		{Form: "finish timing the Service", Needs: onKubernetes,
			Doc: "Ends when it names only one member, which is not `primary` and has acknowledged an insert. The time until both were " +
				"true is reported in place of the outage. `outage at most` does not apply to it.",
			do: func(c call) error {
				old := c.names["primary"].Name()
				return await(c.ctx, func(context.Context) error { return c.service.stop(old, c.load.Writer.Log().Acks) })
			}},
		{Form: "mark the pod of NODE as not ready", Needs: onKubernetes,
			Doc: "Does what a kubelet does when the container has ended. It lasts until the script ends.",
			do: func(c call) error {
				c.undo = append(c.undo, func() error { return c.kubernetes().SetReady(context.WithoutCancel(c.ctx), c.node, true) })
				return c.kubernetes().SetReady(c.ctx, c.node, false)
			}},
	}
}

// serviceTimer measures how long the primary's Service takes to name another writable member. It uses the history's clock.
type serviceTimer struct {
	began, took time.Duration

	mu    sync.Mutex // guards what follows
	nodes []string
	since time.Duration
	ended error // of the watch
}

func (t *serviceTimer) see(nodes []string, at time.Duration, ended error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.ended = ended
	if !slices.Equal(nodes, t.nodes) {
		t.nodes, t.since = nodes, at
	}
}

// only returns the one member that the Service names, and since when.
func (t *serviceTimer) only() (string, time.Duration, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.nodes) != 1 {
		return "", 0, errors.Join(fmt.Errorf("the Service names %v", t.nodes), t.ended)
	}
	return t.nodes[0], t.since, nil
}

// stop sets took, or says why the Service has not moved away from the old primary yet.
func (t *serviceTimer) stop(old string, acks []workload.Ack) error {
	if t.began == 0 {
		return errors.New("`start timing the Service` must come first")
	}
	node, since, err := t.only()
	if err != nil {
		return err
	}
	first := slices.IndexFunc(acks, func(a workload.Ack) bool { return a.Sent >= t.began && a.Node == node })
	if node == old || first < 0 {
		return fmt.Errorf("the Service names %s, which is not a new primary that has acknowledged an insert", node)
	}
	t.took = max(since, acks[first].Acked) - t.began
	return nil
}

func timeService(c call) error {
	k, t := c.kubernetes(), &c.service
	if err := k.StartControllers(c.ctx); err != nil {
		return err
	}
	c.work.Go(func() {
		t.see(nil, 0, k.WatchService(c.over, func(nodes []string) { t.see(nodes, c.now(), nil) }))
	})
	err := await(c.ctx, func(context.Context) error {
		node, _, err := t.only()
		if err == nil && node != c.names["primary"].Name() {
			err = fmt.Errorf("the Service names %s", node)
		}
		return err
	})
	t.began = c.now()
	return err
}
