package health

import (
	"fmt"
	"math/bits"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// ownFacts are the alerts that don't select by code, with the problems that they stand for. Most read the member's own
// metrics, so they name its instance, and need no other member.
var ownFacts = map[string][]Code{
	"RegentNoPrimary": {NoPrimary}, "RegentWritesDown": {LeaderUnreachable, CommitsBlocked, Suspended}, "RegentTwoPrimaries": {TwoPrimaries},
	"RegentNoSuccessor": {NoSuccessor}, "RegentPaused": {MaintenanceMode}, "RegentAgentSilent": {MemberUnreachable},
	"RegentPostgresDown": {MemberNotReady}, "RegentJournalDegraded": {JournalFailing}, "RegentStoreSilent": {StoreUnreachable},
	"RegentNotStreaming": {NotStreaming}, "RegentArchiveFailing": {ArchiveFailing}, "RegentArchiveBacklog": {ArchiveBacklog},
	"RegentArchiveGap": {ArchiveGap}, "RegentSlotLostChanges": {SlotLostChanges}, "RegentSlotWouldBeLost": {SlotWouldBeLost},
	"RegentSlotRetainsWAL": {SlotRetainsWAL}, "RegentPoolerLost": {PoolerMissing, PoolerFailing},
}

func TestEachProblemHasOneAlertWithItsThreshold(t *testing.T) {
	source, err := os.ReadFile("problem.go")
	rules, err2 := os.ReadFile("../../packaging/monitoring/alerts.yml")
	if err != nil || err2 != nil {
		t.Fatal(err, err2)
	}
	thresholds := map[string]string{
		"RegentLagging":        fmt.Sprintf("> 2 ^ %d\n", bits.TrailingZeros64(muchToReplay)),
		"RegentSlotRetainsWAL": fmt.Sprintf("> 2 ^ %d\n", bits.TrailingZeros64(veryMuchRetained)),
		"RegentArchiveBacklog": fmt.Sprintf("> %.0f\n", archiveLate.Seconds()),
	}
	codes := regexp.MustCompile(`Code = "(.*)"`).FindAllStringSubmatch(string(source), -1)
	alerts := map[Code][]string{}
	for _, rule := range strings.Split(string(rules), "- alert: ")[1:] {
		name := strings.Fields(rule)[0]
		if !strings.Contains(rule, thresholds[name]) {
			t.Errorf("%s lacks the assessment's threshold, %s", name, thresholds[name])
		}
		covered := ownFacts[name]
		if match := regexp.MustCompile(`code(=~|!~)"([a-z|-]+)"`).FindStringSubmatch(rule); match != nil {
			for _, code := range codes {
				if slices.Contains(strings.Split(match[2], "|"), code[1]) != (match[1] == "!~") {
					covered = append(covered, Code(code[1]))
				}
			}
		}
		for _, code := range covered {
			alerts[code] = append(alerts[code], name)
		}
	}
	for _, code := range codes {
		if found := alerts[Code(code[1])]; len(found) != 1 {
			t.Errorf("%s has the alerts %v", code[1], found)
		}
	}
}
