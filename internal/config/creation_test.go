package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestTheTargetOfABootstrapAndTheMountedCertificate(t *testing.T) {
	const restore = "bootstrap: {method: m, m: {command: m}}\nregent:\n  bootstrap:\n    restore_to: "
	for text, want := range map[string]string{
		restore + "latest":                           "to .",
		restore + "'2026-12-24 10:00:00+01'":         "to 2026-12-24 09:00:00+00.",
		restore + "2026-12-24 10:00:00.25+05:30":     "to 2026-12-24 04:30:00.25+00.",
		restore + "2026-12-24T10:00:00Z":             "to 2026-12-24 10:00:00+00.",
		restore + "2026-12-24 10:00:00":              "nor a time with its offset",
		restore + "2026-02-30 10:00:00Z":             "nor a time with its offset",
		"regent: {bootstrap: {restore_to: latest}}":  "needs a bootstrap.method",
		"regent: {bootstrap: {restore_timeline: 2}}": "needs restore_to",
		restore + "latest\n    restore_timeline: 0":  "number of a timeline",
		"regent: {container: {tls_dir: /a}}":         "needs tls_copy",
		"regent: {container: {tls_copy: /a}}":        "needs tls_dir",
	} {
		path := filepath.Join(t.TempDir(), "patroni.yml")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c, err := Load(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		got := ""
		if r := c.Regent.Bootstrap.Restore; r != nil {
			got = "to " + r.Target + "."
		}
		for _, p := range Validate(c, Support{}) {
			if strings.HasPrefix(p.Path, "regent.") {
				got = p.Message
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}
