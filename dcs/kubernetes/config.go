package kubernetes

import (
	"cmp"
	"log/slog"
	"maps"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// Config names an API server and a cluster on it. Empty fields have Patroni's defaults. No login is taken from the
// environment.
type Config struct {
	// Service is the API server's host:port as a pod reaches it. AccountDir has the service account's files token and
	// ca.crt, and CACert replaces the latter. With Bypass, connections go to the servers behind Service.
	Service, AccountDir, CACert string
	Bypass                      bool
	// Kubeconfig is a list of files as in $KUBECONFIG. It and Context are used if Service is empty.
	Kubeconfig, Context string
	// RetriableCodes are further status codes after which a read is repeated.
	RetriableCodes []int

	// The cluster's objects and pods are those in Namespace that have Labels, and Scope as the value of ScopeLabel.
	Namespace, Scope, ScopeLabel string
	Labels                       map[string]string
	UseEndpoints                 bool
	// OtherNamespace, if set, is used in place of Namespace if the cluster is there.
	OtherNamespace string

	// Pod is the name of this member's pod. It is empty for a client that is no member.
	Pod string
	// PodIP and Ports go into the Endpoints while this member leads. The defaults are the pod's address and 5432.
	PodIP string
	Ports []Port
	// RoleLabel gets one of the three values. TmpRoleLabel, if set, gets their defaults.
	RoleLabel, TmpRoleLabel                        string
	LeaderValue, StandbyLeaderValue, FollowerValue string
	// BootstrapLabels are on the pod while the member creates its data.
	BootstrapLabels map[string]string

	// Log may be nil.
	Log *slog.Logger
}

// Port is a port of the primary's Service. Name must be the one that the Service gives it.
type Port struct {
	Name     string
	Port     int
	Protocol string
}

func (c Config) withDefaults() Config {
	labels := map[string]string{}
	maps.Copy(labels, c.Labels)
	labels[cmp.Or(c.ScopeLabel, "cluster-name")] = c.Scope
	c.Labels, c.Namespace, c.Log = labels, cmp.Or(c.Namespace, "default"), cmp.Or(c.Log, slog.New(slog.DiscardHandler))
	if len(c.Ports) == 0 {
		c.Ports = []Port{{}}
	}
	return c
}

func (c Config) roles() layout.Roles {
	return layout.Roles{
		Label: cmp.Or(c.RoleLabel, "role"), Temporary: c.TmpRoleLabel, Bootstrap: c.BootstrapLabels,
		Leader: cmp.Or(c.LeaderValue, "primary"), StandbyLeader: cmp.Or(c.StandbyLeaderValue, "primary"),
		Follower: cmp.Or(c.FollowerValue, "replica"),
	}
}

// subsets returns where the Service finds this member.
func (c Config) subsets(pod layout.Object) []layout.Subset {
	s := layout.Subset{Addresses: []layout.Address{{
		IP: cmp.Or(c.PodIP, pod.Status.PodIP), Hostname: pod.Spec.Hostname, NodeName: pod.Spec.NodeName,
		TargetRef: map[string]string{"kind": "Pod", "namespace": cmp.Or(pod.Namespace, c.Namespace), "name": pod.Name, "uid": pod.UID},
	}}}
	for _, p := range c.Ports {
		s.Ports = append(s.Ports, layout.Port{Name: p.Name, Port: cmp.Or(p.Port, 5432), Protocol: p.Protocol})
	}
	return []layout.Subset{s}
}
