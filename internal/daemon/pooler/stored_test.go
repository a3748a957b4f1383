package pooler

import (
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/lab/recorded"
)

func TestTheRosterOfA7e6c35OpensWhole(t *testing.T) {
	h, path := NewHub(slog.New(slog.DiscardHandler)), filepath.Join(recorded.JoinedMember(t), "run/poolers.json")
	h.Remember(path)
	recorded.WholeFile(t, path, h.roster)
}
