package embedded

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/pgregent/regent/dcs"
)

// A recovered copy (Recover) replaces a store whose other voters were declared lost. If a majority of those returns
// with their directories, Raft lets them form a working store again. There would then be two stores and two primaries.
// So the recovered directory keeps the ids of the servers that it replaced, and every node asks the others before it
// starts. A replaced voter does not start. Nor does a recovered node if the store that it replaced is alive. A node
// cannot detect this if the other node is unreachable, or appears only after its start.

const replacedFile = "replaced-ids"

var errReplaced = errors.New(
	"the store was recovered from another node's copy, and the voter of this directory counts as lost: with it the " +
		"old store could come back next to the new one. Move the directory away, start, and add the node (regent raft member add)")

var errNotLost = errors.New(
	"the store that this recovered directory replaces is alive. To keep the old store, move this directory away " +
		"(then regent raft member remove, regent raft member add). To keep this one, stop the old voters and move their directories away")

// replacedIDs reads the servers that the directory's server replaced. After an interrupted recovery the list contains
// the directory's own id, and nothing counts as replaced.
func replacedIDs(dir string, self raft.ServerID) ([]raft.ServerID, error) {
	b, err := os.ReadFile(filepath.Join(dir, replacedFile))
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("replaced servers: %w", err)
	}
	var ids []raft.ServerID
	for id := range strings.FieldsSeq(string(b)) {
		ids = append(ids, raft.ServerID(id))
	}
	if slices.Contains(ids, self) {
		return nil, nil
	}
	return ids, nil
}

// replace records the servers that are about to be replaced, in addition to those of earlier recoveries.
func replace(dir string, servers []Server) error {
	ids, err := replacedIDs(dir, "")
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, server := range servers {
		if id := raft.ServerID(server.ID); !slices.Contains(ids, id) {
			ids = append(ids, id)
		}
	}
	for _, id := range ids {
		fmt.Fprintln(&text, id)
	}
	return writeDurably(filepath.Join(dir, replacedFile), text.String())
}

// contradicted returns why this directory's server must not start, given a partner's answer.
func (f *raftDir) contradicted(h *hello) error {
	switch {
	case slices.Contains(h.Replaced, f.id):
		return fmt.Errorf("%w: %w (%s has replaced it)", dcs.ErrBroken, errReplaced, h.Addr)
	case h.Leader != "" && slices.Contains(f.replaced, h.Leader):
		return fmt.Errorf("%w: %w (%s follows %s)", dcs.ErrBroken, errNotLost, h.Addr, h.Leader)
	default:
		return nil
	}
}
