package servertest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr"
)

func TestTheDynamicConfigurationIsWrittenOnlyIntoWholeData(t *testing.T) {
	t.Parallel()
	const text = `{"ttl": 30}`
	empty := emptyNode(t, "b")
	err := empty.WriteCache("", []byte(text))
	empty.wantClass("write into an empty directory", err, pgmgr.ErrRefused)
	if found, err := empty.ReadCache(); found != nil || err != nil {
		t.Errorf("an empty directory has %+v, %v", found, err)
	}

	n := newNode(t, "a").startPrimary()
	data, path := n.observe().Data, n.Config().DataPath(pgmgr.CacheName)
	err = n.WriteCache("other", []byte(text))
	n.wantClass("write into other data", err, pgmgr.ErrRefused)
	n.must("mark", n.Mark(pgmgr.VerbRewind))
	err = n.WriteCache(data.ID, []byte(text))
	n.wantClass("write during a rewind", err, pgmgr.ErrRefused)
	if found, err := n.ReadCache(); found != nil || err != nil {
		t.Errorf("half-rewound data has %+v, %v", found, err)
	}
	n.must("unmark", n.Unmark())
	if found, err := n.ReadCache(); err != nil || found.File.Sum != "" {
		t.Fatalf("before the first write: %+v, %v", found, err)
	}

	for dirMode, mode := range map[os.FileMode]os.FileMode{0o700: 0o600, 0o750: 0o640} {
		n.must("chmod", os.Chmod(n.Config().DataDir, dirMode))
		n.must("write", n.WriteCache(data.ID, []byte(text)))
		sum := n.observe().Data.CacheSum
		info, err := os.Stat(path)
		n.must("stat", err)
		found, err := n.ReadCache()
		n.must("read", err)
		if f := found.File; info.Mode() != mode || f.Sum != sum || f.Data != data.ID ||
			f.System != data.SystemID || string(found.Config) != `{"ttl":30}` {
			t.Errorf("in a directory of mode %o: mode %o, read as %+v", dirMode, info.Mode(), found)
		}
	}

	n.must("damage", os.WriteFile(path, []byte("{typo"), 0o600))
	if _, err := n.ReadCache(); err == nil || !strings.Contains(err.Error(), path) {
		t.Errorf("a damaged file gives the error %v", err)
	}
	n.must("make it unreadable", os.Chmod(path, 0))
	err = n.WriteCache(data.ID, []byte(text))
	n.wantClass("write over a file that can't be read", err, pgmgr.ErrUnavailable)
	n.must("make it readable", os.Chmod(path, 0o600))
	err = n.WriteCache(data.ID, []byte(text))
	n.must("write over a damaged file", err)
	if kept, err := os.ReadFile(filepath.Join(n.Config().RunDir, pgmgr.CacheName+".damaged")); string(kept) != "{typo" {
		t.Errorf("of the damaged file %q is kept: %v", kept, err)
	}
}

// A member that took such data for a restored backup would forget its cluster if the DCS is empty too.
func TestDataWhoseWALVolumeIsMissingIsNotTakenForOtherData(t *testing.T) {
	t.Parallel()
	n := emptyNode(t, "a")
	writeAll(t, n.Config().DataDir, map[string]string{"global/pg_control": "12345678", pgmgr.CacheName: `{"ttl": 30}`})
	n.must("link", os.Symlink(t.TempDir(), n.Config().DataPath("pg_wal")))
	_, err := n.ReadCache()
	n.wantClass("read without the volume", err, pgmgr.ErrUnavailable)
	writeAll(t, n.Config().DataDir, map[string]string{"pg_wal/archive_status/regent.id": "same a\n"})
	if found, err := n.ReadCache(); err != nil || found.File.Data != "same" {
		t.Errorf("with the volume: %+v, %v", found, err)
	}
}
