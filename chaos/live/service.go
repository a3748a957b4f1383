package live

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/history"
)

func serviceVerbs() []Verb {
	return []Verb{
		{Kinds: []Kind{Do}, Form: "start timing the Service", Needs: onKubernetes, do: timeService,
			Doc: "Starts the controller manager unless it runs, and watches the Endpoints of the primary's Service. Ends when they name `primary`."},
		{Kinds: []Kind{Do}, Form: "finish timing the Service", Needs: onKubernetes,
			Doc: "Ends when it names only one member, which is not `primary` and has acknowledged an insert. The time until both were " +
				"true is reported in place of the outage. `outage at most` does not apply to it.",
			do: func(ctx context.Context, r *run, _ []string) error {
				old := r.names["primary"].Name()
				return r.await(ctx, func(context.Context) error { return r.service.stop(old, r.lab.load.Writer.Log().Acks) })
			}},
		{Kinds: []Kind{Do}, Form: "mark the pod of NODE as not ready", Needs: onKubernetes,
			Doc: "Does what a kubelet does when the container has ended. It lasts until the script ends.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error {
					r.undo = append(r.undo, func() error { return r.kubernetes().SetReady(context.WithoutCancel(ctx), n, true) })
					return r.kubernetes().SetReady(ctx, n, false)
				})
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
func (t *serviceTimer) stop(old string, acks []history.Ack) error {
	if t.began == 0 {
		return errors.New("`start timing the Service` must come first")
	}
	node, since, err := t.only()
	if err != nil {
		return err
	}
	first := slices.IndexFunc(acks, func(a history.Ack) bool { return a.Sent >= t.began && a.Node == node })
	if node == old || first < 0 {
		return fmt.Errorf("the Service names %s, which is not a new primary that has acknowledged an insert", node)
	}
	t.took = max(since, acks[first].Acked) - t.began
	return nil
}

func timeService(ctx context.Context, r *run, _ []string) error {
	k, t := r.kubernetes(), &r.service
	if err := k.StartControllers(ctx); err != nil {
		return err
	}
	r.work.Go(func() {
		t.see(nil, 0, k.WatchService(r.over, func(nodes []string) { t.see(nodes, r.now(), nil) }))
	})
	err := r.await(ctx, func(context.Context) error {
		node, _, err := t.only()
		if err == nil && node != r.names["primary"].Name() {
			err = fmt.Errorf("the Service names %s", node)
		}
		return err
	})
	t.began = r.now()
	return err
}
