package kubernetes

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// chooseNamespace decides between Namespace and OtherNamespace. If that takes requests, it returns a search too.
func (c Config) chooseNamespace() (string, *namespaceSearch) {
	if c.OtherNamespace == "" || c.OtherNamespace == c.Namespace {
		return c.Namespace, nil
	}
	if c.Service != "" {
		text, _ := os.ReadFile(filepath.Join(c.AccountDir, "namespace")) // without it the search decides
		// A command may run in a pod of `default`, with the file of a cluster that is elsewhere.
		if own := strings.TrimSpace(string(text)); own == c.OtherNamespace || own == c.Namespace && c.Pod != "" {
			return own, nil
		}
	}
	search := &namespaceSearch{
		Other: c.OtherNamespace, Signs: []selection{{Resource: "pods", Labels: c.Labels, Name: c.Pod}}, Required: c.Pod != "",
	}
	if c.Pod == "" { // a cluster that is shut down has no pods
		search.Signs = append(search.Signs, selection{Resource: layout.Cluster{Endpoints: c.UseEndpoints}.Resource(), Labels: c.Labels})
	}
	return c.Namespace, search
}

// Namespace returns the namespace of the cluster's objects and pods, or "" while it is being searched for.
func (s *Store) Namespace() string {
	if client, is := s.server.(*apiClient); is {
		return client.Namespace()
	}
	return s.cfg.Namespace
}
