package live

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync"
	"syscall"

	"github.com/pgregent/regent/internal/sandbox"
)

// onKubernetes is the need of a store on Kubernetes.
const onKubernetes Need = "Kubernetes"

const routesTo = "Kubernetes routes to NODE"

// kubernetesScripts returns the scripts that only Kubernetes can play.
func kubernetesScripts() ([]*Script, error) { return scriptsIn("kubernetes") }

// appliesTo reports whether the script can be played on a store. Kubernetes also plays those for etcd that need neither
// several servers nor their names.
func (s *Script) appliesTo(k sandbox.StoreKind) bool {
	if slices.Contains(s.Stores, k) {
		return true
	}
	key := s.labOn(k)
	return k.OnKubernetes() && slices.Contains(s.Stores, sandbox.Etcd3Store) && key.servers == 1 && !key.names
}

// storesOf returns the script's stores, and the chosen ones that it applies to without naming them.
func (o Options) storesOf(s *Script) []sandbox.StoreKind {
	stores := slices.Clone(s.Stores)
	for _, k := range o.Stores {
		if !slices.Contains(stores, k) && s.appliesTo(k) {
			stores = append(stores, k)
		}
	}
	return stores
}

// allStores lists the default stores, and then those that must be named.
func allStores() []sandbox.StoreKind {
	return slices.Concat(sandbox.StoreKinds(), sandbox.KubernetesKinds())
}

func (r *run) kubernetes() *sandbox.Kubernetes { return r.lab.Stores.Kubernetes }

// apiServer implements storeFaults for Kubernetes.
type apiServer struct{ servers }

func (s apiServer) stop(context.Context) error { return s.r.kubernetes().API.Signal(syscall.SIGSTOP) }
func (s apiServer) run(context.Context) error  { return s.r.kubernetes().API.Signal(syscall.SIGCONT) }

func kubernetesVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "kill the API server", Needs: onKubernetes, Doc: "Sends SIGKILL. Its host refuses connections. Its etcd keeps running.",
			do: func(_ context.Context, r *run, _ []string) error { return r.kubernetes().API.Kill() }},
		{Kinds: on, Form: "start the API server", Needs: onKubernetes, Doc: "Starts it again. Ends when it is ready.",
			do: func(ctx context.Context, r *run, _ []string) error { return r.kubernetes().Run(ctx) }},
		{Kinds: on, Form: "make the API server throttle", Needs: onKubernetes, do: throttleAPIServer,
			Doc: "Its flow control answers new requests of members and commands with 429, until `end the disturbance`. Open watches go on."},
		{Kinds: on, Form: "restart the controller manager", Needs: onKubernetes, do: restartControllers,
			Doc: "Kills it if it runs, and starts it. Ends when it maintains Endpoints. It runs until the script ends."},
		{Kinds: on, Form: "rotate the tokens", Needs: onKubernetes, Ours: true,
			Doc: "Revokes all tokens, and at once writes new ones to the token files. Ends when an old one gets 401.",
			do:  func(ctx context.Context, r *run, _ []string) error { return r.kubernetes().RotateTokens(ctx) }},
		{Kinds: on, Form: "replace the pod of NODE", Needs: onKubernetes,
			Doc: "Force-deletes the pod object, and creates one with the same name and a new UID. The member keeps running with its old token.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return r.kubernetes().ReplacePod(ctx, n) })
			}},
		{Kinds: on, Form: "start NODE in the pod of NODE", Needs: onKubernetes, do: startInPod,
			Doc: "Starts the first member's agent, on its own host and data, with the name and a token of the second member's pod."},
		{Kinds: on, Form: "delete the leader object", Needs: onKubernetes, Doc: "Deletes the ConfigMap or Endpoints with the leader lock.",
			do: func(ctx context.Context, r *run, _ []string) error {
				_, err := r.kubernetes().Admin(ctx, http.MethodDelete, r.kubernetes().LeaderPath(), "")
				return err
			}},
		{Kinds: []Kind{WaitFor, Expect}, Form: routesTo, Needs: onKubernetes,
			Doc: "Only that member's pod has the leader's role label. On Endpoints, the Service has only that member's address.",
			holds: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return r.kubernetes().RoutesTo(ctx, n) })
			}},
	}
}

func throttleAPIServer(ctx context.Context, r *run, _ []string) error {
	end, err := r.kubernetes().Throttle(ctx, sandbox.Namespace)
	if err != nil {
		return err
	}
	end = sync.OnceValue(end)
	r.lasts(end)
	r.undo = append(r.undo, end) // for a script that fails first
	return nil
}

func restartControllers(ctx context.Context, r *run, _ []string) error {
	k := r.kubernetes()
	r.undo = append(r.undo, k.Controllers.Kill)
	return errors.Join(k.Controllers.Kill(), k.StartControllers(ctx))
}

func startInPod(ctx context.Context, r *run, a []string) error {
	n, owner, err := r.two(a[0], a[1])
	if err != nil {
		return err
	}
	if err := r.kubernetes().MoveInto(ctx, n, owner.Name()); err != nil {
		return err
	}
	return startAgent(ctx, r, a[:1])
}
