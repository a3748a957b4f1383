package install

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// host is a tree whose user postgres is the test's.
type host struct {
	*testing.T
	tree
}

func newHost(t *testing.T) host {
	return host{t, tree{t.TempDir(), &account{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}}}
}

// join installs files, each given as PATH=TEXT, with a record that is read from the disk.
func (h host) join(files ...string) error {
	h.Helper()
	var all []plan.File
	for _, f := range files {
		path, text, _ := strings.Cut(f, "=")
		all = append(all, plan.File{Path: path, Text: []byte(text), Access: plan.PostgresGroup})
	}
	r, err := readRecord(h.tree)
	if err != nil {
		h.Fatal(err)
	}
	steps, err := r.compare(h.tree, all)
	if err != nil {
		return err
	}
	return r.apply(h.tree, steps)
}

func (h host) put(path, text string) {
	h.Helper()
	if err := os.MkdirAll(filepath.Dir(h.path(path)), 0o700); err != nil {
		h.Fatal(err)
	}
	if err := os.WriteFile(h.path(path), []byte(text), 0o600); err != nil {
		h.Fatal(err)
	}
}

// expect takes an empty text for a missing file.
func (h host) expect(err error, files ...string) {
	h.Helper()
	if err != nil {
		h.Fatal(err)
	}
	for _, f := range files {
		path, want, _ := strings.Cut(f, "=")
		if got, _ := os.ReadFile(h.path(path)); string(got) != want {
			h.Errorf("%s has %q, want %q", path, got, want)
		}
	}
}

func TestAnEditedFileStaysAndHoldsUpNoOther(t *testing.T) {
	h := newHost(t)
	h.expect(h.join("/a=1", "/b=1"), "/a=1", "/b=1")
	h.put("/a", "mine")
	h.expect(h.join("/a=1", "/b=2"), "/a=mine", "/a.new=", "/b=2")
	h.expect(h.join("/a=2", "/b=2"), "/a=mine", "/a.new=2")
	h.expect(os.Remove(h.path("/a.new")))
	h.expect(h.join("/a=2", "/b=2"), "/a=mine", "/a.new=")
	h.put("/a", "1") // the edit is undone
	h.expect(h.join("/a=2", "/b=2"), "/a=2")
}

func TestAForeignFileIsRefusedBeforeAnythingIsWritten(t *testing.T) {
	h := newHost(t)
	h.put("/b", "mine")
	if err := h.join("/a=1", "/b=1"); err == nil || !strings.Contains(err.Error(), "/b exists") {
		t.Error(err)
	}
	h.expect(nil, "/a=", "/b=mine", recordFile+"=")
}

func TestACertificateStaysWithAKeyThatWasReplaced(t *testing.T) {
	const cert, key = plan.TLSDir + "/server.crt", plan.TLSDir + "/server.key"
	h := newHost(t)
	h.expect(h.join(cert+"=1", key+"=1"))
	h.put(key, "mine")
	h.expect(h.join(cert+"=2", key+"=1"), cert+"=1", cert+".new=2", key+"=mine")
}

func TestALinkAndAChangedModeAreTheAdministrators(t *testing.T) {
	h := newHost(t)
	h.expect(h.join("/a=1", "/b=1"))
	h.expect(os.Chmod(h.path("/a"), 0o400))
	h.expect(os.Rename(h.path("/b"), h.path("/elsewhere")))
	h.expect(os.Symlink("elsewhere", h.path("/b")))
	h.expect(h.join("/a=2", "/b=2"), "/a=2", "/elsewhere=1", "/b=1", "/b.new=2")
	if info, err := os.Stat(h.path("/a")); err != nil || info.Mode().Perm() != 0o400 {
		t.Errorf("%v: %v", info.Mode(), err)
	}
}

// A file that can't be written stands for a kill between two files.
func TestAnInterruptedRunIsCompletedByAnyLaterOne(t *testing.T) {
	h := newHost(t)
	h.expect(h.join("/a=1", "/b=1"))
	h.put("/.b.join.tmp/obstacle", "")
	if h.join("/a=2", "/b=2") == nil {
		t.Fatal("the run was not interrupted")
	}
	h.expect(os.RemoveAll(h.path("/.b.join.tmp")), "/a=2", "/b=1")
	h.expect(h.join("/a=3", "/b=3"), "/a=3", "/b=3", "/a.new=", "/b.new=")
}

func TestAStoredRecordStillOpens(t *testing.T) {
	text, err := os.ReadFile("testdata/joined-0.5.0")
	if err != nil {
		t.Fatal(err)
	}
	h := newHost(t)
	h.put(recordFile, string(text))
	r, err := readRecord(h.tree)
	if err != nil || r.Host.For != "pg1" || r.Host.Facts.DataDir == "" || len(r.Files[plan.MemberFile]) == 0 ||
		r.Host.Cluster.Check() != nil {
		t.Errorf("%+v: %v", r, err)
	}
}

// The host is a member and a client, with a router.
func TestTheRecordOfA7e6c35OpensWhole(t *testing.T) { recordOpensWhole(t, "testdata/joined-a7e6c35") }

// Such a host also has settings from cluster.yml, and has joined in two rounds of a rotation.
func TestTheRecordOf0eb5a2fOpensWhole(t *testing.T) { recordOpensWhole(t, "testdata/joined-0eb5a2f") }

func recordOpensWhole(t *testing.T, sample string) {
	text, err := os.ReadFile(sample)
	if err != nil {
		t.Fatal(err)
	}
	h := newHost(t)
	h.put(recordFile, string(text))
	r, err := readRecord(h.tree)
	if err != nil {
		t.Fatal(err)
	}
	h.expect(errors.Join(os.Remove(h.path(recordFile)), r.save(h.tree)), recordFile+"="+string(text))
}

func TestRootFollowsNoLinkOfAnotherUser(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const other, key = 12345, plan.TLSDir + "/server.key"
	for _, c := range []struct {
		link, target  string
		hard, refused bool
	}{
		{plan.TLSDir + "/.server.key.join.tmp", "/private/file", false, false},
		{plan.TLSDir + "/.server.key.join.tmp", "/private/file", true, false},
		{plan.ConfigDir + "/.tls.join.tmp", "/private", false, false},
		{plan.TLSDir, "/private", false, true},
		{key, "/private/file", false, true},
		{key, "/private/file", true, true},
	} {
		h := newHost(t)
		h.put("/private/file", "root's")
		link, dir := os.Symlink, filepath.Dir(h.path(c.link))
		if c.hard {
			link = os.Link
		}
		h.expect(errors.Join(os.MkdirAll(dir, 0o755), os.Chown(dir, other, other), link(h.path(c.target), h.path(c.link))))
		if !c.hard {
			h.expect(os.Lchown(h.path(c.link), other, other))
		}
		if err := h.join(key + "=1"); c.refused != errors.Is(err, nolink.ErrForeign) || !c.refused && err != nil {
			t.Errorf("%+v: %v", c, err)
		}
		h.expect(nil, "/private/file=root's", "/private/server.key=")
		if info, err := os.Stat(h.path(c.target)); err != nil || info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%+v: the target is open to others (%v)", c, err)
		}
	}
}
