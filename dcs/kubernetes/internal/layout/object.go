// Package layout maps a cluster's keys and leases to the annotations of Patroni's Kubernetes objects, and back. It is
// pure: it gets objects that were read, and returns the patches to send.
package layout

import (
	"crypto/sha256"
	"fmt"

	"github.com/pgregent/regent/events"
)

// Object has the fields that Regent reads of a ConfigMap, Endpoints or a pod. The zero value is an absent object.
type Object struct {
	Meta    `json:"metadata"`
	Subsets []Subset `json:"subsets"`
	Spec    struct {
		Hostname string `json:"hostname"`
		NodeName string `json:"nodeName"`
		Grace    int64  `json:"terminationGracePeriodSeconds"`
	} `json:"spec"`
	Status struct {
		PodIP string `json:"podIP"`
	} `json:"status"`
}

// Meta is an object's metadata. Versions compare only among the objects of one resource.
type Meta struct {
	Name        string            `json:"name"`
	Namespace   string            `json:"namespace,omitempty"`
	UID         string            `json:"uid"`
	Version     events.Revision   `json:"resourceVersion,string"`
	Labels      map[string]string `json:"labels"`
	Annotations map[string]string `json:"annotations"`
	// DeletionGrace is set once the object is being deleted. It overrides the grace period of a pod's Spec.
	DeletionGrace *int64 `json:"deletionGracePeriodSeconds"`
}

// List is a consistent snapshot of one resource's objects, by name. It is never changed.
type List struct {
	Revision events.Revision
	Items    map[string]Object
}

// Subset says where a Service sends its clients.
type Subset struct {
	Addresses []Address `json:"addresses"`
	Ports     []Port    `json:"ports"`
}

// Address is a pod's address in a Subset.
type Address struct {
	IP        string            `json:"ip"`
	Hostname  string            `json:"hostname,omitempty"`
	NodeName  string            `json:"nodeName,omitempty"`
	TargetRef map[string]string `json:"targetRef,omitempty"`
}

// Port is a port in a Subset.
type Port struct {
	Name     string `json:"name,omitempty"`
	Port     int    `json:"port"`
	Protocol string `json:"protocol,omitempty"`
}

// Edits are changes to labels or annotations. A nil value removes its name.
type Edits map[string]*string

// set writes a value, or removes the name if the value is empty. An empty name is ignored.
func (e Edits) set(name, value string) {
	switch {
	case name == "":
	case value == "":
		e[name] = nil
	default:
		e[name] = &value
	}
}

// Changes reports whether the edits would change these labels or annotations.
func (e Edits) Changes(have map[string]string) bool {
	for name, want := range e {
		if value, ok := have[name]; ok != (want != nil) || ok && value != *want {
			return true
		}
	}
	return false
}

// Patch is a write of one object. It applies only to the object with this UID, and creates the object if UID is empty.
// If Version is set, the object must still have it.
type Patch struct {
	Name, UID           string
	Version             events.Revision
	Labels, Annotations Edits
	// Subsets replace those of Endpoints, unless nil.
	Subsets []Subset
	// DryRun has the API server check the write without storing it.
	DryRun bool
}

// Swap begins a patch that applies only to the object as it was read, or only while it is absent.
func Swap(name string, o Object) Patch {
	return Patch{Name: name, UID: o.UID, Version: o.Version, Labels: Edits{}, Annotations: Edits{}}
}

// hash returns a short digest of texts, or of maps of them. It is stored, so it must never change.
func hash(parts ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", parts))
	return fmt.Sprintf("%x", sum[:8])
}
