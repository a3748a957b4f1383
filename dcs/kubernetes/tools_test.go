package kubernetes

import (
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// alter changes an object of a simulated world in ways that no patch can.
func (w *world) alter(resource, name string, edit func(*layout.Object)) {
	o, m := w.get(resource, name), w.server.(*model)
	edit(&o)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.record(change{resource: resource, Object: o})
}

func TestCopiedEndpointsDoNotLeadToTheOriginal(t *testing.T) {
	for name, c := range map[string]struct {
		edit      func(*layout.Object)
		addresses int
	}{
		"the original":     {func(o *layout.Object) { o.Namespace = "default" }, 1},
		"a copy":           {func(o *layout.Object) { o.UID = "copy" }, 0},
		"a Patroni's copy": {func(o *layout.Object) { o.Namespace, o.Annotations = "copy", map[string]string{"leader": "n1"} }, 0},
	} {
		t.Run(name, func(t *testing.T) {
			simulated(true)(t, func(w *world) {
				w.must(w.join("n1", "primary", forever).Close())
				w.alter(w.Resource(), w.Name(layout.Leader), c.edit)
				s := w.open("n1")
				s.start()
				w.wait(ttl)
				w.equal("addresses, and the lock", []any{len(w.object(layout.Leader).Subsets), w.cluster(s).Leader.Name}, []any{c.addresses, "n1"})
			})
		})
	}
}

func TestOnlyACopyInAnotherNamespaceLosesItsPositions(t *testing.T) {
	const sync = `{"leader":"n1","sync_standby":"n2"`
	for namespace, want := range map[string]string{"shop": `[7 ` + sync + `,"regent_data":7}]`, "copy": `[0 ` + sync + `}]`} {
		simulated(false)(t, func(w *world) {
			place := func(in string) *Store {
				w.alter(w.Resource(), w.Name(layout.Leader), func(o *layout.Object) { o.Namespace, o.UID = in, o.UID+"+" })
				return w.open("")
			}
			w.patroni(layout.Leader)
			w.commit(place("shop"), put(dcs.KeyStatus, `{"optime":7}`), put(dcs.KeySync, sync+`,"regent_data":7}`))
			s := place(namespace)
			for _, when := range []string{"at first", "after a write"} {
				key, _ := w.view(s).Get(dcs.KeySync)
				w.equal(when, []any{uint64(w.cluster(s).Status.Optime), string(key.Value)}, want)
				w.commit(s, put("k", "v"))
			}
			w.commit(s, put(dcs.KeyStatus, `{"optime":5}`))
			w.equal("its own position", uint64(w.cluster(s).Status.Optime), 5)
		})
	}
}

func TestObjectsWithAnInstanceLabelAreProtectedFromArgoCD(t *testing.T) {
	const label, sync, compare = "app.kubernetes.io/instance", "argocd.argoproj.io/sync-options", "argocd.argoproj.io/compare-options"
	simulated(false)(t, func(w *world) {
		former := w.join("n1", "primary", forever)
		w.commit(former, put(dcs.KeyConfig, "{}"), put(dcs.KeySync, `{"leader":"n1"}`))
		w.patroni(layout.Config, sync, "Prune=confirm")
		w.wait(ttl)
		for _, h := range []layout.Home{layout.Leader, layout.Config, layout.Sync} {
			w.equal("without the label", w.object(h).Annotations[compare], "")
			w.alter(w.Resource(), w.Name(h), func(o *layout.Object) { o.Labels = edited(o.Labels, layout.Edits{label: new("demo")}) })
		}
		options := func(h layout.Home) string {
			return w.object(h).Annotations[sync] + " " + w.object(h).Annotations[compare]
		}
		const protected = "Prune=false,Delete=false IgnoreExtraneous"

		s := w.open("n2")
		s.cfg.Labels[label] = "demo"
		w.commit(s, put(dcs.KeyFailover, `{"member":"n2"}`))
		w.equal("a new object", options(layout.Failover), protected)

		w.commit(former, lock("n1"))
		before := w.cluster(former)
		s.start()
		w.wait(ttl)
		w.must(w.renew(former, "n1"))
		after := w.cluster(former)
		w.equal("the old objects", []string{options(layout.Leader), options(layout.Sync), options(layout.Config)},
			[]string{protected, protected, "Prune=confirm IgnoreExtraneous"})
		w.equal("the keys that votes rest on", []any{after.Leader, after.Sync}, []any{before.Leader, before.Sync})
		w.wait(ttl)
		w.equal("later writes", w.cluster(former).Revision, after.Revision)
	})
}
