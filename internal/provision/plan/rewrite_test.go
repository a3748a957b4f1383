package plan

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aymanbagabas/go-udiff"
	"golang.org/x/text/encoding/unicode"
	"pgregory.net/rapid"
)

const byHand = `# c1
---
name:   "shop"     # c2
id: X

hosts:   # c3
# c4
-   name: pg1
    address: '10.0.0.1'   # c5
    tags: &tags
        nofailover: yes   # c6
    # c7

# c8
-   &second
    address: 10.0.0.2
    name: pg2 # c9
    tags: *tags
-   {name: pg3, address: 10.0.0.3}  # c10
-   <<: *second
    name: pg4
clients: [
    10.0.0.0/24,  # c11
    # c12
    "10.1.0.0/24",
]  # c13
names: [a, b] # c14
pool: no  # c15
regent.backup.max_age: 8d  # c16
watchdog: # c17
postgresql.pg_hba:
  - "host a a all md5 # no comment"  # c18
  - |  # c19
    # no comment
postgresql:
    parameters:
        Work_Mem: 4MB    # c20
        auto_explain.log_analyze: on
# c21
`

func rewritten(t interface{ Fatalf(string, ...any) }, text string, change func(*Cluster)) string {
	var old, c, got Cluster
	if err := Decode([]byte(text), &old); err != nil || Decode([]byte(text), &c) != nil {
		t.Fatalf("%v", err)
	}
	change(&c)
	next := rewrite([]byte(text), old, c)
	if err := Decode(next, &got); err != nil || !same(parse(Encode("", got)), parse(Encode("", c))) {
		t.Fatalf("%v:\n%s", err, next)
	}
	return string(next)
}

func TestOnlyTheLinesThatDifferAreRewritten(t *testing.T) {
	for want, change := range map[string]func(*Cluster){
		"-    address: '10.0.0.1'   # c5\n+    address: 'db1'   # c5\n": func(c *Cluster) { c.Hosts[0].Address = "db1" },
		"+- name: pg5\n+  address: db5\n": func(c *Cluster) {
			c.Hosts = append(c.Hosts, Host{Name: "pg5", Address: "db5"})
		},
		"--   {name: pg3, address: 10.0.0.3}  # c10\n+# c10\n+# (Regent has removed pg3 here.)\n": func(c *Cluster) {
			c.Hosts = slices.Delete(c.Hosts, 2, 3)
		},
		"+    site: b\n": func(c *Cluster) {
			c.Hosts[3].Site = "b"
		},
		"-names: [a, b] # c14\n+names: [a, b, c] # c14\n": func(c *Cluster) {
			c.Names = append(c.Names, "c")
		},
		"-pool: no  # c15\n+pool: true  # c15\n": func(c *Cluster) {
			c.Pool = true
		},
		"-regent.backup.max_age: 8d  # c16\n+regent.backup.max_age: 9d  # c16\n": func(c *Cluster) {
			c.Regent.Backup[0].Text = "9d"
		},
		"+  mode: required\n": func(c *Cluster) {
			c.Watchdog = Values{{Name: "mode", Text: "required"}}
		},
		"+        jit: off\n": func(c *Cluster) {
			c.PostgreSQL.Parameters = append(c.PostgreSQL.Parameters, Value{Name: "jit", Text: "off"})
		},
	} {
		for _, form := range []func(string) string{
			strings.Clone, func(s string) string { return byteOrderMark + strings.ReplaceAll(s, "\n", "\r\n") },
		} {
			diff := udiff.Unified("", "", form(byHand), rewritten(t, form(byHand), change))
			got := strings.Join(regexp.MustCompile(`(?m)^[-+].*\n`).FindAllString(diff, -1)[2:], "")
			if got != strings.TrimPrefix(form(want), byteOrderMark) {
				t.Errorf("want\n%sgot\n%s", want, got)
			}
		}
	}
}

func TestAnyChangeKeepsEachCommentOnce(t *testing.T) {
	words := rapid.SampledFrom([]string{"a", "b", "on", "007", "a: b", "x # y", "it's", "two\nlines", "[", "null", "é"})
	values := func(t *rapid.T, vs Values) Values {
		vs = slices.DeleteFunc(vs, func(Value) bool { return rapid.Bool().Draw(t, "drop") })
		for _, name := range rapid.SliceOfN(rapid.SampledFrom([]string{"x", "y.z", "max_age", "nofailover"}), 0, 2).Draw(t, "names") {
			vs = append(vs, Value{Name: name, Text: words.Draw(t, "text")})
		}
		return vs
	}
	rapid.Check(t, func(t *rapid.T) {
		text := byHand
		for round := range 3 {
			text = rewritten(t, text, func(c *Cluster) {
				h := &c.Hosts[rapid.IntRange(0, len(c.Hosts)-1).Draw(t, "host")]
				changes := []func(){
					func() { h.Address = words.Draw(t, "address") },
					func() { h.Tags = values(t, h.Tags) },
					func() { c.Hosts = rapid.Permutation(c.Hosts).Draw(t, "hosts")[:max(1, len(c.Hosts)-1)] },
					func() { c.Hosts = slices.Insert(c.Hosts, 0, Host{Name: fmt.Sprint("new", round), Voter: true}) },
					func() { c.Clients = append(c.Clients[len(c.Clients)/2:], words.Draw(t, "client")) },
					func() { c.Names, c.Pool, c.Ports.REST = nil, !c.Pool, round },
					func() { c.Regent.Backup, c.Watchdog = values(t, c.Regent.Backup), values(t, c.Watchdog) },
					func() { c.PostgreSQL.Parameters = values(t, c.PostgreSQL.Parameters) },
					func() { c.PostgreSQL.HBA = Rules(values(t, Values(c.PostgreSQL.HBA))) },
				}
				for _, i := range rapid.SliceOfNDistinct(rapid.IntRange(0, len(changes)-1), 1, 4, rapid.ID).Draw(t, "changes") {
					changes[i]()
				}
			})
			if n := len(regexp.MustCompile(`# c\d+`).FindAllString(text, -1)); n != 21 || strings.Contains(text, "could not keep") {
				t.Fatalf("%d comments:\n%s", n, text)
			}
		}
	})
}

func TestRareFormsKeepTheirComments(t *testing.T) {
	utf16, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String("name: a # kept\r\n")
	for _, text := range []string{
		utf16, "{\"name\": \"a\", # kept\n \"id\": \"b\"}", "name: 'a'# kept", "? name # kept\n: a\n", "# kept\n{}\n",
		"id: b\rname: a # kept\r",
		"name: a # kept\n...\n---\n", "  name: a\n  # kept\n",
		"names:\n-\n- a # kept\n", "id: &k name\n*k : a # kept\n", "id: \"a\u2028b\"\nname: >\n  a\n\n# kept",
	} {
		got := rewritten(t, text, func(c *Cluster) { c.Name, c.Pool, c.Names = "b", true, []string{"a", "b"} })
		if strings.Count(got, "# kept") != 1 {
			t.Errorf("%q has become %q", text, got)
		}
	}
}

func TestAReplacedPasswordStaysInNoComment(t *testing.T) {
	const text = "application: 'old #1' # ours\npool_users:\n  # Ann\n  ann: \"old #2\"\n"
	var old Secrets
	if err := Decode([]byte(text), &old); err != nil {
		t.Fatal(err)
	}
	got := string(rewrite([]byte(text), old, Secrets{Application: "new", PoolUsers: map[string]string{"b.c": "x"}}))
	if want := "application: 'new' # ours\npool_users:\n  b.c: x\n  # Ann\n  # (Regent has removed ann here.)\n"; got != want {
		t.Error(got)
	}
}
