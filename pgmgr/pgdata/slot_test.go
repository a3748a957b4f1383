package pgdata

import (
	"encoding/binary"
	"slices"
	"testing"
)

// FuzzSlotState checks that a slot's file stays valid, and keeps its position, when its flag is changed.
func FuzzSlotState(f *testing.F) {
	whole := make([]byte, 200)
	binary.NativeEndian.PutUint32(whole[slotVersionAt:], slotVersion)
	binary.NativeEndian.PutUint64(whole[slotRestartAt:], 1<<24)
	f.Add(whole)
	f.Add(whole[:slotFailoverAt])
	f.Add(whole[:slotRestartAt])
	f.Fuzz(func(t *testing.T, content []byte) {
		state := SlotFile(slices.Clone(content))
		if len(state) >= slotVersionAt {
			binary.NativeEndian.PutUint32(state[slotChecksumAt:], state.sum())
		}
		if state.Check() != nil {
			return
		}
		at := state.Restart()
		if err := state.SetSynced(true); (err == nil) != state.hasSyncFlags() || state.Check() != nil || state.Restart() != at {
			t.Errorf("%x became %x: %v", content, state, err)
		}
	})
}
