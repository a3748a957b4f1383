package fsm

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// A backup tool may copy a cluster's volumes into another Kubernetes namespace while the original runs. Names, passwords and the
// system identifier are equal, so only the address tells the two apart. The copy therefore uses none that it was copied with (S63).

// nowhere is the URL of a member that is remembered without an address. No request to it is sent, so a race waits for
// that member as for any that doesn't answer (S26). An empty URL would mean that it has no REST API, and doesn't count.
const nowhere = "unknown:"

// enterNamespace takes the namespace of a new run. An empty namespace is unknown, and changes nothing.
func (s *State) enterNamespace(namespace string) {
	m := &s.Memory
	if namespace == "" {
		return
	}
	if m.Namespace != "" && m.Namespace != namespace {
		m.Members, m.Departed = withoutAddresses(m.Members), withoutAddresses(m.Departed)
		m.Deposed, m.Version = nil, 0 // the copy's leaders replace none of the original's
		m.Copied, s.Pause.Left = true, nil
	}
	m.Namespace = namespace
}

// enterPath handles a run under another scope or namespace than the data last had. If patroni.dynamic.json was deleted too, an
// operator has made a new cluster of a copy, and the data's former primary is no reason to wait (S71).
func (s *State) enterPath(old *State, found *events.ConfigCache) {
	moved := old.Path != "" && s.Path != "" && old.Path != s.Path
	if moved {
		s.Memory.Deposed, s.Memory.Version = nil, 0 // the copy's leaders replace none of the original's
	}
	fileDeleted := found != nil && found.File.Sum == ""
	if fileDeleted && (moved || found.OtherScope) {
		s.Memory.Copied, s.Pause.Left, s.Pause.Origin = true, nil, originOwn
	}
}

func withoutAddresses(members []events.Member) []events.Member {
	out := slices.Clone(members)
	for i := range out {
		out[i].APIURL, out[i].ConnURL, out[i].ProxyURL = nowhere, "", ""
	}
	return out
}
