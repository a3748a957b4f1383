package sandbox

import (
	"context"
	"fmt"
	"net/http"
)

// PatchConfig changes the cluster's dynamic configuration through the node's agent: patch is
// JSON as PATCH /config takes it. An answer other than 200 is an error with its text.
func (n *Node) PatchConfig(ctx context.Context, patch string) error {
	return n.order(ctx, http.MethodPatch, "/config", patch)
}

// RestartPostgres asks the node's agent to restart PostgreSQL, and returns when it is up again.
// An answer other than 200 is an error with its text.
func (n *Node) RestartPostgres(ctx context.Context) error {
	return n.order(ctx, http.MethodPost, "/restart", "{}")
}

func (n *Node) order(ctx context.Context, method, path, payload string) error {
	_, err := fetchOK(ctx, n.c.Client(), method, n.RESTURL()+path, payload)
	return err
}

// AwaitSetting returns when the member's PostgreSQL runs with the parameter at that value.
func (n *Node) AwaitSetting(ctx context.Context, parameter, want string) error {
	return await(ctx, n.name+" has "+parameter+" = "+want, func(ctx context.Context) error {
		got, err := n.Ask(ctx, "SELECT current_setting('"+parameter+"')")
		if err == nil && got != want {
			err = fmt.Errorf("it is %s", got)
		}
		return err
	})
}

// AwaitPause returns when the node's agent knows that the cluster is, or is no longer, in pause.
func (n *Node) AwaitPause(ctx context.Context, want bool) error {
	return n.awaitStatus(ctx, fmt.Sprint("knows that pause is ", want), func(s Status) bool { return s.Pause == want })
}

// Metrics reads the node's GET /metrics.
func (n *Node) Metrics(ctx context.Context) ([]Sample, error) {
	return fetchMetrics(ctx, n.c.Client(), n.RESTURL())
}

// Reinitialize asks the agent to re-create its data directory, and returns when that has begun.
func (n *Node) Reinitialize(ctx context.Context) error {
	return n.order(ctx, http.MethodPost, "/reinitialize", `{"force": true}`)
}

// Failover asks the node's agent to promote the member to, even if that member lacks WAL.
func (n *Node) Failover(ctx context.Context, to string) error {
	return n.order(ctx, http.MethodPost, "/failover", fmt.Sprintf(`{"candidate": %q}`, to))
}
