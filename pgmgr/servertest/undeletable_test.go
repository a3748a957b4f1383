package servertest

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// A directory that its owner may not write stands in for one of root.
func TestWhatCannotBeDeletedIsMovedAsideOrPreventsTheRemoval(t *testing.T) {
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	from := a.withTablespace()
	b := emptyNode(t, "b")
	to := b.mapped(from)
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	data, parent := b.Config().DataDir, filepath.Dir(b.Config().DataDir)
	block := func(dir string) {
		b.must("make an obstacle", errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(dir+"/file", nil, 0o600), os.Chmod(dir, 0o500)))
	}
	defer b.shell("chmod -Rf u+rwx " + parent + " || true") // the server may remove a file meanwhile

	versions, _ := filepath.Glob(to + "/PG_*")
	inTablespace := versions[0] + "/admin"
	block(inTablespace)
	b.keepsDataFor(a, inTablespace)
	b.must("clear the obstacle", errors.Join(os.Chmod(inTablespace, 0o700), os.RemoveAll(inTablespace)))

	b.must("make it like a volume", errors.Join(os.Chmod(parent, 0o500), os.Mkdir(data+"/lost+found", 0)))
	b.must("check", b.CheckClone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	block(data + "/admin")
	b.keepsDataFor(a, data+"/admin")
	b.wantClass("remove", b.RemoveDataDir(b.ctx()), pgmgr.ErrRefused)

	b.must("allow renaming", os.Chmod(parent, 0o700))
	b.must("replace", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{Replace: true}))
	b.startReplica(a).awaitStreaming(a)
	b.wantSpaced("10000")
	aside, _ := filepath.Glob(data + ".found-*")
	if len(aside) != 1 || !disk.Exists(aside[0]+"/admin/file") || disk.Exists(aside[0]+"/base") {
		t.Errorf("want only the obstacle in %v", aside)
	}
}
