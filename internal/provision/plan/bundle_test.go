package plan

import (
	"bytes"
	"os"
	"strings"
	"testing"
)

func sampleBundle(t *testing.T) (Bundle, []byte) {
	t.Helper()
	text, err := os.ReadFile("../testdata/0.5.0/pg1.tar")
	if err != nil {
		t.Fatal(err)
	}
	b, err := ReadBundle(text)
	if err != nil || b.For != "pg1" || !b.IsMember() || len(b.Files) != 3 {
		t.Fatalf("%+v: %v", b, err)
	}
	return b, text
}

// Damage to the padding of a tar file is harmless. All other damage must be noticed.
func TestADamagedArchiveIsNeverReadAsAnother(t *testing.T) {
	b, text := sampleBundle(t)
	want := b.Tar()
	for i := 0; i < len(text); i += 3 {
		flipped := bytes.Clone(text)
		flipped[i] ^= 1
		for _, damaged := range [][]byte{flipped, text[:i]} {
			if got, err := ReadBundle(damaged); err == nil && !bytes.Equal(got.Tar(), want) {
				t.Fatalf("damage at byte %d is not noticed", i)
			}
		}
	}
}

func TestAnArchiveWithRightChecksumsIsStillChecked(t *testing.T) {
	for cause, change := range map[string]func(*Bundle){
		"unknown file":      func(b *Bundle) { b.Files["../../etc/passwd"] = []byte("x") },
		"key is missing":    func(b *Bundle) { delete(b.Files, KeyFile) },
		"has no host":       func(b *Bundle) { b.For = "pg9" },
		"is invalid":        func(b *Bundle) { b.Cluster.Name = "../x" },
		"control character": func(b *Bundle) { b.Secrets.S3Key = "x\ncmd=y" },
		"later release":     func(b *Bundle) { b.Files[manifest] = []byte("format: 3\n") },
	} {
		b, _ := sampleBundle(t)
		change(&b)
		if _, err := ReadBundle(b.Tar()); err == nil || !strings.Contains(err.Error(), cause) {
			t.Errorf("want %q: %v", cause, err)
		}
	}
}

func TestTheArchivesOfFormerReleasesOpenWhole(t *testing.T) {
	for _, name := range []string{
		"a7e6c35/pg1.tar", "a7e6c35/clients.tar",
		"0eb5a2f/shop/pg1.tar", "0eb5a2f/shop/clients.tar", "0eb5a2f/shop/monitoring.tar", "0eb5a2f/shop-dr/pg4.tar",
	} {
		text, err := os.ReadFile("../testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		if b, err := ReadBundle(text); err != nil || !bytes.Equal(b.Tar(), text) {
			t.Errorf("%s is not written again as it was: %v", name, err)
		}
	}
}
