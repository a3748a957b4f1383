package backups

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/recorded"
)

func TestTheFilesOfA7e6c35OpenWhole(t *testing.T) { filesOpenWhole(t, recorded.JoinedMember(t)) }

func TestTheFilesOf0eb5a2fOpenWhole(t *testing.T) { filesOpenWhole(t, recorded.QuorumMember(t)) }

func filesOpenWhole(t *testing.T, member string) {
	dir := filepath.Join(member, "run")
	for _, name := range []string{madeFile, seenFile} {
		c, err := read(dir, name)
		must(t, err)
		recorded.WholeFile(t, filepath.Join(dir, name), c)
	}
}
