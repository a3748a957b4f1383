package config

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestTheSiteIsOneName(t *testing.T) {
	const member = "name: n1\nscope: shop\nconsul: {host: '127.0.0.1:8500'}\nrestapi: {listen: '127.0.0.1:8008'}\n" +
		"postgresql: {listen: '127.0.0.1:5432', data_dir: /srv/data, authentication: {replication: {username: repl}}}\n"
	for _, c := range []struct {
		line, variable string
		want           events.Site
		warning        string
	}{
		{"", "", "", ""},
		{"site:", "", "", ""},
		{`site: " "`, "", "", ""},
		{"site: east", "", "east", ""},
		{`site: " Zürich 2 "`, "", "Zürich 2", ""},
		{"site: 1", "", "1", ""},
		{"site: 010", "", "010", ""},
		{"site: no", "", "no", ""},
		{"", " west ", "west", ""},
		{"site: east", "west", "west", ""},
		{"site: [east, west]", "", "", "is a list, not a single name, so this member has no site"},
		{"site: {name: east}", "", "", "is a mapping, not a single name, so this member has no site"},
		{`site: "a\tb"`, "", "", "control character"},
		{"", "a\xffb", "", "invalid UTF-8"},
	} {
		path := filepath.Join(t.TempDir(), "patroni.yml")
		if err := os.WriteFile(path, []byte(member+c.line+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		local, err := Load(path, []string{"PATRONI_SITE=" + c.variable})
		if err != nil {
			t.Fatal(err)
		}
		problems := Validate(local, Support{Stores: []string{"consul"}})
		if err := Errors(problems); err != nil || local.Site != c.want {
			t.Errorf("%q, %q: the site is %q, want %q: %v", c.line, c.variable, local.Site, c.want, err)
		}
		told := slices.DeleteFunc(problems, func(p Problem) bool { return p.Path != "site" })
		if c.warning == "" && len(told) > 0 ||
			c.warning != "" && (len(told) != 1 || told[0].Severity != Warning || !strings.Contains(told[0].Message, c.warning)) {
			t.Errorf("%q, %q: %v, want %q", c.line, c.variable, told, c.warning)
		}
	}
}

func TestAMisspelledCrossSiteNeverMeansAny(t *testing.T) {
	for value, want := range map[string]events.CrossSite{
		`null`: "", `"any"`: "", `"balanced"`: events.CrossSiteBalanced, `"Remote_Only"`: events.CrossSiteRemoteOnly,
		`"local_only"`: events.CrossSiteLocalOnly, `"prefer_local"`: events.CrossSitePreferLocal, `"prefer_remote"`: events.CrossSitePreferRemote,
	} {
		d, problems := ParseDynamic([]byte(`{"synchronous_mode":true,"synchronous_cross_site":` + value + `}`))
		if d.CrossSite != want || len(problems) > 0 {
			t.Errorf("%s is read as %q: %v", value, d.CrossSite, problems)
		}
	}
	for _, value := range []string{`"remote-only"`, `"remote_only "`, `""`, `7`, `["remote_only"]`, `{}`} {
		for mode, fatal := range map[string]bool{"off": false, "on": true, "quorum": true} {
			raw := []byte(`{"synchronous_mode":"` + mode + `","synchronous_cross_site":` + value + `}`)
			if _, problems := ParseDynamic(raw); len(problems) == 0 || (Errors(problems) != nil) != fatal {
				t.Errorf("%s: %v", raw, problems)
			}
			if err := Meaningless([]byte(`{}`), raw); err == nil || !strings.Contains(err.Error(), "prefer_remote, remote_only") {
				t.Errorf("a change to %s: %v", raw, err)
			}
		}
	}
}

func TestCrossSiteAsABooleanIsAWarning(t *testing.T) {
	policy := json.RawMessage(`{"synchronous_mode":true,"synchronous_cross_site":"remote_only"}`)
	for _, value := range []string{`true`, `false`, `"on"`, `1`} {
		raw := []byte(`{"synchronous_mode":true,"synchronous_cross_site":` + value + `}`)
		if d, problems := ParseDynamic(raw); d.CrossSite != "" || len(problems) != 1 || problems[0].Severity != Warning {
			t.Errorf("%s is read as %q: %v", value, d.CrossSite, problems)
		}
		if err := Meaningless([]byte(`{}`), raw); err != nil {
			t.Errorf("a change to %s: %v", value, err)
		}
		kept, _ := keepFormerValues(raw, func() json.RawMessage { return policy })
		if string(kept) != string(policy) || Meaningless(policy, raw) == nil {
			t.Errorf("%s replaces a policy: %s", value, kept)
		}
	}
}
