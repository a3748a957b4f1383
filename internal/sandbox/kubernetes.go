package sandbox

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

// The stores on Kubernetes. StoreKinds leaves them out, so they are used only where they are named.
const (
	ConfigMapsStore StoreKind = "kubernetes"
	EndpointsStore  StoreKind = "kubernetes-endpoints"
)

// KubernetesKinds lists them.
func KubernetesKinds() []StoreKind { return []StoreKind{ConfigMapsStore, EndpointsStore} }

// OnKubernetes reports whether the store is one of them.
func (k StoreKind) OnKubernetes() bool { return slices.Contains(KubernetesKinds(), k) }

const (
	// Namespace holds the cluster's objects.
	Namespace = "sandbox"
	// kubernetesTimeout bounds the API server's start, which is slow on a busy host.
	kubernetesTimeout = 3 * time.Minute
)

// Kubernetes is an API server for one cluster. Each node has a pod object, and a token that is bound to it.
type Kubernetes struct {
	*kube.Server
	endpoints bool
	c         *Cluster
	pods      map[*Node]string // the pod that each node runs in
}

// startKubernetes runs an API server on the host of the first server of etcd.
func (s *Stores) startKubernetes(ctx context.Context, o StoreOptions) error {
	ctx, cancel := context.WithTimeout(ctx, kubernetesTimeout)
	defer cancel()
	etcd := s.Members[0]
	programs, err1 := kube.Find()
	port, err2 := etcd.reserved.take()
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	server, err := kube.New(kube.Options{
		Programs: programs, Dir: filepath.Join(o.Dir, "kube"), Etcd: "http://" + etcd.Addr(), Addr: at(etcd.machine, port),
		Launch: etcd.machine.Start,
	})
	if err != nil {
		return err
	}
	s.Kubernetes = &Kubernetes{Server: server, endpoints: o.Kind == EndpointsStore, pods: map[*Node]string{}}
	if err := server.Run(ctx); err != nil {
		return err
	}
	return server.Namespace(ctx, Namespace, s.Kubernetes.resource())
}

func (k *Kubernetes) resource() string {
	if k.endpoints {
		return "endpoints"
	}
	return "configmaps"
}

// admit creates the cluster's pods, logins and Service, and names the store in each node's file.
func (k *Kubernetes) admit(ctx context.Context, c *Cluster) error {
	k.c = c
	for _, n := range c.nodes {
		k.pods[n], n.store = n.name, k.section(n)
		if err := errors.Join(k.createPod(ctx, n), n.NameStores(n.store, "")); err != nil {
			return err
		}
	}
	return errors.Join(k.createService(ctx), k.logAllIn(ctx))
}

func (k *Kubernetes) section(n *Node) string {
	text := fmt.Sprintf("kubernetes:\n  context: %s\n  namespace: %s\n  labels: {application: sandbox}\n", kube.Context, Namespace)
	if k.endpoints {
		text += fmt.Sprintf("  use_endpoints: true\n  pod_ip: %s\n  ports: [{name: postgresql, port: %d}]\n", n.podIP(), n.port)
	}
	if k.c.opt.Patroni != "" {
		text += "  leader_label_value: " + k.leaderLabel() + "\n"
	}
	return text
}

// leaderLabel returns the role label of the leader's pod. Patroni 3.0 knows only "master".
func (k *Kubernetes) leaderLabel() string {
	if k.c.opt.Patroni != "" {
		return "master"
	}
	return "primary"
}

// podIP returns the address of the node's host. Endpoints refuse a loopback address, so that is replaced by one that is
// reserved for documentation. Nothing connects to it.
func (n *Node) podIP() string {
	if net.ParseIP(n.machine.Addr()).IsLoopback() {
		return "203.0.113." + strings.TrimPrefix(n.name, "n")
	}
	return n.machine.Addr()
}

func (k *Kubernetes) createPod(ctx context.Context, n *Node) error {
	labels := map[string]string{"application": "sandbox", "cluster-name": k.c.opt.Scope}
	return errors.Join(k.Pod(ctx, Namespace, n.name, labels, n.podIP()), k.schedule(ctx, n.name))
}

// logAllIn gives each node, and the operator's commands, a new token.
func (k *Kubernetes) logAllIn(ctx context.Context) error {
	var errs []error
	for n, pod := range k.pods {
		errs = append(errs, k.logIn(ctx, n.dir, pod))
	}
	return errors.Join(append(errs, k.logIn(ctx, k.c.opt.Dir, ""))...)
}

// logIn writes the kubeconfigs of a directory, with a new token.
func (k *Kubernetes) logIn(ctx context.Context, dir, pod string) error {
	token, err := k.Token(ctx, Namespace, pod)
	if err != nil {
		return err
	}
	return errors.Join(k.WriteKubeconfig(k.c.kubeconfig(dir, Regent), k.Addr(), token),
		k.WriteInlineKubeconfig(k.c.kubeconfig(dir, Patroni), token))
}

// kubeconfig returns the path of a program's kubeconfig in a directory. On other stores that is an empty file.
func (c *Cluster) kubeconfig(dir string, p Program) string {
	switch {
	case c.opt.Kubernetes == nil:
		return os.DevNull
	case p == Patroni:
		return filepath.Join(dir, "kubeconfig-patroni")
	}
	return filepath.Join(dir, "kubeconfig")
}

// Kubeconfig returns the login for commands and other clients. It has the members' rights, and is bound to no pod.
func (c *Cluster) Kubeconfig() string { return c.kubeconfig(c.opt.Dir, Regent) }

// RotateTokens replaces every token, and returns when the old ones are refused.
func (k *Kubernetes) RotateTokens(ctx context.Context) error {
	old, err := os.ReadFile(k.c.kubeconfig(k.c.nodes[0].dir, Regent) + ".token")
	if err != nil {
		return err
	}
	if err := errors.Join(k.RevokeTokens(ctx, Namespace), k.logAllIn(ctx)); err != nil {
		return err
	}
	return k.AwaitRefusal(ctx, Namespace, string(old), http.StatusUnauthorized)
}

// ReplacePod force-deletes the pod of the node's name, and creates one with a new UID. What runs in the old pod goes on,
// with the old token.
func (k *Kubernetes) ReplacePod(ctx context.Context, n *Node) error {
	if _, err := k.Admin(ctx, http.MethodDelete, kube.Path(Namespace, "pods", n.name), `{"gracePeriodSeconds": 0}`); err != nil {
		return err
	}
	return k.createPod(ctx, n)
}

// MoveInto gives a node that is down the name and a token of that pod, and gives the pod the node's address.
func (k *Kubernetes) MoveInto(ctx context.Context, n *Node, pod string) error {
	if _, runs := n.AgentPID(); runs {
		return fmt.Errorf("move %s into pod %s: its agent runs", n.name, pod)
	}
	if err := n.AmendConfig("\nname: "+k.pods[n]+"\n", "\nname: "+pod+"\n"); err != nil {
		return err
	}
	k.pods[n] = pod
	return errors.Join(k.SetRunning(ctx, Namespace, pod, n.podIP()), k.logIn(ctx, n.dir, pod))
}

// LeaderPath returns the path of the object that holds the leader lock.
func (k *Kubernetes) LeaderPath() string {
	if k.endpoints {
		return kube.Path(Namespace, k.resource(), k.c.opt.Scope)
	}
	return kube.Path(Namespace, k.resource(), k.c.opt.Scope+"-leader")
}

// RoutesTo returns an error unless only the node's pod has the leader's role label, and, on Endpoints, the Service has
// only the node's address.
func (k *Kubernetes) RoutesTo(ctx context.Context, n *Node) error {
	var pods struct {
		Items []struct{ Metadata struct{ Name string } }
	}
	if err := k.read(ctx, kube.Path(Namespace, "pods", "")+"?labelSelector=role%3D"+k.leaderLabel(), &pods); err != nil {
		return err
	}
	if len(pods.Items) != 1 || pods.Items[0].Metadata.Name != k.pods[n] {
		return fmt.Errorf("the pods with role=%s are %v, want only %s", k.leaderLabel(), pods.Items, k.pods[n])
	}
	if !k.endpoints {
		return nil
	}
	var leader struct {
		Subsets []struct{ Addresses []struct{ IP string } }
	}
	if err := k.read(ctx, k.LeaderPath(), &leader); err != nil {
		return err
	}
	if s := leader.Subsets; len(s) != 1 || len(s[0].Addresses) != 1 || s[0].Addresses[0].IP != n.podIP() {
		return fmt.Errorf("the Service's addresses are %v, want only %s", s, n.podIP())
	}
	return nil
}

func (k *Kubernetes) read(ctx context.Context, path string, into any) error {
	said, err := k.Admin(ctx, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(said, into)
}
