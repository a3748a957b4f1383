package health

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// planAt is a plan of the trio. changes are pairs of a part and its digest.
func planAt(made int64, changes ...string) *Plan {
	p := &Plan{Made: time.Unix(made, 0), Parts: map[string]string{"clients": "1", "hosts.a": "1", "hosts.b": "1", "hosts.c": "1"}}
	for i := 0; i < len(changes); i += 2 {
		p.Parts[changes[i]] = changes[i+1]
	}
	maps.DeleteFunc(p.Parts, func(_, digest string) bool { return digest == "" })
	return p
}

func TestOnlyAMemberThatLacksAChangeHasAnOlderPlan(t *testing.T) {
	own, changed := planAt(1), planAt(5, "clients", "2")
	own.Own, changed.Changed = []string{"tags.nosync"}, map[string]time.Time{"clients": time.Unix(3, 0)}
	for name, c := range map[string]struct {
		a, c *Plan
		says string
	}{
		"a later bundle, and nothing else": {planAt(2), planAt(1), ""},
		"another network":                  {planAt(2, "clients", "2"), planAt(1), "c has an older plan than a"},
		"the leader is behind":             {planAt(1), planAt(2, "clients", "2"), "a has an older plan than c"},
		"a new setting":                    {planAt(2, "tags.nosync", "1"), planAt(1), "tags.nosync"},
		"a setting is gone":                {planAt(2), planAt(1, "tags.nosync", "1"), "tags.nosync"},
		"a setting that it overrides":      {planAt(2, "tags.nosync", "1"), own, ""},
		"another host is added":            {planAt(2, "hosts.d", "1"), planAt(1), ""},
		"it was added later":               {planAt(1, "hosts.c", ""), planAt(2), ""},
		"its own site":                     {planAt(2, "hosts.c", "2"), planAt(1), "hosts.c"},
		"it was removed":                   {planAt(2, "hosts.c", ""), planAt(1), "regent remove --member c"},
		"an older agent":                   {changed, nil, ""},
		"an unreadable note":               {changed, &Plan{}, ""},
		"an older join before the change":  {changed, &Plan{Made: time.Unix(3, 0)}, "changes of clients"},
		"an older join, perhaps after it":  {changed, &Plan{Made: time.Unix(4, 0)}, ""},
		"an older join with a later plan":  {planAt(1), &Plan{Made: time.Unix(4, 0)}, ""},
	} {
		w := newTrio()
		w.a.Plan, w.c.Plan = c.a, c.c
		verdict := Assess(*w.Cluster)
		said := strings.Join(verdict.Lines(func(Problem) bool { return true }), "\n")
		if len(verdict.Problems) != min(len(c.says), 1) || !strings.Contains(said, c.says) {
			t.Errorf("%s: %s", name, said)
		}
	}
}

func TestASwitchoverPrefersAMemberWithTheCurrentPlan(t *testing.T) {
	w := newTrio()
	expect := func(want string) {
		t.Helper()
		if got := UpToDateCandidate(*w.Cluster, false); string(got) != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	expect("")
	w.a.Plan, w.b.Plan, w.c.Plan = planAt(2, "clients", "2"), planAt(2, "clients", "2"), planAt(1)
	expect("b")
	w.b.Streaming = false
	expect("")
	w.b.Streaming, w.b.Key.Site, w.c.Key.Site = true, "west", "east"
	w.View.Members[1].Site, w.View.Members[2].Site = "west", "east"
	expect("")
}

func TestAFormerAuthorityIsNotToBeTrustedAgain(t *testing.T) {
	const trust = "set ctl.cacert in this host's file to the certificate of that authority"
	for _, plan := range []*Plan{nil, {}} {
		w := newTrio()
		w.a.Plan, *w.c = plan, Report{Member: "c", Unreachable: "TLS error: unknown; " + trust, TLS: &TLSFailure{"unknown", trust}}
		_, err := PlanSwitchover(*w.Cluster, "c", false)
		for _, said := range []string{err.Error(), strings.Join(Assess(*w.Cluster).Lines(func(Problem) bool { return true }), "\n")} {
			if strings.Contains(said, "ctl.cacert") != (plan == nil) || strings.Contains(said, "`regent apply shop`") == (plan == nil) {
				t.Errorf("with the plan %v: %s", plan, said)
			}
		}
	}
}

// textsOfTheProduct returns the string constants of the packages that give advice, with sums of them joined.
func textsOfTheProduct(t *testing.T) (texts []string) {
	var text func(e ast.Node) string
	text = func(e ast.Node) string {
		if sum, is := e.(*ast.BinaryExpr); is && sum.Op == token.ADD {
			return text(sum.X) + text(sum.Y)
		}
		if literal, is := e.(*ast.BasicLit); is && literal.Kind == token.STRING {
			unquoted, _ := strconv.Unquote(literal.Value) // the parser has accepted it
			return unquoted
		}
		return "x"
	}
	readiness, _ := filepath.Glob("../../pgmgr/readiness*.go") // the pattern is valid
	for _, dir := range append(readiness, ".", "../client/restclient", "doctor", "../cli/patronictl", "../agent/api",
		"../../fsm/succession") {
		err := filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") || path == "plan_advice.go" {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			ast.Inspect(file, func(n ast.Node) bool {
				found := text(n)
				if len(found) > 10 {
					texts = append(texts, found)
				}
				return len(found) <= 10
			})
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return texts
}

// If this fails after you have worded some advice, bring planPhrases up to date.
func TestAdviceForAPlanNamesNoFileOfAMember(t *testing.T) {
	texts := textsOfTheProduct(t)
	for i, pattern := range planPatterns() {
		if !pattern.MatchString(strings.Join(texts, "\n")) {
			t.Errorf("no advice says %q", planPhrases[i][0])
		}
	}
	edits := regexp.MustCompile(`(?i)(in|from|correct) (its|its own|the member's|the member's own|the members'|this host's) files?|the file of `)
	// A migration of the DCS does need edits, and a command's help or a client's login has nothing to do with the plan.
	exempt := regexp.MustCompile(`dcs move|ctl\.certfile and ctl\.keyfile|^Print |^Make members read`)
	for _, text := range texts {
		fitted := AdviceForPlan("shop", text)
		if edits.MatchString(fitted) && !exempt.MatchString(text) || AdviceForPlan("shop", fitted) != fitted {
			t.Errorf("%q becomes %q", text, fitted)
		}
	}
}
