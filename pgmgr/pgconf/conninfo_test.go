package pgconf

import "testing"

func TestConninfoQuotesAndParsesBack(t *testing.T) {
	t.Parallel()
	values := []string{"plain", "two words", `it's`, `back\slash`, `'`, `\`, "a=b", "ünïcode", "tab\there", `\'`, "=", "' x='y"}
	for _, v := range values {
		info := Conninfo{}.Add("first", v).Add("empty", "").Add("last", "z")
		got, err := ParseConninfo(info.String())
		if err != nil || got["first"] != v || got["last"] != "z" || len(got) != 2 {
			t.Errorf("%q became %s and came back as %q (%v)", v, info, got, err)
		}
	}
	for _, bad := range []string{"host", "a='unclosed", "a=b c"} {
		if got, err := ParseConninfo(bad); err == nil {
			t.Errorf("%q was parsed as %q", bad, got)
		}
	}
}

// FuzzConninfo checks that every value is read back as it was written, and cannot add a keyword.
func FuzzConninfo(f *testing.F) {
	for _, s := range []string{`a b='c' \`, "host=a,b port=1,", "host='", "\u00a0=\x85"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, value string) {
		_, _ = ParseConninfo(value) // any answer but a panic will do
		text := Conninfo{{Name: "user", Value: value}, {Name: "host", Value: "h"}}.String()
		if got, err := ParseConninfo(text); err != nil || len(got) != 2 || got["user"] != value || got["host"] != "h" {
			t.Errorf("%q is read as %q: %v", text, got, err)
		}
	})
}
