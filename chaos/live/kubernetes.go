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

// allStores lists the default stores, and then those that must be named.
func allStores() []sandbox.StoreKind {
	return slices.Concat(sandbox.StoreKinds(), sandbox.KubernetesKinds())
}

func (r *run) kubernetes() *sandbox.Kubernetes { return r.Stores.Kubernetes }

// apiServer implements storeFaults for Kubernetes.
type apiServer struct{ servers }

func (s apiServer) stop(context.Context) error { return s.r.kubernetes().API.Signal(syscall.SIGSTOP) }
func (s apiServer) run(context.Context) error  { return s.r.kubernetes().API.Signal(syscall.SIGCONT) }

func kubernetesVerbs() []Verb {
	return []Verb{
		{Form: "kill the API server", Needs: onKubernetes, Doc: "Sends SIGKILL. Its host refuses connections. Its etcd keeps running.",
			do: func(c call) error { return c.kubernetes().API.Kill() }},
		{Form: "start the API server", Needs: onKubernetes, Doc: "Starts it again. Ends when it is ready.",
			do: func(c call) error { return c.kubernetes().Run(c.ctx) }},
		{Form: "make the API server throttle", Needs: onKubernetes, do: throttleAPIServer,
			Doc: "Its flow control answers new requests of members and commands with 429, until `end the disturbance`. Open watches go on."},
		{Form: "restart the controller manager", Needs: onKubernetes, do: restartControllers,
			Doc: "Kills it if it runs, and starts it. Ends when it maintains Endpoints. It runs until the script ends."},
		{Form: "rotate the tokens", Needs: onKubernetes, Ours: true,
			Doc: "Revokes all tokens, and at once writes new ones to the token files. Ends when an old one gets 401.",
			do:  func(c call) error { return c.kubernetes().RotateTokens(c.ctx) }},
		{Form: "replace the pod of NODE", Needs: onKubernetes,
			Doc: "Force-deletes the pod object, and creates one with the same name and a new UID. The member keeps running with its old token.",
			do:  func(c call) error { return c.kubernetes().ReplacePod(c.ctx, c.node) }},
		{Form: "start NODE in the pod of NODE", Needs: onKubernetes, do: startInPod,
			Doc: "Starts the first member's agent, on its own host and data, with the name and a token of the second member's pod."},
		{Form: "delete the leader object", Needs: onKubernetes, Doc: "Deletes the ConfigMap or Endpoints with the leader lock.",
			do: func(c call) error {
				_, err := c.kubernetes().Admin(c.ctx, http.MethodDelete, c.kubernetes().LeaderPath(), "")
				return err
			}},
		{Form: routesTo, Needs: onKubernetes,
			Doc:   "Only that member's pod has the leader's role label. On Endpoints, the Service has only that member's address.",
			holds: func(c call) error { return c.kubernetes().RoutesTo(c.ctx, c.node) }},
	}
}

func throttleAPIServer(c call) error {
	end, err := c.kubernetes().Throttle(c.ctx, sandbox.Namespace)
	if err != nil {
		return err
	}
	end = sync.OnceValue(end)
	c.lasts(end)
	c.undo = append(c.undo, end) // for a script that fails first
	return nil
}

func restartControllers(c call) error {
	k := c.kubernetes()
	c.undo = append(c.undo, k.Controllers.Kill)
	return errors.Join(k.Controllers.Kill(), k.StartControllers(c.ctx))
}

func startInPod(c call) error {
	n, owner := c.node, c.other
	if err := c.kubernetes().MoveInto(c.ctx, n, owner.Name()); err != nil {
		return err
	}
	return startAgent(c)
}
