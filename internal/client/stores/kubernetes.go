package stores

import (
	"cmp"
	"log/slog"
	"net"
	"os"
	"path"
	"path/filepath"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes"
	"github.com/pgregent/regent/internal/config"
)

// accountDir is where a pod finds the files of its service account.
const accountDir = "/var/run/secrets/kubernetes.io/serviceaccount"

// openKubernetes opens the cluster that ends the base path. pod is empty for a client that is no member.
func openKubernetes(k config.Kubernetes, base, pod string, log *slog.Logger) (dcs.Store, error) {
	c := kubernetesLogin(os.Getenv, accountDir)
	c.Context, c.CACert, c.Bypass, c.RetriableCodes = k.Context, k.CACert, k.Bypass && pod != "", k.RetriableCodes
	c.Namespace, c.Scope, c.ScopeLabel, c.Labels, c.UseEndpoints = k.Namespace, path.Base(base), k.ScopeLabel, k.Labels, k.UseEndpoints
	c.Pod, c.PodIP, c.RoleLabel, c.TmpRoleLabel, c.BootstrapLabels = pod, k.PodIP, k.RoleLabel, k.TmpRoleLabel, k.BootstrapLabels
	c.LeaderValue, c.StandbyLeaderValue, c.FollowerValue, c.Log = k.LeaderValue, k.StandbyLeaderValue, k.FollowerValue, log
	c.OtherNamespace = k.OtherNamespace
	for _, p := range k.Ports {
		c.Ports = append(c.Ports, kubernetes.Port(p))
	}
	s, err := kubernetes.Open(c)
	if err != nil {
		return nil, err
	}
	return s, nil
}

// kubernetesLogin prefers the pod's service account to a kubeconfig, as Patroni does.
func kubernetesLogin(getenv func(string) string, account string) kubernetes.Config {
	if host, port := getenv("KUBERNETES_SERVICE_HOST"), getenv("KUBERNETES_SERVICE_PORT"); host != "" && port != "" {
		if _, err := os.Stat(filepath.Join(account, "token")); err == nil {
			return kubernetes.Config{Service: net.JoinHostPort(host, port), AccountDir: account}
		}
	}
	return kubernetes.Config{Kubeconfig: cmp.Or(getenv("KUBECONFIG"), filepath.Join(getenv("HOME"), ".kube", "config"))}
}
