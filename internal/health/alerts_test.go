package health

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownFacts are the alerts that don't read regent_cluster_problem, with the problems that they stand for. They read a flag
// or a count, so they have no threshold that could differ from the assessment's.
var ownFacts = map[string][]Code{
	"RegentNoPrimary": {NoPrimary}, "RegentWritesDown": {LeaderUnreachable, CommitsBlocked, Suspended}, "RegentTwoPrimaries": {TwoPrimaries},
	"RegentNoSuccessor": {NoSuccessor}, "RegentPaused": {MaintenanceMode}, "RegentAgentSilent": {MemberUnreachable},
	"RegentPostgresDown": {MemberNotReady}, "RegentJournalDegraded": {JournalFailing},
	"RegentPrimaryChanged": nil, "RegentRestartDue": nil, "RegentDefect": nil,
}

func TestEachProblemHasOneAlertWhichTakesItsVerdict(t *testing.T) {
	source, err := os.ReadFile("problem.go")
	rules, err2 := os.ReadFile("../../packaging/monitoring/alerts.yml")
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	codes := regexp.MustCompile(`Code = "(.*)"`).FindAllStringSubmatch(string(source), -1)
	form := regexp.MustCompile(`^\w+ expr: >- max by \(scope, member, code, severity\) ` +
		`\(regent_cluster_problem\{severity!="note", code(=|=~|!~)"([a-z|-]+)"\}\) (for: \w+ )?annotations:`)
	alerts := map[Code][]string{}
	for _, rule := range strings.Split(string(rules), "- alert: ")[1:] {
		words := strings.Fields(rule)
		covered, own := ownFacts[words[0]]
		if match := form.FindStringSubmatch(strings.Join(words, " ")); match != nil {
			for _, code := range codes {
				if slices.Contains(strings.Split(match[2], "|"), code[1]) != (match[1] == "!~") {
					covered = append(covered, Code(code[1]))
				}
			}
		} else if !own {
			t.Errorf("%s has a condition or a severity of its own", words[0])
		}
		for _, code := range covered {
			alerts[code] = append(alerts[code], words[0])
		}
	}
	for _, code := range codes {
		if found := alerts[Code(code[1])]; len(found) != 1 {
			t.Errorf("%s has the alerts %v", code[1], found)
		}
	}
}
