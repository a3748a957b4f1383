package config

import (
	"encoding/binary"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"unicode/utf16"

	"pgregory.net/rapid"

	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// The way in which an editor saves a file either has no effect, or is named in the error.
func TestHowAFileWasSavedDoesNotMatter(t *testing.T) {
	const text = "# für Köln 🐘\nscope: demo\nname: pg01\nbootstrap:\n  pg_hba:\n  - local all all peer\ntags:\n  town: Köln\n"
	want := string(must(t, []byte(text)).Shown())
	wide := func(order binary.AppendByteOrder, start ...uint16) []byte {
		var out []byte
		for _, u := range append(start, utf16.Encode([]rune(text))...) {
			out = order.AppendUint16(out, u)
		}
		return out
	}
	for how, saved := range map[string][]byte{
		"UTF-8 with a mark":           []byte("\ufeff" + text),
		"UTF-16, little-endian":       wide(binary.LittleEndian, 0xfeff),
		"UTF-16, big-endian":          wide(binary.BigEndian, 0xfeff),
		"Windows' line ends":          []byte(strings.ReplaceAll(text, "\n", "\r\n")),
		"old Macs' line ends":         []byte(strings.ReplaceAll(text, "\n", "\r")),
		"no line end":                 []byte(strings.TrimSpace(text)),
		"a document's marks":          []byte("---\n" + text + "...\n"),
		"blanks at the ends of lines": []byte(strings.ReplaceAll(text, "\n", "  \n")),
	} {
		if got := string(must(t, saved).Shown()); got != want {
			t.Errorf("%s: %s\nwant %s", how, got, want)
		}
	}
	for place, saved := range map[string][]byte{
		"f.yml:2:": []byte("scope: demo\nname: K\xf6ln\n"), // Latin-1
		"f.yml:1:": wide(binary.LittleEndian),              // UTF-16 without a mark
	} {
		_, err := Parse("f.yml", saved)
		if err == nil || !strings.HasPrefix(err.Error(), place) || !strings.HasSuffix(err.Error(), "save the file as UTF-8 text") {
			t.Errorf("%q: %v", saved, err)
		}
	}
}

func TestARefusedFileGetsOnlyTheReason(t *testing.T) {
	if _, problems := parseYAML("f.yml", []byte("a: 1\na: 2\nb: !c d")); len(problems) != 1 || problems[0].Severity != Error {
		t.Error(problems)
	}
}

func TestAPasswordThatNeedsQuotesIsRefusedAndNotShown(t *testing.T) {
	for _, password := range []string{"!hush", "!!hush", "!hush]", "*hush", "&hush!7", "&hush [*hush]", "@hush", "%hush", "'hush", "hush: x"} {
		_, err := Parse("f.yml", []byte("raft:\n  password: "+password))
		if err == nil || !strings.HasPrefix(err.Error(), "f.yml:2:") || strings.Contains(err.Error(), "hush") {
			t.Errorf("%s: %v", password, err)
		}
	}
}

// edit-config shows the configuration as YAML, and stores what it reads back.
func TestWhatIsPrintedAsYAMLIsReadBackTheSame(t *testing.T) {
	parts := append(strings.Fields(`on yes null ~ = << 0 1 0644 0x 0b1 30 e e+999 inf 2026-01-01 --- é 🐘 - + . _ : # ' " \ * & ! % @ ,
		[ ] { } ? | >`), " ", "\n", "\r", "\t", "\x00", "\u0085", "\u00a0", "\u2028", "\ufeff", strings.Repeat("word ", 45))
	text := rapid.Map(rapid.SliceOfN(rapid.SampledFrom(parts), 0, 5), func(s []string) string { return strings.Join(s, "") })
	rapid.Check(t, func(t *rapid.T) {
		list := pyjson.Strings(rapid.SliceOfN(text, 0, 30).Draw(t, "texts"))
		list.Append(pyjson.Number(pyjson.FormatFloat(rapid.Float64Range(-1e30, 1e30).Draw(t, "float"))))
		v := pyjson.Object()
		v.Set(text.Draw(t, "key"), list)
		for _, printed := range []string{pyfmt.YAML(v), pyfmt.Flow(v)} {
			if got, err := ToJSON("printed", []byte(printed)); err != nil || string(got) != string(v.Compact()) {
				t.Fatalf("%s is printed as\n%s\nand read as %s: %v", v.Compact(), printed, got, err)
			}
		}
	})
}

func must(t *testing.T, text []byte) *Config {
	t.Helper()
	c, err := Parse("f.yml", text)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestAPasswordAmongOtherWordsIsNotShown(t *testing.T) {
	if got := hideSecrets("",
		yamltree.NewString("app = user=a password='it''s 4711'", yamltree.Node{}.Pos)).Text; got != "app = user=a password=***" {
		t.Error(got)
	}
}

func TestWhatIsShownHasNoSecrets(t *testing.T) {
	c := must(t, []byte(`scope: demo
restapi: {authentication: {username: admin, password: geheim}}
etcd3: {hosts: ["http://root:geheim@h1:2379", "http://h2:2379"], password: geheim}
postgresql: {parameters: {primary_conninfo: "password=geheim", work_mem: 8MB}, authentication: {superuser: {username: a, password: geheim}}}
`))
	want := `{"scope":"demo","restapi":{"authentication":{"username":"admin","password":"***"}},` +
		`"etcd3":{"hosts":["http://***@h1:2379","http://h2:2379"],"password":"***"},` +
		`"postgresql":{"parameters":{"primary_conninfo":"***","work_mem":"8MB"},"authentication":{"superuser":{"username":"a","password":"***"}}}}`
	if got := string(c.Shown()); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	for _, key := range []string{"etcd3.hosts", "etcd3.password", "primary_conninfo", "postgresql.authentication.superuser.password"} {
		file := filepath.Join(t.TempDir(), "patroni.yml")
		if err := os.WriteFile(file, []byte("etcd3: {hosts: ['http://root:geheim@h1:2379'], password: geheim}\n"+
			"postgresql: {parameters: {primary_conninfo: password=geheim}, "+
			"authentication: {superuser: {password: geheim}}}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		x, err := Explain(file, nil, nil, key)
		if text := fmt.Sprint(x); err != nil || strings.Contains(text, "geheim") || !strings.Contains(text, "***") {
			t.Errorf("%s: %v: %s", key, err, text)
		}
	}
}
