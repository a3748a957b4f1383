package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Some test runs every instruction of every page, and no mere example looks like an instruction.
func TestEverythingIsFollowed(t *testing.T) {
	followed := strings.Fields(strings.Join(tours, " ") + " from-patroni zh " + adoption + " " + barmanParts + " " +
		productionParts + " " + secondYearParts + " hosts#add-a-host hosts#remove-a-host") // operate.md has those followed
	for _, place := range followed {
		blocksIn(t, place) // detects a renamed heading even if its tour does not run
	}
	makefile, err := os.ReadFile("../../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	for name, page := range manualPages(t) {
		for _, b := range page {
			if name == readme {
				for line := range strings.SplitSeq(strings.TrimSpace(b.text), "\n") { // the installation's, or make's targets
					words := strings.Fields(line)
					command, _, _ := strings.Cut(line, "   #")
					if slices.ContainsFunc(blocksIn(t, "install"), func(other block) bool { return other.text == command+"\n" }) {
						continue
					}
					if words[0] != "make" || !strings.Contains(string(makefile), "\n"+words[1]+":") {
						t.Errorf("%s: %s", b, line)
					}
				}
				continue
			}
			switch {
			case b.asks() && !slices.ContainsFunc(followed, b.in):
				t.Errorf("%s: no tour comes by it", b)
			case (name == "helm" || name == "helm-changes") && b.lang == "sh": // chaos/e2e/chart runs them all
			case name == "lost-rows" && b.lang == "sh": // chaos/e2e/lostrows does
			case name == "large-databases" && b.lang == "sh": // pgmgr does
			case slices.ContainsFunc(driverParts, b.in):
			case !b.asks() && b.lang != "text" && b.lang != "yaml":
				t.Errorf("%s: a %s is shown, and no test does what it says", b, b.lang)
			}
		}
	}
}

// The Chinese page has no instruction that the other pages lack, except for the demo.
func TestTheChinesePageIsFollowedByTheOthers(t *testing.T) {
	pages := manualPages(t)
	for _, b := range pages["zh"] {
		if !slices.ContainsFunc(pages["install"], func(other block) bool { return other.text == b.text && slices.Equal(other.on, b.on) }) &&
			b.text != "runuser -u postgres -- regent demo --exit\n" { // TestPackages does it
			t.Errorf("%s isn't on the page install:\n%s", b, b.text)
		}
	}
}

// YAML fragments are valid in a member's file.
func TestShownSettingsAreValid(t *testing.T) {
	pages := manualPages(t)
	var member string
	for _, b := range pages["by-hand"] {
		if _, file, ok := strings.Cut(b.text, "<<EOF\n"); ok && member == "" {
			member = strings.NewReplacer("EOF\n", "", "$(hostname)", "pg1", "$address", "10.0.0.11").Replace(file)
		}
	}
	folder := t.TempDir()
	program := filepath.Join(folder, "regent")
	if programs := os.Getenv("REGENT_TEST_PROGRAMS"); programs != "" { // make test has built it
		program = filepath.Join(programs, "regent")
	} else if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", program, "../../../cmd/regent").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	shown := 0
	for _, page := range pages {
		for _, b := range page {
			if b.lang != "yaml" || len(b.at) > 0 || slices.Contains(b.on, "admin") { // that is for cluster.yml
				continue
			}
			shown++
			b.without = nil // it may name what an earlier block has added
			if regexp.MustCompile(`(?m)^(etcd3|consul):`).MatchString(b.text) {
				b.without = []string{"raft"}
			}
			text, err := merged(member, b)
			if err != nil {
				t.Fatalf("%s: %v", b, err)
			}
			file := filepath.Join(folder, "patroni.yml")
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			out, err := exec.CommandContext(t.Context(), program, "config", "validate", file).CombinedOutput()
			if err != nil && !strings.Contains(string(out), " has 0 errors") { // a warning may be about the rest of the file
				t.Errorf("%s: %v\n%s", b, err, out)
			}
		}
	}
	if shown == 0 {
		t.Error("no settings are shown")
	}
}

// Every message that the manual explains exists in the source.
func TestExplainedMessagesExist(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/messages.md")
	if err != nil {
		t.Fatal(err)
	}
	var source strings.Builder
	for _, pattern := range []string{"cmd/regent*", "internal/*", "internal/*/*", "fsm", "fsm/*", "fsm/internal/*",
		"pgmgr", "pgmgr/*", "pgmgr/internal/*", "cmd/regent-keeper/internal/*", "dcs", "dcs/*", "dcs/embedded/*", "events/*"} {
		files, err := filepath.Glob(filepath.Join("../../..", pattern, "*.go"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			if strings.Contains(file, "/manual/") {
				continue
			}
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			source.Write(text)
		}
	}
	// Messages are concatenated from several strings, so search for their parts and ignore what is between the words.
	plain := func(s string) string {
		s = regexp.MustCompile("%[a-z+]+").ReplaceAllString(s, " ")
		return strings.Join(strings.FieldsFunc(s, func(r rune) bool { return r|0x20 < 'a' || r|0x20 > 'z' }), " ")
	}
	all := plain(source.String())
	told := 0
	for row := range strings.SplitSeq(string(page), "\n") {
		cells := strings.Split(row, "|")
		if len(cells) < 4 {
			continue
		}
		for _, m := range regexp.MustCompile("`([^`]+)`").FindAllStringSubmatch(cells[1], -1) {
			if strings.HasPrefix(strings.TrimSpace(cells[1]), "clients get") || strings.Contains(cells[1], "in PostgreSQL's log") {
				continue // PostgreSQL's message
			}
			for _, part := range regexp.MustCompile("[^A-Za-z' -]+").Split(m[1], -1) {
				part = strings.TrimSpace(plain(part))
				if strings.Count(part, " ") < 3 {
					continue // too short to tell
				}
				told++
				if !strings.Contains(all, part) {
					t.Errorf("nobody says %q of the row %s", part, row[:min(len(row), 90)])
				}
			}
		}
	}
	if told < 25 {
		t.Errorf("only %d messages were looked for", told)
	}
}

// The names of Go tests are for developers, and each one that their page gives exists.
func TestOnlyDevelopersPagesNameTests(t *testing.T) {
	name := regexp.MustCompile("`(Test[A-Z]\\w+)`")
	var source strings.Builder
	err := filepath.WalkDir("../../..", func(path string, _ os.DirEntry, err error) error {
		if manual := filepath.Dir(path) == "../../../docs"; err == nil && (manual || strings.HasSuffix(path, "_test.go")) {
			text, _ := os.ReadFile(path) // a directory has none
			source.Write(text)
			if manual && name.Match(text) {
				t.Errorf("%s names %s", path, name.Find(text))
			}
		}
		return err
	})
	page, missing := os.ReadFile("../../../docs/dev/guarantee-tests.md")
	if err != nil || missing != nil {
		t.Fatal(err, missing)
	}
	for _, m := range name.FindAllStringSubmatch(string(page), -1) {
		if !strings.Contains(source.String(), "\nfunc "+m[1]+"(") {
			t.Errorf("no test is named %s", m[1])
		}
	}
}
