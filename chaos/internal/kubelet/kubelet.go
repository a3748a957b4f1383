// Package kubelet stands in for the scheduler, the kubelet and the volume driver of a test's API server.
//
// It runs each container's own command as process 1 of new namespaces, with its user, environment, volumes and service
// account. It runs the probes, reports the status, refreshes mounted Secrets and ConfigMaps, and restarts containers as
// the pod's policy says. A deleted pod gets SIGTERM, and SIGKILL after its grace period. Every pod has a new address,
// which drops all packets once the pod is gone.
//
// It differs from a real node:
//   - There is one user, so mounted Secrets belong to the container's user and not to root. Containers with different
//     numbers are that same user to each other, also for peer authentication.
//   - A Service has no address. Its names are in /etc/hosts with its ready endpoints, and its ports are not translated.
//   - There are no cgroups or seccomp filters, and a pod's containers share only the network and the volumes.
//   - Volumes are refreshed within two seconds, not a minute or two. Restarts don't back off, and keep the log.
//   - A container with Service links, hooks, or another kind of volume or variable is not started. Its log says why.
//
// The program must be testbed.Inside, and call Init first in its main function.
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

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Node is the name of the only node.
const Node = "node"

const (
	pollEvery = 200 * time.Millisecond // the API server
	lookEvery = 20 * time.Millisecond  // a container
)

// Image is the files below Root. Without a Root, it is this host's /usr without PostgreSQL's versions, and with some additions.
type Image struct {
	// Root is a directory of this user. No container changes it.
	Root string
	// User and Env are those of the image's configuration. The default user is postgres, by its number.
	User string
	Env  []string
	// NameUser adds an unknown user to /etc/passwd under its number, as CRI-O does and containerd does not.
	NameUser bool
	// Programs is a directory whose files are added to /usr/bin.
	Programs string
	// Files maps paths in the image to files or directories of this host.
	Files map[string]string
}

// Options say what a kubelet works with.
type Options struct {
	// API must listen on a host of Net. Each pod becomes a host too, named by its UID.
	API *kube.Server
	Net *testbed.Net
	// Dir is an existing directory for logs and volumes.
	Dir string
	// Images are all that exist, by name.
	Images map[string]Image
	// PostgresUID is the number of postgres in an image without a Root.
	PostgresUID int
}

// Kubelet runs the pods of all namespaces. Its methods are safe for concurrent use.
type Kubelet struct {
	opt       Options
	mu        sync.Mutex
	pods      map[string]*Pod // by namespace and name, so a force-deleted pod ends before its replacement starts
	begun     map[string]bool // by UID, so a complete pod does not run again
	endpoints []endpointSlice
}

// New returns a kubelet that has not begun.
func New(o Options) *Kubelet {
	return &Kubelet{opt: o, pods: map[string]*Pod{}, begun: map[string]bool{}}
}

// Pods returns the pods of a namespace that have not ended, sorted by name.
func (k *Kubelet) Pods(namespace string) []*Pod {
	k.mu.Lock()
	defer k.mu.Unlock()
	all := slices.SortedFunc(maps.Values(k.pods), func(a, b *Pod) int { return strings.Compare(a.Name, b.Name) })
	return slices.DeleteFunc(all, func(p *Pod) bool { return p.Namespace != namespace })
}

// Run runs pods until ctx ends, and then kills them. They go on while the API server is away.
func (k *Kubelet) Run(ctx context.Context) error {
	if _, err := k.opt.API.Admin(ctx, http.MethodPost, "/api/v1/nodes", `{"metadata": {"name": "`+Node+`"}}`); err != nil {
		return fmt.Errorf("register the node: %w", err)
	}
	defer k.unmountClaims()
	var work sync.WaitGroup
	defer work.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	work.Go(func() { k.serveNames(ctx) })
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
		case k.begun[m.UID]:
		case o.Spec.NodeName == "":
			_, _ = k.opt.API.Admin(ctx, http.MethodPost, path+"/binding",
				fmt.Sprintf(`{"metadata": {"name": %q}, "target": {"name": %q}}`, m.Name, Node))
		default:
			p, err := k.newPod(o)
			if err != nil {
				return err
			}
			k.pods[path], k.begun[m.UID] = p, true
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
			p.terminate(0)
		} else if grace := list[i].Metadata.DeletionGracePeriodSeconds; grace != nil {
			p.terminate(*grace)
		} else {
			p.locked(func() { p.metadata = list[i].Metadata })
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
