package layout

import (
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// A note has the writes of a committed transaction that are due on other objects. Any client can carry it out.
type note struct {
	Nonce   string          `json:"nonce"`
	Version events.Revision `json:"version,omitempty"`
	Writes  map[string]due  `json:"writes"`
}

// due is a key's new annotations, with the hash of those that they replace.
type due struct {
	Before string            `json:"before"`
	After  map[string]string `json:"after,omitempty"`
}

// before includes the last note's nonce, so that a closed note can't run again when old annotations are written back.
func (p place) before(o Object) string { return hash(p.pick(o.Annotations), o.Annotations[commitName]) }

// keepName keeps a starting controller manager from deleting Endpoints that have no Service. It also keeps their addresses
// from reaching kube-proxy, so the leader object must not have it.
const keepName = "control-plane.alpha.kubernetes.io/leader"

// Pending reports whether a note is open.
func (s *State) Pending() bool { return s.Note != nil }

func (n *note) homes() (homes []Home) {
	for key := range n.Writes {
		homes = append(homes, places[key].home)
	}
	slices.Sort(homes)
	return slices.Compact(homes)
}

// Due returns the swaps that the note still needs. It leaves out an object on which another program has changed one of
// the note's keys, because that program was told that its write succeeded.
func (s *State) Due() (patches []Patch) {
	for _, h := range s.Note.homes() {
		o := s.Object(h)
		patch, needed := Swap(s.cluster.Name(h), o), o.Annotations[commitName] != s.Note.Nonce
		for key, w := range s.Note.Writes {
			if p := places[key]; p.home == h {
				needed = needed && p.before(o) == w.Before
				p.replace(patch.Annotations, w.After)
			}
		}
		patch.Annotations.set(commitName, s.Note.Nonce)
		if s.cluster.Endpoints {
			patch.Annotations.set(keepName, "{}")
		}
		if needed {
			patches = append(patches, patch)
		}
	}
	return patches
}

// CloseNote ends a note of which nothing is Due.
func (c *Change) CloseNote() {
	for _, h := range c.Note.homes() {
		if o := c.Object(h); o.Annotations[commitName] == c.Note.Nonce {
			c.Seen[h] = o.Version
		} else {
			c.Overtaken = c.Note.Version
		}
	}
	if _, claims := c.Note.Writes[dcs.KeyInitialize]; claims && c.Overtaken == c.Note.Version {
		delete(c.Keys, dcs.KeyBootstrap) // Patroni's claim has the same empty value, and must not pass for this one (S17)
	}
	c.Note = nil
}
