package backups

import (
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/lab/recorded"
)

func TestTheFilesOfA7e6c35OpenWhole(t *testing.T) {
	dir := filepath.Join(recorded.JoinedMember(t), "run")
	for _, name := range []string{madeFile, seenFile} {
		c, err := read(dir, name)
		must(t, err)
		recorded.WholeFile(t, filepath.Join(dir, name), c)
	}
}
