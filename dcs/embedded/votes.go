package embedded

import (
	"slices"

	"github.com/hashicorp/raft"
)

// A voter decides on a candidate by its log alone, as in Ongaro's dissertation (section 4.1). The candidate counts
// votes by its own newest configuration, and the voter's configuration does not matter.
//
// hashicorp/raft is stricter: it refuses a candidate that is not a voter in the receiver's configuration. That can
// deadlock if a leader makes a server a voter and dies before all others have learned of it. The new voter has the
// longest log, but the node that missed the change refuses it as unknown. The new voter in turn refuses that node for
// its shorter log. Two of three voters are alive, and there is no leader.
//
// The library's check protects against disruption by removed servers. Two other things prevent that here: a node that
// hears from a leader refuses every candidate, and every election starts with a pre-vote.

// introduce lets a candidate that this node does not know as a voter pass that check, by giving the request the id of a
// known voter. raft uses the id for nothing else there, because it records votes by address. So a candidate that has moved to
// another server's address goes by its id, or it would inherit the vote that the other one got in the same term.
func introduce(header *raft.RPCHeader, known raft.Configuration) {
	isFormerOwner := func(s raft.Server) bool {
		return string(s.Address) == string(header.Addr) && string(s.ID) != string(header.ID)
	}
	if slices.ContainsFunc(known.Servers, isFormerOwner) {
		header.Addr = header.ID
	}
	isVoter := func(s raft.Server) bool { return s.Suffrage == raft.Voter }
	if slices.ContainsFunc(known.Servers, func(s raft.Server) bool { return isVoter(s) && string(s.ID) == string(header.ID) }) {
		return
	}
	if i := slices.IndexFunc(known.Servers, isVoter); i >= 0 {
		header.ID = []byte(known.Servers[i].ID)
	}
}

// candidateOf returns the sender of a request for a vote, or nil for any other request.
func candidateOf(command any) *raft.RPCHeader {
	switch req := command.(type) {
	case *raft.RequestVoteRequest:
		return &req.RPCHeader
	case *raft.RequestPreVoteRequest:
		return &req.RPCHeader
	}
	return nil
}
