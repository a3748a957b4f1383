package pgconf

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestAHoldNarrowsEachRuleToTheAgentsRoles(t *testing.T) {
	dir := t.TempDir()
	if err := os.CopyFS(dir, fstest.MapFS{
		"admins":      {Data: []byte("alice, postgres # repl\n")},
		"more/1.conf": {Data: []byte("host @dbs repl ::1/128 cert\n")},
		"more/2.txt":  {Data: []byte("local all all trust\n")},
	}); err != nil {
		t.Fatal(err)
	}
	for rule, want := range map[string]string{
		"local all all peer map=m # why":                         `local all "postgres","repl" peer map=m`,
		"host replication repl 10.0.0.0 255.0.0.0 md5":           `host replication "repl" 10.0.0.0 255.0.0.0 md5`,
		`host a, b app, "postgres" all ldap ldapprefix="c #, d"`: `host a, b "postgres" all ldap ldapprefix="c #, d"`,
		"host all postgres \\\n all reject":                      `host all "postgres" all reject`,
		"host all @admins all md5":                               `host all "postgres" all md5`,
		`host all "/^r.{2,3}$" all md5`:                          `host all "repl" all md5`,
		"include_dir more":                                       `host @` + dir + `/more/dbs "repl" ::1/128 cert`,
		"host all app all md5":                                   "",
		`host all "all" all md5`:                                 "",
		"host all +staff all trust":                              "",
		"host all +staff all reject":                             "host all +staff all reject",
		"# local all all trust":                                  "",
	} {
		block, groups := HoldRules(rule+"\n", filepath.Join(dir, "pg_hba.conf"), []string{"postgres", "repl"})
		got, rest, _ := strings.Cut(strings.TrimPrefix(block, holdBegin), "local all,replication all reject\n")
		if strings.TrimSpace(got) != want || rest == "" ||
			slices.Contains(groups, "+staff") != strings.HasSuffix(rule, "+staff all trust") {
			t.Errorf("%s becomes\n%swith the groups %q", rule, block, groups)
		}
	}
}

// FuzzHBA checks that, for any rules, the block of a hold admits only the agent's roles, ends by rejecting all others,
// and can be removed again.
func FuzzHBA(f *testing.F) {
	for _, s := range []string{
		"host all all 0.0.0.0/0 md5\n", "local \"a b\",c app, +ops,\"po\"\"stgres\" peer # x\n",
		"host all \\\n /^p all trust\r\n", "host all +ops all reject",
	} {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, rules string) {
		if strings.Contains(rules, "include") || strings.Contains(rules, "@") {
			t.Skip("it would read this host's files")
		}
		block, _ := HoldRules(rules, "pg_hba.conf", []string{"postgres"})
		made := readRules(block, "pg_hba.conf", 0)
		if len(made) < 2 || strings.Join(made[len(made)-2].fields, " ") != "local all,replication all reject" {
			t.Fatalf("%q gives %q", rules, block)
		}
		for _, r := range made {
			if r.fields[len(r.fields)-1] != "reject" && r.fields[2] != `"postgres"` {
				t.Errorf("%q gives the rule %q", rules, r.fields)
			}
		}
		if got := WithoutHold(block + rules); got != rules {
			t.Errorf("%q is left of %q", got, rules)
		}
	})
}
