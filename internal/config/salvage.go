package config

import (
	"encoding/json"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// Salvage returns a dynamic configuration without the top-level keys that have an Error. It is for a member that
// remembers no valid configuration; that member is not promoted meanwhile. Synchronous mode is on in the result if the
// mode is unreadable, or if the cluster is known to be synchronous.
func Salvage(raw json.RawMessage, synchronous bool) json.RawMessage {
	t := normalizeDynamic(readShared(raw))
	for _, p := range checkDynamic(t, "") {
		if key, _, _ := strings.Cut(p.Path, "."); p.Severity == Error {
			t.Remove(key)
			synchronous = synchronous || key == "synchronous_mode"
		}
	}
	if synchronous && decodeDynamic(t).SynchronousMode == "off" {
		t.Set("synchronous_mode", yamltree.Pos{}, yamltree.NewBool(true, yamltree.Pos{}))
	}
	return t.JSON()
}
