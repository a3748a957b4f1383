package buildinfo

import (
	"os"
	"regexp"
	"runtime/debug"
	"testing"
)

const root = "../../../"

func TestEveryKindOfBuildHasTheNumber(t *testing.T) {
	const hash, stamped = "0123456789abcdef0123456789abcdef01234567", Number + "+20260102030405.0123456789"
	checkout := func(modified string) []debug.BuildSetting {
		return []debug.BuildSetting{
			{Key: "vcs.revision", Value: hash}, {Key: "vcs.time", Value: "2026-01-02T03:04:05Z"}, {Key: "vcs.modified", Value: modified},
		}
	}
	for name, c := range map[string]struct {
		linked, module, archived string
		settings                 []debug.BuildSetting
		want                     string
	}{
		"make":                   {linked: "2.0.0", settings: checkout("false"), want: "2.0.0"},
		"go build":               {settings: checkout("false"), want: stamped},
		"go build with changes":  {settings: checkout("true"), want: stamped + ".dirty"},
		"go build without git":   {module: "(devel)", archived: "$Format", want: Number},
		"go build of an archive": {module: "(devel)", archived: "1767323045 " + hash, want: stamped},
		"go install":             {module: "v0.0.0-20260102030405-0123456789ab", want: stamped},
		"go install after a tag": {module: "v0.4.1-0.20260102030405-0123456789ab", want: stamped},
		"go install of an rc":    {module: "v0.4.1-rc.1", want: Number},
		"go install of a tag":    {module: "v" + Number, want: Number},
	} {
		build := &debug.BuildInfo{Main: debug.Module{Version: c.module}, Settings: c.settings}
		if got := versionOf(c.linked, build, c.archived); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
	if got := versionOf("", nil, ""); got != Number {
		t.Errorf("without build information: got %q", got)
	}
}

func TestTheFilesThatRepeatTheNumberAgree(t *testing.T) {
	for _, c := range []struct{ file, first string }{
		{"CHANGELOG.md", `(?m)^## (.*)$`},
		{"CHANGELOG.md", "Calls itself `([^+]*)"},
		{"packaging/helm/regent/Chart.yaml", `(?m)^version: (.*)$`},
		{"packaging/helm/regent/Chart.yaml", `(?m)^appVersion: "(.*)"$`},
		{"packaging/Containerfile", `(?m)^ARG VERSION=(.*)$`},
		{"packaging/Containerfile", `-t regent:(\S*)`},
		{"packaging/Containerfile", `--rm regent:(\S*)`},
	} {
		text, err := os.ReadFile(root + c.file)
		if err != nil {
			t.Fatal(err)
		}
		if m := regexp.MustCompile(c.first).FindSubmatch(text); m == nil || string(m[1]) != Number {
			t.Errorf("%s: the first match of %s is %q, and the number is %s", c.file, c.first, m, Number)
		}
	}
}
