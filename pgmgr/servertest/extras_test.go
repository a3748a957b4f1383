package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

func TestConfigurationFilesAreChangedInPlaceInADirectoryThatIsNotWritable(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	if testing.Short() {
		t.Skip("root, who may run the short tests, can write every directory")
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "postgresql.conf")
	if err := errors.Join(os.WriteFile(path, []byte("a = 1\n"), 0o644), os.Chmod(dir, 0o500)); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.Chmod(dir, 0o700) }) // else its removal fails
	for i, text := range []string{"a = 1\n", "a = 1\nb = 2\n", "c = 3\n"} {
		changed, err := pgmgr.UpdateFile(pgmgr.Config{}, path, []byte(text))
		if got, _ := os.ReadFile(path); err != nil || changed != (i > 0) || string(got) != text {
			t.Errorf("the file has %q, want %q; changed: %t, %v", got, text, changed, err)
		}
	}
	if _, err := pgmgr.UpdateFile(pgmgr.Config{}, path+".new", nil); !errors.Is(err, os.ErrPermission) {
		t.Errorf("a new file: %v", err)
	}
}

func TestABootstrapSucceedsAlthoughItsNoteCannotBeWritten(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n := newNode(t, "a").startPrimary()
	n.with(func(c *pgmgr.Config) { c.PostBootstrap = shellScript(t, "chmod 500 "+c.RunDir) })
	err := n.PostBootstrap(n.ctx())
	n.must("run the script", errors.Join(err, os.Chmod(n.Config().RunDir, 0o700)))
	if noted, st := disk.Exists(pgmgr.PostBootstrapNote(n.Config())), n.observe(); noted || !st.Ready {
		t.Errorf("noted: %t; the server is %+v", noted, st)
	}
}
