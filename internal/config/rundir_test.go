package config

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestARunDirectoryThatCannotBeMadeIsAnError(t *testing.T) {
	parent := filepath.Join(t.TempDir(), "mnt")
	data, file := filepath.Join(parent, "data"), filepath.Join(parent, "patroni.yml")
	err := errors.Join(os.MkdirAll(data, 0o700), os.WriteFile(file, []byte("postgresql: {data_dir: "+data+"}\n"), 0o600))
	if os.Geteuid() == 0 {
		err = errors.Join(err, os.Chown(data, 65534, -1), os.Chown(parent, 65534, -1))
	}
	c, loadErr := Load(file, nil)
	if err = errors.Join(err, loadErr); err != nil {
		t.Fatal(err)
	}
	if found := CheckOwnDirectories(c); len(found) > 0 {
		t.Errorf("in a directory of its own: %v", found)
	}
	if err := os.Chmod(parent, 0o555); err != nil {
		t.Fatal(err)
	}
	defer func() { _ = os.Chmod(parent, 0o700) }() // so that it can be removed
	if found := CheckOwnDirectories(c); len(found) != 1 || found[0].Severity != Error || !strings.Contains(found[0].Message, "may not write") {
		t.Errorf("beside a mount point: %v", found)
	}
	if c, err = Load(file, nil); err != nil {
		t.Fatal(err)
	}
	if said := RunDirNotice(c); within(c.Regent.JournalDir, parent) || len(CheckOwnDirectories(c)) > 0 || len(said) != 1 {
		t.Errorf("loaded beside a mount point, the journal is in %s: %v", c.Regent.JournalDir, said)
	}
}

func TestTheDefaultRunDirectoryIsFoundAgain(t *testing.T) {
	root, uid := t.TempDir(), cmp.Or(os.Geteuid(), 65534)
	mkdir := func(name string, mode os.FileMode) string {
		dir := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(dir, 0o700), os.Chown(dir, uid, -1), os.Chmod(dir, mode)); err != nil {
			t.Fatal(err)
		}
		return dir
	}
	data := mkdir("mnt/data", 0o700)
	places := []string{data + "/r", root + "/none/r", mkdir("a", 0o500) + "/r", mkdir("b", 0o700) + "/r"}
	for _, step := range []struct {
		dir  string
		mode os.FileMode
		want string
	}{
		{"mnt", 0o700, ""},
		{"mnt", 0o500, places[3]},
		{"b/r", 0o700, places[3]},
		{"a", 0o700, places[3]},
		{"mnt", 0o700, places[3]},
		{"mnt/data.regent", 0o700, places[3]},
		{"mnt/data.regent/journal", 0o700, ""},
	} {
		mkdir(step.dir, step.mode)
		if got := chooseRunDir(data, uint32(uid), places); got != step.want {
			t.Errorf("with %s at mode %o: %q, want %q", step.dir, step.mode, got, step.want)
		}
	}
}
