package kubernetes

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// Argo CD takes an object for an application's if it has that application's instance label and no owner. It prunes such
// an object unless it is in the manifests, and deletes it with the application. These annotations prevent both, and keep
// the application in sync. An owner would not do, because the state must outlive the release, as the volumes do.
var argoAnnotations = map[string]string{
	"argocd.argoproj.io/sync-options":    "Prune=false,Delete=false",
	"argocd.argoproj.io/compare-options": "IgnoreExtraneous",
}

// protection returns the annotations that an object lacks. A value that somebody else has set stays.
func (s *Store) protection(o layout.Object) layout.Edits {
	tracked := slices.ContainsFunc(slices.Collect(maps.Keys(s.cfg.Labels)), func(l string) bool { return strings.HasSuffix(l, "/instance") })
	lacks := layout.Edits{}
	for name, value := range argoAnnotations {
		if _, has := o.Annotations[name]; tracked && !has {
			lacks[name] = &value
		}
	}
	return lacks
}

// toolChores correct what a backup tool has copied, and protect objects that Patroni or an earlier release has created.
func (s *Store) toolChores(state *layout.State) (all []chore) {
	if state.Misroutes() {
		all = append(all, chore{"address", 0, func(ctx context.Context) error {
			_, err := s.update(ctx, false, func(c *layout.Change) (bool, error) { return c.Misroutes(), nil })
			return err
		}})
	}
	// At other times, a write of the sync object would end votes (S31), or defeat a Patroni's own write.
	if state.Holder() == "" || state.PatroniLeads() || state.Pending() {
		return all
	}
	for _, h := range []layout.Home{layout.Leader, layout.Config, layout.Sync, layout.Failover} {
		if o := state.Object(h); o.UID != "" && len(s.protection(o)) > 0 {
			all = append(all, chore{"protect " + o.Name, courtesy, func(ctx context.Context) error { return s.protect(ctx, h) }})
		}
	}
	return all
}

// protect annotates one object. The leader object is swapped with its ledger, or its last keys would seem written again.
func (s *Store) protect(ctx context.Context, h layout.Home) error {
	_, err := s.update(ctx, true, func(c *layout.Change) (bool, error) {
		o := c.Object(h)
		lacks := s.protection(o)
		switch {
		case o.UID == "" || len(lacks) == 0:
			return false, nil
		case h == layout.Leader:
			c.Annotate(lacks)
			return true, nil
		}
		p := layout.Swap(o.Name, o)
		p.Annotations = lacks
		_, err := s.write(ctx, p)
		return false, err
	})
	return err
}
