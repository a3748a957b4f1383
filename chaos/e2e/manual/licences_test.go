package manual

import (
	"debug/buildinfo"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// The file is called copyright, because Debian's slim image keeps nothing else of /usr/share/doc.
func TestThePackageHasTheLicenceOfAllThatIsLinked(t *testing.T) {
	long(t)
	dir := t.TempDir()
	text := here(t, `dpkg-deb -x "$DEB" "$DIR"; cat "$DIR/usr/share/doc/regent/copyright"`, "DEB="+packages(t, "deb"), "DIR="+dir)
	if !strings.HasPrefix(text, here(t, "cat LICENSE")) {
		t.Error("it does not begin with Regent's own licence")
	}
	for _, program := range []string{"regent", "regent-keeper"} {
		info, err := buildinfo.ReadFile(filepath.Join(dir, "usr/bin", program))
		if err != nil || len(info.Deps) == 0 {
			t.Fatalf("the modules of %s: %v, %v", program, info, err)
		}
		linked := []string{"Go " + info.GoVersion}
		for _, module := range info.Deps {
			linked = append(linked, module.Path+" "+module.Version)
		}
		for _, name := range linked {
			_, section, _ := strings.Cut(text, "\n"+name+"\nSource: https://")
			if section, _, _ = strings.Cut(section, "\nSource: https://"); !strings.Contains(section, "\n--- LICENSE") {
				t.Errorf("%s has %s, but the package lacks its licence", program, name)
			}
		}
	}
}

func TestAModuleWithoutALicenceFailsTheBuild(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"LICENSE":                 "ours",
		"go.mod":                  "module ours\ngo 1.27\nrequire example.org/Theirs v1.2.3\nreplace example.org/Theirs => ./theirs\n",
		"main.go":                 "package main\nimport _ \"example.org/Theirs/forked/tree\"\n",
		"theirs/go.mod":           "module example.org/Theirs\n",
		"theirs/NOTICE":           "their notice",
		"theirs/license.go":       "package theirs",
		"theirs/forked/LICENSE":   "the fork's terms",
		"theirs/forked/tree/a.go": "package tree",
		"theirs/unused/LICENSE":   "not linked",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	const enter = `script=$PWD/scripts/licences.sh; cd "$DIR"; `
	said := here(t, enter+`if "$script" . >/dev/null; then exit 1; fi`, "DIR="+dir)
	if !strings.Contains(said, "example.org/Theirs v1.2.3 has no licence file") {
		t.Errorf("without a licence: %s", said)
	}
	said = here(t, enter+`echo their terms >theirs/COPYING; "$script" .`, "DIR="+dir)
	for text, want := range map[string]bool{
		"their terms": true, "their notice": true, "the fork's terms": true, "/example.org/!theirs/@v/v1.2.3.zip": true,
		"not linked": false, "package theirs": false,
	} {
		if strings.Contains(said, text) != want {
			t.Errorf("want %q %t in\n%s", text, want, said)
		}
	}
}
