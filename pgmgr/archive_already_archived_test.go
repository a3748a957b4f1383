package pgmgr

import (
	"bytes"
	"compress/gzip"
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyTheBeginningOfTheSameFileIsCompleted(t *testing.T) {
	segment := bytes.Repeat([]byte("0123456789"), 1000)
	for name, c := range map[string]struct{ before, after []byte }{
		"empty": {[]byte{}, segment}, "cut off": {segment[:4321], segment}, "another": {[]byte("9876"), []byte("9876")},
	} {
		ours, theirs := filepath.Join(t.TempDir(), "ours"), filepath.Join(t.TempDir(), "theirs")
		for path, content := range map[string][]byte{ours: segment, theirs: c.before} {
			if err := os.WriteFile(path, content, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		completeCopy(ours, theirs)
		if got, _ := os.ReadFile(theirs); !bytes.Equal(got, c.after) || sameWALFile(ours, theirs) != bytes.Equal(got, segment) {
			t.Errorf("%s: it has %d bytes, and counts as the same: %t", name, len(got), sameWALFile(ours, theirs))
		}
	}
}

func TestTheArchivesPathIsTakenFromARefusalOnly(t *testing.T) {
	for command, want := range map[string]string{
		"test ! -f /a/%f && cp %p /a/%f":                    "/a/%f",
		`sleep 1; [ ! -e "/a/%f.gz" ] && gzip < %p > /a/%f`: "/a/%f.gz",
		"ssh far test ! -f /a/%f && scp %p far:/a/%f":       "",
		"cp %p /staging/%f && upload /staging/%f":           "",
	} {
		if got := append(noOverwriteTest.FindStringSubmatch(command), "", "")[1]; got != want {
			t.Errorf("%s: %q, want %q", command, got, want)
		}
	}
}

// A successor that died in its promotion comes back with the real file of a number that the next one has reserved.
func TestAReservedHistoryBlocksNoOtherOfItsName(t *testing.T) {
	const begun, other, reserved = "1\t0/3000100\treason\n", "1\t0/3000200\treason\n", reservedMark + "1\t0/1\treserved\n"
	for texts, want := range map[[2]string]bool{{begun, reserved}: true, {reserved, begun}: true, {begun, other}: false} {
		paths := [2]string{t.TempDir() + "/00000002.history", t.TempDir() + "/00000002.history"}
		for i, path := range paths {
			if err := os.WriteFile(path, []byte(texts[i]), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := sameWALFile(paths[0], paths[1]); got != want {
			t.Errorf("%q counts as archived by %q: %t", texts[0], texts[1], got)
		}
	}
}

func TestOnlyAWholeAndEqualCopyCounts(t *testing.T) {
	segment, history := contentOf(archivedName("1.3")), contentOf(archivedName("h2"))
	packed := func(text string) string {
		var b bytes.Buffer
		w := gzip.NewWriter(&b)
		if _, err := w.Write([]byte(text)); err != nil || w.Close() != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	const missing = "no file"
	for name, c := range map[string]struct {
		file, ours, suffix, theirs string
		same                       bool
	}{
		"a compressed segment":       {"1.3", segment, ".gz", packed(segment), true},
		"without its checksum":       {"1.3", segment, ".gz", packed(segment)[:len(packed(segment))-4], false},
		"one that is not compressed": {"1.3", segment, ".gz", segment, false},
		"a compressed history":       {"h2", history, ".gz", packed(history), true},
		"two empty histories":        {"h2", "", "", "", false},
		"an empty partial segment":   {"1.3p", segment, "", "", false},
		"two missing files":          {"1.3", missing, "", missing, false},
	} {
		ours, theirs := filepath.Join(t.TempDir(), archivedName(c.file)), filepath.Join(t.TempDir(), archivedName(c.file)+c.suffix)
		for path, content := range map[string]string{ours: c.ours, theirs: c.theirs} {
			if content != missing && os.WriteFile(path, []byte(content), 0o600) != nil {
				t.Fatal("cannot write", path)
			}
		}
		if sameWALFile(ours, theirs) != c.same {
			t.Errorf("%s counts as archived: %t", name, !c.same)
		}
	}
}

func TestAFileThatCannotBeReadEqualsNoCopy(t *testing.T) {
	if sameWALFile(t.TempDir(), os.DevNull) {
		t.Error("it equals an empty one")
	}
}

func TestWhichCommandsEndAtThePathThatTheyTest(t *testing.T) {
	for command, want := range map[string]bool{
		"test ! -f /a/%f && gzip </dev/stdin >/a/%f": true,
		"test ! -f /a/%f && cp %p /b/%f":             false,
		"test ! -f /a/%f && mv /b/x /a/":             false,
		"test ! -f /a/%f && sync":                    false,
	} {
		if endsAtTestedPath(command) != want {
			t.Errorf("%s: %t", command, !want)
		}
	}
}
