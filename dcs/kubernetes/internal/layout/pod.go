package layout

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// statusName is the annotation with a member's key.
const statusName = "status"

// A mark attaches a pod's status to a lease. It counts only for the status with its Hash, because a Patroni that takes
// over the pod leaves it in place.
type mark struct {
	Lease events.LeaseID `json:"lease"`
	Hash  string         `json:"hash"`
	// Since is a version of the leader object that had the lease. An older one says nothing about the lease's end.
	Since events.Revision `json:"since"`
	// UID shows that the pod is no restored copy.
	UID string `json:"uid"`
}

// hashStatus includes the resource, because a member with the other one has its lease in another ledger.
func (s *State) hashStatus(status string) string { return hash(s.cluster.Resource(), status) }

// Member returns the key on a pod. It has the pod's version, which doesn't compare with those of other keys.
func (s *State) Member(pod Object) (dcs.KV, bool) {
	status, ok := pod.Annotations[statusName]
	kv := dcs.KV{Key: dcs.KeyMembers + pod.Name, Value: []byte(status), Created: pod.Version, Version: pod.Version}
	var m mark
	if json.Unmarshal([]byte(pod.Annotations[memberName]), &m) != nil || m.Hash != s.hashStatus(status) || m.Lease == "" {
		return kv, ok
	}
	kv.Lease = m.Lease
	_, alive := s.Leases[m.Lease]
	return kv, m.UID == pod.UID && (alive || s.Revision() < m.Since)
}

func host(pod Object) dcs.Host {
	h, seconds := dcs.Host{Machine: pod.Spec.NodeName}, pod.Spec.Grace
	if pod.DeletionGrace != nil {
		h.Ending, seconds = "its pod is terminating", *pod.DeletionGrace
	}
	const least, most = 2, 1 << 30 // the kubelet's minimum, and no overflow
	h.Grace = time.Duration(min(max(seconds, least), most)) * time.Second
	return h
}

// Beat returns the patch that renews a lease that isn't Anchored.
func Beat(owner Owner, id events.LeaseID, nonce string) Patch {
	return Patch{Name: owner.Pod, UID: owner.UID, Annotations: Edits{beatName: new(string(id) + " " + nonce)}}
}

// Roles says how pods are labelled.
type Roles struct {
	// Label gets one of the three values. Temporary, if set, is a second label that gets "primary" or "replica".
	Label, Temporary                string
	Leader, StandbyLeader, Follower string
	// Bootstrap are further labels of a member that is creating its data.
	Bootstrap map[string]string
}

// Publish returns the swap that writes or deletes a member's key, with the labels that go with it.
func (s *State) Publish(pod Object, w dcs.Write, r Roles) Patch {
	p := Swap(pod.Name, pod)
	if w.Delete {
		p.Annotations = Edits{statusName: nil, memberName: nil}
		if !r.leads(pod) { // that label stays until another member leads, like the address in Expire
			p.Labels = s.labels(pod.Name, "", r)
		}
		return p
	}
	status := strings.ToValidUTF8(string(w.Value), "?")
	m, _ := json.Marshal(mark{Lease: w.Lease, Hash: s.hashStatus(status), Since: s.Object(Leader).Version, UID: pod.UID})
	p.Annotations, p.Labels = Edits{statusName: &status, memberName: new(string(m))}, s.labels(pod.Name, status, r)
	return p
}

// Tidy returns the swap that a pod needs, if any. own is set for this member's pod. The pod must have been read before
// the State.
func (s *State) Tidy(pod Object, own bool, r Roles) (Patch, bool) {
	p := Swap(pod.Name, pod)
	switch kv, alive := s.Member(pod); {
	case kv.Lease != "" && !alive:
		return s.Publish(pod, dcs.Write{Delete: true}, r), true
	case kv.Lease != "" && own:
		p.Labels = s.labels(pod.Name, string(kv.Value), r)
	case r.leads(pod) && s.Holder() != "" && s.Holder() != pod.Name:
		r.assign(p.Labels, "", "")
	}
	return p, p.Labels.Changes(pod.Labels)
}

func (r Roles) leads(pod Object) bool {
	value := pod.Labels[r.Label]
	return value != r.Follower && (value == r.Leader || value == r.StandbyLeader)
}

func (r Roles) assign(e Edits, value, temporary string) {
	e.set(r.Temporary, temporary)
	e.set(r.Label, value)
}

// labels returns the labels for a member's key. A new leader gets its label only once it is promoted, so that a Service
// sends no writer to a standby.
func (s *State) labels(pod, status string, r Roles) Edits {
	var m struct{ State, Role string }
	_ = json.Unmarshal([]byte(status), &m) // what is unreadable has no role
	e := Edits{}
	for name, value := range r.Bootstrap {
		e[name] = nil
		if m.State == "initializing new cluster" || m.State == "creating replica" {
			e[name] = &value
		}
	}
	switch value, leads := map[string]string{"primary": r.Leader, events.RoleStandbyLeader: r.StandbyLeader}[m.Role]; {
	case leads && s.Holder() == pod:
		r.assign(e, value, "primary")
	case leads && s.Holder() == "": // it keeps its label while it takes back the lock, as in failsafe mode
	case m.Role == "replica" && m.State == "running":
		r.assign(e, r.Follower, "replica")
	default:
		r.assign(e, "", "")
	}
	return e
}
