package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"sync"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
)

// model is an API server in memory. The scenarios also run on a real one, which checks the model.
type model struct {
	mu sync.Mutex
	// log has every change. The one at index i has revision i+2.
	log     []change
	objects map[[2]string]layout.Object // by resource and name
	changes routines.Signal
}

type change struct {
	resource string
	layout.Object
	gone bool
}

func (c change) in(s selection) bool {
	for name, value := range s.Labels {
		if c.Labels[name] != value {
			return false
		}
	}
	return c.resource == s.Resource && (s.Name == "" || s.Name == c.Name)
}

func (m *model) record(c change) layout.Object {
	c.Version = events.Revision(len(m.log) + 2)
	m.log = append(m.log, c)
	key := [2]string{c.resource, c.Name}
	m.objects[key] = c.Object
	if c.gone {
		delete(m.objects, key)
	}
	m.changes.Raise()
	return c.Object
}

func (m *model) remove(resource, name string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record(change{resource, m.objects[[2]string{resource, name}], true})
}

func (m *model) List(ctx context.Context, s selection) (layout.List, error) {
	if ctx.Err() != nil {
		return layout.List{}, fmt.Errorf("%w: %w", dcs.ErrUnavailable, ctx.Err())
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	list := layout.List{Revision: events.Revision(len(m.log) + 1), Items: map[string]layout.Object{}}
	for key, o := range m.objects {
		if (change{resource: key[0], Object: o}).in(s) {
			list.Items[o.Name] = o
		}
	}
	return list, nil
}

func (m *model) Watch(ctx context.Context, s selection, after events.Revision, changed func(layout.Object, bool)) error {
	for {
		m.mu.Lock()
		next, fresh := m.changes.Next(), m.log[after-1:]
		m.mu.Unlock()
		for _, c := range fresh {
			after = c.Version
			if c.in(s) {
				changed(c.Object, c.gone)
			}
		}
		select {
		case <-next:
		case <-ctx.Done():
			return nil
		}
	}
}

func (m *model) Write(_ context.Context, resource string, p layout.Patch) (layout.Object, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	o, exists := m.objects[[2]string{resource, p.Name}]
	switch {
	case !exists && p.UID != "":
		return o, fmt.Errorf("%w: not found", dcs.ErrUnavailable)
	case !exists:
		o.Name, o.UID = p.Name, fmt.Sprint("uid-", len(m.log))
	case p.UID == "" || p.Version != 0 && p.Version != o.Version:
		return o, fmt.Errorf("%w: %w", dcs.ErrUnavailable, errConflict)
	case p.UID != o.UID:
		return o, fmt.Errorf("%w: the UID is immutable", dcs.ErrBroken)
	case !p.Labels.Changes(o.Labels) && !p.Annotations.Changes(o.Annotations) && p.Subsets == nil:
		return o, nil
	}
	o.Labels, o.Annotations = edited(o.Labels, p.Labels), edited(o.Annotations, p.Annotations)
	if p.Subsets != nil {
		o.Subsets = p.Subsets
	}
	switch {
	case len(fmt.Sprint(o.Annotations)) > 256<<10:
		return o, fmt.Errorf("%w: annotations are too long", dcs.ErrBroken)
	case p.DryRun:
		return o, nil
	}
	return m.record(change{resource: resource, Object: o}), nil
}

func edited(old map[string]string, edits layout.Edits) map[string]string {
	out := map[string]string{}
	maps.Copy(out, old)
	for name, value := range edits {
		delete(out, name)
		if value != nil {
			out[name] = *value
		}
	}
	return out
}

func (*model) Bypass(context.Context) error { return nil }
func (*model) Close()                       {}
