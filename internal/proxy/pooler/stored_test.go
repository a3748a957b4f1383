package pooler

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
)

func TestTheRostersOfFormerReleasesOpenWhole(t *testing.T) {
	for _, member := range []string{recorded.JoinedMember(t), recorded.QuorumMember(t)} {
		h, path := NewHub(slog.New(slog.DiscardHandler)), filepath.Join(member, "run/poolers.json")
		h.Remember(path)
		recorded.WholeFile(t, path, h.roster)
	}
}
