package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"regexp"
	"strings"
	"testing"
)

// Each rule of SAFETY.md has a reason and a place in the code, and every name there is declared in the file given for it.
func TestEverySafetyRuleHasItsPlaceInTheCode(t *testing.T) {
	page, err := os.ReadFile("../../docs/dev/SAFETY.md")
	if err != nil {
		t.Fatal(err)
	}
	quoted, rules := regexp.MustCompile("`([^`]+)`"), map[string]bool{}
	for _, section := range strings.Split(string(page), "\n### ")[1:] {
		rule, _, _ := strings.Cut(section, ":")
		_, code, _ := strings.Cut(section, "\n*Code:* ")
		code, _, _ = strings.Cut(code, "\n\n")
		if rules[rule] || !strings.Contains(section, "\n*Why:* ") {
			t.Errorf("%s is there twice, or has no reason", rule)
		}
		rules[rule] = true
		for place := range strings.SplitSeq(code, ";") {
			words := quoted.FindAllStringSubmatch(place, -1)
			if len(words) < 2 {
				t.Errorf("%s: the place %q needs a name and a file", rule, place)
				continue
			}
			file := words[len(words)-1][1]
			declared := declaredIn(t, "../../"+file)
			for _, name := range words[:len(words)-1] {
				if !declared[name[1]] {
					t.Errorf("%s: %s does not declare %s", rule, file, name[1])
				}
			}
		}
	}
	for _, cited := range regexp.MustCompile(`\bS\d+\b`).FindAllString(string(page), -1) {
		if !rules[cited] {
			t.Errorf("the page cites %s, which has no section", cited)
		}
	}
	if len(rules) == 0 {
		t.Error("the page has no rules")
	}
}

// declaredIn returns the names at the top level of a Go file, including its methods.
func declaredIn(t *testing.T, file string) map[string]bool {
	t.Helper()
	parsed, err := parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)
	if err != nil {
		t.Error(err)
		return nil
	}
	names := map[string]bool{}
	ast.Inspect(parsed, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncDecl:
			names[n.Name.Name] = true
		case *ast.TypeSpec:
			names[n.Name.Name] = true
		case *ast.ValueSpec:
			for _, name := range n.Names {
				names[name.Name] = true
			}
		default:
			return true
		}
		return false
	})
	return names
}
