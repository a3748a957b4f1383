package sandbox

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

// createService creates the primary's Service. With ConfigMaps it has addresses only once the controller manager runs.
func (k *Kubernetes) createService(ctx context.Context) error {
	selector := "null"
	if !k.endpoints {
		selector = fmt.Sprintf(`{"cluster-name": %q, "role": %q}`, k.c.opt.Scope, k.leaderLabel())
	}
	_, err := k.Admin(ctx, http.MethodPost, kube.Path(Namespace, "services", ""), fmt.Sprintf(`{"metadata": {"name": %q},
		"spec": {"selector": %s, "ports": [{"name": "postgresql", "port": 5432}]}}`, k.c.opt.Scope, selector))
	return err
}

// schedule puts a pod on a Node object of the same name. The controller manager gives a Service only pods that have one.
func (k *Kubernetes) schedule(ctx context.Context, pod string) error {
	_, err := k.Admin(ctx, http.MethodPost, "/api/v1/nodes", fmt.Sprintf(`{"metadata": {"name": %q}}`, pod))
	if err == nil || kube.HasStatus(err, http.StatusConflict) {
		_, err = k.Admin(ctx, http.MethodPost, kube.Path(Namespace, "pods", pod)+"/binding",
			fmt.Sprintf(`{"metadata": {"name": %[1]q}, "target": {"name": %[1]q}}`, pod))
	}
	return err
}

// WatchService calls seen with the nodes whose addresses the primary's Service has, first as they are and then after each write
// of its Endpoints. It returns why the watch has ended.
func (k *Kubernetes) WatchService(ctx context.Context, seen func(nodes []string)) error {
	return k.WatchAddresses(ctx, Namespace, k.c.opt.Scope, func(ips []string) {
		var nodes []string
		for _, n := range k.c.nodes {
			if slices.Contains(ips, n.podIP()) {
				nodes = append(nodes, n.name)
			}
		}
		seen(nodes)
	})
}

// SetReady reports, as a kubelet would, whether the node's pod is ready.
func (k *Kubernetes) SetReady(ctx context.Context, n *Node, ready bool) error {
	status := map[bool]string{true: "True", false: "False"}[ready]
	_, err := k.Admin(ctx, http.MethodPatch, kube.Path(Namespace, "pods", k.pods[n])+"/status",
		fmt.Sprintf(`{"status": {"conditions": [{"type": "Ready", "status": %q}]}}`, status))
	return err
}
