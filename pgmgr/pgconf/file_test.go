package pgconf

import (
	"strings"
	"testing"
)

// FuzzPostgresqlConf checks that every value is read back as it was written, and cannot add a line.
func FuzzPostgresqlConf(f *testing.F) {
	for _, s := range []string{`ANY 1 ("a'b","c\d")`, "a\nport = 1", "a\r", `\n`, "''", "# x"} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, value string) {
		LastSetting(value, "port")
		LibraryList(value)
		conf := Format(map[string]string{"a": value})
		if got, found := LastSetting(conf, "A"); !found || got != value || strings.Count(conf, "\n") != 1 {
			t.Errorf("%q is written as %q and read as %q", value, conf, got)
		}
	})
}

func TestQuoting(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]string{
		"": "''", "on": "'on'", "it's": "'it''s'", `C:\x`: `'C:\\x'`, "a\nb": `'a\nb'`,
	} {
		if got := Quote(in); got != want {
			t.Errorf("Quote(%q) = %s, want %s", in, got, want)
		}
	}
	for in, want := range map[string]string{`a'b`: `'a''b'`, `a\b`: ` E'a\\b'`} {
		if got := QuoteLiteral(in); got != want {
			t.Errorf("QuoteLiteral(%q) = %s, want %s", in, got, want)
		}
	}
	if got := QuoteIdent(`a"b`); got != `"a""b"` {
		t.Errorf("QuoteIdent: %s", got)
	}
}
