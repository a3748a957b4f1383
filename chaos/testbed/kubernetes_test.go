package testbed

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// No agent runs here. The test sends the requests itself, with a member's token.
func TestTheFaultsOfKubernetesReachAMember(t *testing.T) {
	need(t)
	testset.OnlyAll(t)
	testcluster.KubernetesPrograms(t)
	etcd, err := sandbox.FindStore(sandbox.EndpointsStore, "")
	if err != nil {
		pgtest.Need(t, err.Error())
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	s, err := New(ctx, Options{Dir: filepath.Join(pgtest.SocketDir(t), "bed"), Store: sandbox.EndpointsStore, Server: etcd})
	testcluster.Must(t, err)
	defer func() { testcluster.Must(t, s.Close()) }()
	k, n := s.Stores.Kubernetes, s.Cluster.Node("n1")
	token := func() string {
		text, err := os.ReadFile(filepath.Join(filepath.Dir(n.ConfigFile()), "kubeconfig.token"))
		testcluster.Must(t, err)
		return string(text)
	}
	list := func() error {
		_, err := k.Send(ctx, token(), http.MethodGet, kube.Path(sandbox.Namespace, "pods", ""), "")
		return err
	}
	checkRouting(t, s, token())

	testcluster.Must(t, k.RotateTokens(ctx))
	testcluster.Must(t, list())

	testcluster.Must(t, k.ReplacePod(ctx, n))
	testcluster.Must(t, k.AwaitRefusal(ctx, sandbox.Namespace, token(), http.StatusUnauthorized))
	testcluster.Must(t, k.MoveInto(ctx, n, "n2"))
	testcluster.Must(t, list())

	end, err := k.Throttle(ctx, sandbox.Namespace)
	testcluster.Must(t, err)
	for range 100 {
		if err := list(); !kube.HasStatus(err, http.StatusTooManyRequests) {
			t.Errorf("while it throttles: %v", err)
		}
	}
	testcluster.Must(t, end())
	for list() != nil {
		testcluster.Must(t, sandbox.Pause(ctx, 50*time.Millisecond))
	}
}

// checkRouting checks that RoutesTo needs both the label and the address.
func checkRouting(t *testing.T, s *Testbed, token string) {
	t.Helper()
	k := s.Stores.Kubernetes
	pod := func(name string) string { return kube.Path(sandbox.Namespace, "pods", name) }
	address := func(node string) string {
		return fmt.Sprintf(`{"metadata": {"name": "demo"}, "subsets": [{"addresses": [{"ip": %q}]}]}`, s.Host(node).Addr())
	}
	const label = `{"metadata": {"labels": {"role": "primary"}}}`
	for _, step := range []struct {
		method, path, body string
		routed             bool
	}{
		{http.MethodPost, kube.Path(sandbox.Namespace, "endpoints", ""), address("n1"), false},
		{http.MethodPatch, pod("n1"), label, true},
		{http.MethodPatch, k.LeaderPath(), address("n2"), false},
		{http.MethodPatch, k.LeaderPath(), address("n1"), true},
		{http.MethodPatch, pod("n2"), label, false},
	} {
		_, err := k.Send(t.Context(), token, step.method, step.path, step.body)
		testcluster.Must(t, err)
		if err := k.RoutesTo(t.Context(), s.Cluster.Node("n1")); (err == nil) != step.routed {
			t.Errorf("after %+v: %v", step, err)
		}
	}
}
