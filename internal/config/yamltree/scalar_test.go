package yamltree

import (
	"os"
	"strings"
	"testing"
)

func TestAnEndlessNumberIsText(t *testing.T) {
	for digits, want := range map[int]Kind{maxDigits: Int, maxDigits + 1: String} {
		if got := resolvePlain(strings.Repeat("1", digits), Pos{}).Kind; got != want {
			t.Errorf("%d digits are %s", digits, got)
		}
	}
}

// TestPlainScalarsAreWhatPyYAMLMakesOfThem goes through a table that PyYAML's own safe
// loader printed.
func TestPlainScalarsAreWhatPyYAMLMakesOfThem(t *testing.T) {
	text, err := os.ReadFile("testdata/pyyaml.tsv")
	if err != nil {
		t.Fatal(err)
	}
	rows := 0
	for line := range strings.Lines(string(text)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t")
		if len(fields) != 3 {
			t.Fatalf("a row of the table has %d fields: %q", len(fields), line)
		}
		rows++
		root, problems := Parse("x", []byte("key: "+fields[0]+"\n"), PyYAML)
		if root == nil {
			t.Errorf("%q can't be read: %v", fields[0], problems)
			continue
		}
		if kind, value := describe(root.Get("key")); kind != fields[1] && !(kind == "str" && fields[1] == "date") || value != fields[2] {
			t.Errorf("%q is %s %s, in PyYAML %s %s", fields[0], kind, value, fields[1], fields[2])
		}
	}
	if rows < 500 {
		t.Fatalf("only %d rows", rows)
	}
}

func describe(v *Node) (kind, value string) {
	switch {
	case v.IsNull():
		return "null", "null"
	case v.Kind == Bool && v.Bool:
		return "bool", "true"
	case v.Kind == Bool:
		return "bool", "false"
	case v.Kind == Int:
		return "int", v.Num
	case v.Kind == Float:
		return "float", v.PyString()
	case v.Kind == String:
		return "str", v.Text
	}
	return v.Kind.String(), ""
}

func TestQuotedAndTaggedScalars(t *testing.T) {
	for text, want := range map[string]string{
		`"0644"`: "str 0644", `'on'`: "str on", `"123456"`: "str 123456", "!!str 5": "str 5",
		"!!int 010": "int 8", "!!float 5": "float 5.0", "!!bool yes": "bool true", "!!null x": "null null",
		"|-\n  0644": "str 0644", ">-\n  on": "str on", "! 5": "int 5",
	} {
		root, problems := Parse("x", []byte("key: "+text+"\n"), PyYAML)
		if root == nil {
			t.Errorf("%q can't be read: %v", text, problems)
			continue
		}
		if kind, value := describe(root.Get("key")); kind+" "+value != want {
			t.Errorf("%q is %s %s, want %s", text, kind, value, want)
		}
	}
}
