package config

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// keys is a mapping of n keys, in a form that is both YAML and JSON.
func keys(n int) string {
	var pairs []string
	for i := range n {
		pairs = append(pairs, fmt.Sprintf(`"k%d": 1`, i))
	}
	return "{" + strings.Join(pairs, ", ") + "}"
}

func items(n int) string { return "[" + strings.Repeat("1,", n-1) + "1]" }

func nested(n int) string { return strings.Repeat("[", n) + "1" + strings.Repeat("]", n) }

// Earlier releases and Patroni had none of the limits on new values.
func TestWhatIsStoredIsReadAndChangedWhateverItsSize(t *testing.T) {
	skipIfShort(t)
	doc := func(notes, more string) []byte {
		return []byte(`{"notes":` + notes + `,"synchronous_mode":true` + more + "}")
	}
	text := func(n int) string { return `"` + strings.Repeat("x", n) + `"` }
	for _, c := range []struct {
		of                     func(int) string
		allowed, stored, grown int
		cause                  string
	}{
		{keys, 1000, 1200, 1400, "more than 1000 keys"},
		{nested, 199, 300, 301, "more than 200 levels"},
		{text, 2<<20 - 36, 3 << 20, 4 << 20, "more than 2 MB"},
	} {
		small, stored := doc("1", ""), doc(c.of(c.stored), "")
		if d, problems := ParseDynamic(stored); Errors(problems) != nil || d.SynchronousMode != "on" {
			t.Errorf("%s, in the store: %v", c.cause, problems)
		}
		if _, err := Parse("patroni.yml", stored); err != nil && len(stored) <= yamltree.MaxBytes {
			t.Errorf("%s, in a file: %v", c.cause, err)
		}
		for i, change := range []struct {
			from, to []byte
			refused  bool
		}{
			{small, doc(c.of(c.allowed), ""), false},
			{small, doc(c.of(c.allowed+1), ""), true},
			{stored, doc(c.of(c.stored), `,"pause":true`), false},
			{stored, doc(c.of(c.stored-1), ""), false},
			{stored, doc(c.of(c.grown), ""), true},
		} {
			err := errors.Join(Meaningless(change.from, change.to), Errors(Introduced(change.from, change.to)))
			if (err != nil) != change.refused || err != nil && !strings.Contains(err.Error(), c.cause) {
				t.Errorf("%s, change %d: %v", c.cause, i, err)
			}
		}
	}
}

// skipIfShort keeps a test away from the race detector, which makes it ten times slower and its allocations random.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it parses megabytes")
	}
}

// allocated returns the bytes that work allocates. They stand for its CPU time too, which would depend on the host.
//
// It returns 0 under the race detector, which empties pools at random.
func allocated(work func()) uint64 {
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		work()
		return 0
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	work()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

func TestAnOversizedFileIsRefusedCheaply(t *testing.T) {
	skipIfShort(t)
	for _, c := range []struct{ text, cause string }{
		{"a: " + items(950_000), "larger than 1 MB"},
		{strings.Repeat("[", 900_000), "exceeded max depth"},
		{strings.Repeat("---\n", 200_000), "a second YAML document"},
		{strings.Repeat("- ", 150_000), "exceeded max depth"},
		{strings.Repeat("{a: ", 150_000), "exceeded max depth"},
		{strings.Repeat("---\na: 1\n", 50_000), "a second YAML document"},
		{"a: &a " + items(1000) + "\nb: [" + strings.Repeat("*a,", 1000) + "]", "expands to more than 200000 values"},
		{"a: &a " + strings.Repeat("1", 4000) + "\nb: [" + strings.Repeat("*a,", 10_000) + "]", "expands to more than 16 MB"},
		{"a: " + strings.Repeat("x", yamltree.MaxBytes), "larger than 1 MB"},
	} {
		path := filepath.Join(t.TempDir(), "patroni.yml")
		if err := os.WriteFile(path, []byte(c.text), 0o600); err != nil {
			t.Fatal(err)
		}
		var err error
		if used := allocated(func() { _, err = Load(path, nil) }); used > 40<<20 || err == nil || !strings.Contains(err.Error(), c.cause) {
			t.Errorf("%.20q…: %d MB, %v, want %q", c.text, used>>20, err, c.cause)
		}
	}
}

// Each agent parses a new dynamic configuration, and logs its problems.
func TestALargeDynamicConfigurationCostsLittle(t *testing.T) {
	skipIfShort(t)
	var slots []string
	for i := range 49 {
		slots = append(slots, fmt.Sprintf(`"s%d":%s`, i, keys(1000)))
	}
	for _, text := range []string{
		keys(10_000), `{"postgresql":` + keys(10_000) + "}", `{"postgresql":null,` + keys(10_000)[1:],
		`{"postgresql":{"parameters":` + keys(10_000) + "}}", `{"slots":{` + strings.Join(slots, ",") + "}}",
		`{"` + strings.Repeat("x", 500_000) + `":` + keys(1000) + "}", `{"a":` + items(49_000) + "}",
	} {
		var lines []string
		used := allocated(func() {
			_, problems := ParseDynamic([]byte(text))
			lines = StartLines(problems)
			unprintableKeys(readShared([]byte(text)), nil, func(string) {})
		})
		if used > 120<<20 || len(lines) > 2*mostNamed {
			t.Errorf("%.30s…: %d MB, and %d lines in the log", text, used>>20, len(lines))
		}
	}
}

func TestAliasesCannotMakeAFileHuge(t *testing.T) {
	skipIfShort(t)
	long := strings.Repeat("x", yamltree.MaxBytes/4)
	for anchor, want := range map[string]string{
		long:                                   "more than 16 MB",
		"{? " + long + ": 1}":                  "more than 16 MB",
		"[" + strings.Repeat("1,", 300) + "1]": "more than 200000 values",
	} {
		_, err := Parse("f.yml", []byte("a: &a "+anchor+"\ntags: {b: ["+strings.Repeat("*a,", 1000)+"1]}"))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20s: %v, want %q", anchor, err, want)
		}
	}
}

// Each shape is read at two sizes below the limits. The time is linear if MB/s is about the same for both.
func BenchmarkLargeConfigurations(b *testing.B) {
	numbered := func(format string, n int) (text string) {
		lines := make([]string, n)
		for i := range lines {
			lines[i] = fmt.Sprintf(format, i)
		}
		return strings.Join(lines, "")
	}
	for _, shape := range []struct {
		name string
		text func(n int) string
	}{
		{"mappings", func(n int) string {
			return `{"tags": {` + numbered(`"m%d": `+keys(yamltree.MaxNewKeys)+",", n) + `"z": 1}}`
		}},
		{"unknown-keys", func(n int) string { return `{"postgresql": ` + keys(n*25) + "}" }},
		{"parameters", func(n int) string { return `{"postgresql": {"parameters": ` + keys(n*25) + "}}" }},
		{"list", func(n int) string {
			return `{"postgresql": {"pg_hba": [` + numbered(`"host all u%d all md5",`, n*500) + `""]}}`
		}},
		{"long-value", func(n int) string { return "scope: " + strings.Repeat("1", n*20_000) }},
		{"log", func(n int) string { return numbered("2026-01-01 [%d] LOG: a line: of a log\n", n*400) }},
		{"error-at-the-end", func(n int) string { return "a:\n" + numbered("- line %d\n", n*1000) + " b: 'c\n" }},
	} {
		for _, n := range []int{10, 40} {
			text := []byte(shape.text(n))
			b.Run(fmt.Sprint(shape.name, "/", n), func(b *testing.B) {
				b.SetBytes(int64(len(text)))
				for b.Loop() {
					if c, err := Parse("large", text); err == nil {
						Validate(c, Support{})
					}
					ParseDynamic(text)
				}
			})
		}
	}
}

// Patroni, and Regent before it had standby clusters, take these for "no standby cluster".
func TestAnEmptyStandbyClusterKeepsNoAgentFromStarting(t *testing.T) {
	for _, value := range []string{`false`, `""`, `0`, `[]`, `{}`, `null`} {
		if _, problems := ParseDynamic([]byte(`{"standby_cluster":` + value + `}`)); len(problems) > 0 {
			t.Errorf("%s: %v", value, problems)
		}
	}
}

func TestNoSecretIsShownOrExplained(t *testing.T) {
	const text = `
bootstrap:
  users: {app: {password: s3cret1}}
postgresql:
  pg_hba: ['host all all all ldap ldapbindpasswd= s3cret2', 'host all all all radius radiussecrets="s3cret3"']
  recovery_conf: {restore_command: 'fetch --aws_secret_access_key=s3cret4 %f', primary_conninfo: 'password=s3cret5'}
  parameters: {archive_command: 'AZURE_STORAGE_KEY=s3cret6 push %p'}
  tape: {command: 'tape --token s3cret7', apikey: s3cret8, sas: s3cret9}
`
	path := filepath.Join(t.TempDir(), "patroni.yml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c, err := Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	shown := string(c.Shown())
	for _, key := range []string{"bootstrap.users", "postgresql.pg_hba", "postgresql.recovery_conf", "archive_command"} {
		x, err := Explain(path, nil, nil, key)
		if err != nil {
			t.Fatal(err)
		}
		shown += fmt.Sprintln(x)
	}
	if strings.Contains(shown, "s3cret") || !strings.Contains(shown, "host all all all ldap") || !strings.Contains(shown, "push %p") {
		t.Error(shown)
	}
}

func TestTheSecretOptionsOfAMethodAreLearned(t *testing.T) {
	c, err := Parse("patroni.yml", []byte(`
postgresql:
  create_replica_methods: [tape]
  tape: {command: restore, encryptionKey: s3cret one, PIN: 0123456, keyFile: /etc/tape.key, tlsKey: /etc/tls.key}
`))
	if err != nil {
		t.Fatal(err)
	}
	var s scrub.Scrubber
	c.Teach(&s)
	var values []string
	for _, arg := range c.Postgres.CreateReplicaMethods[0].Args {
		_, value, _ := strings.Cut(arg, "=")
		values = append(values, value)
	}
	if got := s.Text(strings.Join(values, " ")); got != "*** *** /etc/tape.key /etc/tls.key" || strings.Contains(string(c.Shown()), "s3cret") {
		t.Errorf("%s\n%s", got, c.Shown())
	}
}
