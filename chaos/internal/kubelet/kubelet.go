// Package kubelet stands in for the scheduler, the kubelet and the volume driver of a test's API server.
//
// It runs each pod's own command as process 1 of new namespaces, with the pod's user, environment, volumes and service
// account. It runs the HTTP probes, reports the status, and restarts a container that ends. A deleted pod gets SIGTERM,
// and SIGKILL after its grace period. Every pod has a new address, which drops all packets once the pod is gone.
//
// Every image is this host's /usr with Options.Programs. There are no cgroups, seccomp filters, DNS or Service addresses.
// Mounted ConfigMaps and tokens are never refreshed. A pod with several containers, Service links, or another kind of
// volume, variable or probe is not started, and its log says why.
//
// The program must be hosts.Inside, and call Init first in its main function.
package kubelet

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/hosts"
	"github.com/pgregent/regent/internal/lab/kube"
	"github.com/pgregent/regent/internal/lab/procs"
)

// Node is the name of the only node.
const Node = "node"

const pollEvery = 200 * time.Millisecond

// Options say what a kubelet works with.
type Options struct {
	// API must listen on a host of Net. Each pod becomes a host too, named by its UID.
	API *kube.Server
	Net *hosts.Net
	// Dir is an existing directory for logs and volumes.
	Dir string
	// Programs is a directory whose files are added to the image's /usr/bin.
	Programs string
	// PostgresUID is the number of the image's only user, postgres.
	PostgresUID int
}

// Kubelet runs the pods of all namespaces. Its methods are safe for concurrent use.
type Kubelet struct {
	opt  Options
	mu   sync.Mutex
	pods map[string]*Pod // by namespace and name, so a force-deleted pod ends before its replacement starts
}

// New returns a kubelet that has not begun.
func New(o Options) *Kubelet { return &Kubelet{opt: o, pods: map[string]*Pod{}} }

// Pods returns the pods that have not ended, sorted by name.
func (k *Kubelet) Pods() []*Pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.SortedFunc(maps.Values(k.pods), func(a, b *Pod) int { return strings.Compare(a.Name, b.Name) })
}

// Run runs pods until ctx ends, and then kills them. They go on while the API server is away.
func (k *Kubelet) Run(ctx context.Context) error {
	if _, err := k.opt.API.Admin(ctx, http.MethodPost, "/api/v1/nodes", `{"metadata": {"name": "`+Node+`"}}`); err != nil {
		return fmt.Errorf("register the node: %w", err)
	}
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for procs.Pause(ctx, pollEvery) == nil {
		var list struct{ Items []podObject }
		if k.get(ctx, "/api/v1/pods", &list) != nil {
			continue
		}
		if err := k.follow(ctx, list.Items, &work); err != nil {
			return err
		}
	}
	return nil
}

// follow starts the new pods of the list, and terminates the deleted ones.
func (k *Kubelet) follow(ctx context.Context, list []podObject, work *sync.WaitGroup) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, o := range list {
		m := o.Metadata
		path := kube.Path(m.Namespace, "pods", m.Name)
		// A request that fails is repeated after the next list.
		switch {
		case k.pods[path] != nil:
		case m.DeletionGracePeriodSeconds != nil:
			_, _ = k.opt.API.Admin(ctx, http.MethodDelete, path, fmt.Sprintf(`{"gracePeriodSeconds": 0, "preconditions": {"uid": %q}}`, m.UID))
		case o.Spec.NodeName == "":
			_, _ = k.opt.API.Admin(ctx, http.MethodPost, path+"/binding",
				fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": %q}}`, m.Name, Node))
		default:
			p, err := k.newPod(o)
			if err != nil {
				return err
			}
			k.pods[path] = p
			work.Go(func() {
				p.run(ctx)
				k.mu.Lock()
				defer k.mu.Unlock()
				delete(k.pods, path)
			})
		}
	}
	for _, p := range k.pods {
		if i := slices.IndexFunc(list, func(o podObject) bool { return o.Metadata.UID == p.UID }); i < 0 {
			p.terminate(0, true)
		} else if grace := list[i].Metadata.DeletionGracePeriodSeconds; grace != nil {
			p.terminate(*grace, true)
		}
	}
	return nil
}

func (k *Kubelet) get(ctx context.Context, path string, into any) error {
	said, err := k.opt.API.Admin(ctx, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(said, into)
}
