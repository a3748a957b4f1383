package layout

import (
	"cmp"
	"slices"
	"strings"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// State is a cluster's keys and leases, as one list shows them. All clients compute the same State from the same objects.
type State struct {
	ledger
	cluster Cluster
	list    List
}

// Read decodes a list. If whole is false, the list need have only the leader object, and the keys that are Elsewhere must
// not be used. Neither must they while the State is Pending.
func (c Cluster) Read(list List, whole bool) (*State, error) {
	s := &State{cluster: c, list: list}
	var err error
	if s.ledger, err = readLedger(s.Object(Leader)); err != nil {
		return nil, err
	}
	s.readLock()
	s.readHome(Leader)
	if s.forked {
		s.dropPositions()
	}
	if whole && !s.Pending() {
		for _, h := range []Home{Config, Sync, Failover} {
			s.readHome(h)
		}
	}
	return s, nil
}

// Object returns an object as it was read.
func (s *State) Object(h Home) Object { return s.list.Items[s.cluster.Name(h)] }

// Revision returns the revision of the list.
func (s *State) Revision() events.Revision { return s.list.Revision }

// readHome takes in what other programs have written to an object. Such a key has the object's version.
func (s *State) readHome(h Home) {
	o := s.Object(h)
	touched := h != Leader && s.Seen[h] != o.Version
	for key, p := range places {
		if p.home != h {
			continue
		}
		annotations := p.pick(o.Annotations)
		digest := hash(annotations)
		cleared := h == Failover && touched // Patroni ends a request by removing its annotations, and the key stays
		switch e := s.Keys[key]; {
		case o.UID == "", e.Hash != digest && len(annotations) == 0 && !cleared:
			delete(s.Keys, key)
		case e.Hash != digest:
			s.Keys[key] = entry{Created: cmp.Or(e.Created, o.Version), Version: o.Version, Hash: digest}
		case h == Sync && s.Holder() != "" && !s.PatroniLeads():
			// Only a leader writes that key. A new version would end votes on which a takeover in transit relies (S31).
		case touched && p.recurs:
			e.Version = o.Version
			s.Keys[key] = e
		}
	}
	if !touched {
		return
	}
	s.Seen[h] = o.Version
	if o.UID == "" && h != Failover {
		// No member deletes an object, so the store has lost keys. Without a term, members go by what they remember (S29).
		delete(s.Keys, dcs.KeyTerm)
	}
}

// Get returns a key. pods is needed only for the key of a member.
func (s *State) Get(key string, pods List) (dcs.KV, bool) {
	if name, ok := dcs.MemberName(key); ok {
		return s.Member(pods.Items[string(name)])
	}
	e, ok := s.Keys[key]
	kv := dcs.KV{Key: key, Lease: e.Lease, Created: e.Created, Version: e.Version}
	p := places[key]
	switch {
	case !ok:
		return dcs.KV{}, false
	case e.Text != nil:
		kv.Value = []byte(*e.Text)
	case e.Binary != nil:
		kv.Value = e.Binary
	case key == dcs.KeyLeader:
		kv.Value = []byte(s.Holder())
	default:
		kv.Value = p.value(s.Object(p.home).Annotations)
	}
	return kv, true
}

// View returns all keys.
func (s *State) View(pods List) dcs.View {
	v := dcs.View{Revision: s.Revision(), Hosts: map[events.NodeName]dcs.Host{}}
	for key := range s.Keys {
		kv, _ := s.Get(key, pods)
		v.KVs = append(v.KVs, kv)
	}
	for _, pod := range pods.Items {
		if kv, ok := s.Member(pod); ok {
			v.KVs, v.Hosts[events.NodeName(pod.Name)] = append(v.KVs, kv), host(pod)
		}
	}
	slices.SortFunc(v.KVs, func(a, b dcs.KV) int { return strings.Compare(a.Key, b.Key) })
	return v
}

// Attached returns the keys of a lease, sorted. Members' keys are looked for on the given pods.
func (s *State) Attached(id events.LeaseID, pods List) (keys []string) {
	for key, e := range s.Keys {
		if e.Lease == id {
			keys = append(keys, key)
		}
	}
	for _, pod := range pods.Items {
		if kv, ok := s.Member(pod); ok && kv.Lease == id {
			keys = append(keys, kv.Key)
		}
	}
	slices.Sort(keys)
	return keys
}

// Anchored reports whether a lease carries more than a member's key. Its renewals must then go to the ledger, so that
// either the renewal or the expiry fails.
func (s *State) Anchored(id events.LeaseID) bool { return len(s.Attached(id, List{})) > 0 }

// Pulse returns a text that each renewal of a lease changes. A lease may be ended by whoever has seen the same pulse for
// its TTL.
func (s *State) Pulse(id events.LeaseID, pods List) string {
	l := s.Leases[id]
	if beat, ok := strings.CutPrefix(pods.Items[l.Pod].Annotations[beatName], string(id)+" "); ok && !s.Anchored(id) {
		return l.Beat + beat
	}
	return l.Beat
}
