package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
)

func TestADeclarationAppliesOnlyWhatHasChanged(t *testing.T) {
	const p = `"postgresql":{"parameters":`
	for name, steps := range map[string][][2]string{ // a declaration or an edit, and the settings after it
		"a rollback brings back the earlier value": {
			{`edit {"ttl":20}`, `{"ttl":20}`}, {`{"ttl":40}`, `{"ttl":40}`}, {`{"ttl":50}`, `{"ttl":50}`}, {`{}`, `{"ttl":20}`}},
		"or the default": {{`{` + p + `{"a.b":1}}}`, `{` + p + `{"a.b":1}}}`}, {`{"ttl":null}`, `{}`}},
		"other keys stay": {
			{`edit {` + p + `{"a":1}}}`, `{` + p + `{"a":1}}}`}, {`{` + p + `{"b":2}}}`, `{` + p + `{"a":1,"b":2}}}`},
			{`{` + p + `{}}}`, `{` + p + `{"a":1}}}`}, {`{}`, `{` + p + `{"a":1}}}`}},
		"an edit lasts until the declaration changes that key": {
			{`{"ttl":40}`, `{"ttl":40}`}, {`edit {"ttl":60}`, `{"ttl":60}`}, {`{"ttl":40}`, `{"ttl":60}`},
			{`{"ttl":40,"pause":false}`, `{"ttl":60,"pause":false}`}, {`{"ttl":45}`, `{"ttl":45}`}},
		"and outlasts the declaration": {{`{"ttl":40}`, `{"ttl":40}`}, {`edit {"ttl":60}`, `{"ttl":60}`}, {`{}`, `{"ttl":60}`}},
		"a slot needs no settings":     {{`{"slots":{"a":{}}}`, `{"slots":{"a":{}}}`}, {`{}`, `{}`}},
		"a list is one value": {
			{`edit {"ignore_slots":[1]}`, `{"ignore_slots":[1]}`}, {`{"ignore_slots":[2]}`, `{"ignore_slots":[2]}`}, {`{}`, `{"ignore_slots":[1]}`}},
		"a damaged record is replaced": {
			{`edit {"regent":{"declared":{"values":3,"replaced":[]}}}`, `{}`}, {`{"ttl":40}`, `{"ttl":40}`}, {`{}`, `{}`}},
	} {
		now := []byte("{}")
		for _, step := range steps {
			var next []byte
			var err error
			if edit, ok := strings.CutPrefix(step[0], "edit "); ok {
				next, _, err = dcs.PatchConfig(now, []byte(edit))
			} else if next, err = Declare(now, []byte(step[0])); next != nil {
				if again, _ := Declare(next, []byte(step[0])); again != nil {
					t.Errorf("%s: repeating %s gives %s", name, step[0], again)
				}
			}
			if err != nil {
				t.Fatal(err)
			}
			if next != nil {
				now = next
			}
			settings, _ := parseMapping(now)
			putPath(settings, []string{"regent", "declared"}, nil)
			if string(settings.JSON()) != step[1] {
				t.Errorf("%s: after %s it is %s, want %s", name, step[0], now, step[1])
			}
		}
	}
}

func TestANewClusterBeginsWithTheDeclaration(t *testing.T) {
	c, err := Parse("file", []byte("bootstrap: {dcs: {ttl: 20, loop_wait: 5}}\nregent: {container: {dynamic: {ttl: 40}}}"))
	if err != nil {
		t.Fatal(err)
	}
	if d, problems := ParseDynamic(c.Bootstrap.DCS); d.TTL.Seconds() != 40 || len(problems) > 0 {
		t.Errorf("it begins with %s: %v", c.Bootstrap.DCS, problems)
	}
	if back, _ := Declare(c.Bootstrap.DCS, []byte("{}")); string(back) != `{"ttl":20,"loop_wait":5}` {
		t.Errorf("without the declaration it has %s", back)
	}
}

func TestADeclarationThatWouldHaveNoEffectIsAnError(t *testing.T) {
	for declaration, want := range map[string]string{
		"{postgresql: {parameters: {max_connections: 200}}, synchronous_mode_strict: true}": "",
		"{}": "", "[a]": "not a mapping", "{tttl: 30}": "dynamic.tttl", "{ttl: soon}": "dynamic.ttl", "{ttl: 3}": "needs a ttl of",
		"{postgresql: {parameters: {max_connections: 5}}}": "a number from 25",
	} {
		c, err := Parse("file", []byte("bootstrap: {dcs: {failsafe_mode: true, old: 1}}\nregent: {container: {dynamic: "+declaration+"}}"))
		if err != nil {
			t.Fatal(err)
		}
		if err = Errors(checkDeclared(c.root)); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", declaration, err, want)
		}
	}
}

func TestMountedPasswordsOverrideTheVariables(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"patroni.yml": "regent: {container: {passwords_dir: " + dir + "}}", "superuser-password": "0123: #", "restapi-password": "",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Load(dir+"/patroni.yml", []string{
		"PATRONI_SUPERUSER_PASSWORD=a", "PATRONI_REPLICATION_PASSWORD=b", "PATRONI_RESTAPI_PASSWORD=c", "PATRONI_RESTAPI_USERNAME=d"})
	if err != nil {
		t.Fatal(err)
	}
	if mounted, _ := MountedPasswords(dir); !c.HasPasswords(mounted) || c.HasPasswords(map[string]string{"RESTAPI_PASSWORD": "e"}) {
		t.Error("HasPasswords is wrong")
	}
	for path, want := range map[string]string{
		"postgresql.authentication.superuser.password": "0123: #", "postgresql.authentication.replication.password": "b",
		"restapi.authentication.password": "c",
	} {
		if got := c.root.At(path).Text; got != want {
			t.Errorf("%s is %q, want %q", path, got, want)
		}
	}
}
