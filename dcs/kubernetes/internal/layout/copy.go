package layout

import "github.com/pgregent/regent/dcs"

// dropPositions removes the WAL positions from a copy in another namespace. Its volumes may have been copied before its
// objects, and then no member would ever reach them (S36). The sync key keeps its names. In the same namespace the
// positions stay, because they may stand for commits that this cluster has acknowledged.
func (s *State) dropPositions() {
	delete(s.Keys, dcs.KeyStatus)
	if e, ok := s.Keys[dcs.KeySync]; ok {
		e.Text = nil
		s.Keys[dcs.KeySync] = e
	}
}

// Misroutes reports whether the leader's Endpoints have an address that came with a copy of the object. It leads the
// copy's clients to the original's primary. Every swap removes such an address, and a leader's renewal sets its own.
func (s *State) Misroutes() bool {
	o := s.Object(Leader)
	for _, subset := range o.Subsets {
		for _, a := range subset.Addresses {
			// A Patroni's object has no ledger that shows the copy.
			if theirs := a.TargetRef["namespace"]; s.copied || theirs != "" && o.Namespace != "" && theirs != o.Namespace {
				return true
			}
		}
	}
	return false
}
