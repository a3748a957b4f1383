package story

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/health"
)

func TestAnyAnswerFitsOneScreenAndKeepsWhatMatters(t *testing.T) {
	for _, words := range []int{1, 12, 40, 150} {
		for _, problems := range []int{-1, 0, 1, 3, 40} { // -1: from the journal
			long := func(first string) string {
				return first + strings.Repeat(" `a command` größe", words/3) + strings.Repeat("/", words)
			}
			a := Answer{
				Known: true, Member: "b", Phase: fsm.Leading, Rule: "leading/leading",
				Brief:    Brief{What: long("WHAT"), Why: long("WHY"), Do: long("DO")},
				Rejected: []fsm.Rejected{{Rule: "REJECTED"}}, Turns: []Turn{{Reason: long("older")}, {Reason: long("newest")}},
			}
			want := []string{"WHAT", "WHY", "DO", "--details"}
			if problems >= 0 {
				a.Health = &health.Assessment{Leader: "b", Writable: health.Yes, Sites: make([]health.SiteLoss, 5)}
				a.Failover = &Failover{From: "a", To: "b", Cause: long("CAUSE"), Loss: long("LOSS"), Do: long("REMEDY")}
				want = append([]string{"Failover from a to b", "CAUSE", "LOSS", "REMEDY"}, want...)
			}
			for i := range problems {
				p := health.Problem{Severity: health.Warning, Title: fmt.Sprint("TITLE", i), Cause: long("because")}
				p.Remedy = long(fmt.Sprint("FIX", i))
				a.Health.Problems = append(a.Health.Problems, p)
				a.Health.Groups = append(a.Health.Groups, health.Group{Problem: p, Covers: []int{i}})
			}
			if problems > 0 {
				want = append(want[:len(want)-1], "TITLE0", "FIX0")
			}
			if problems == 40 {
				want = append(want, "more problems")
			}
			text := a.Screen(time.UTC)
			rest, whole := text, !strings.Contains(text, "REJECTED")
			for _, part := range want {
				_, after, found := strings.Cut(rest, part)
				rest, whole = after, whole && found
			}
			// This is a terminal's row: it ends with the line, or when it is full.
			whole = whole && len(regexp.MustCompile(`.{0,80}\n|.{80}`).FindAllString(text, -1)) <= screenRows
			if !whole || words == 1 && problems < 3 && strings.Contains(text, "…") {
				t.Errorf("%d words, %d problems:\n%s", words, problems, text)
			}
		}
	}
}

func TestLongPathsAndCommandsCanBeCopiedFromTheScreen(t *testing.T) {
	path := strings.Repeat("/directory", 9)
	command := "`pg_waldump -p " + path + " -t 1`"
	a := Answer{Known: true, Failover: &Failover{Loss: "rows saved in " + path + " today. Run " + command, Do: strings.Repeat("word ", 40)}}
	text := a.Screen(time.UTC)
	if !strings.Contains(text, path+" today") || !strings.Contains(text, command) || len(regexp.MustCompile(`.{81,}`).FindAllString(text, -1)) != 2 {
		t.Error(text)
	}
}

func TestOldStepsOfAnUpgradeDoNotPushNewerPhasesOffTheScreen(t *testing.T) {
	a := Answer{Known: true, Phase: fsm.Leading, Turns: []Turn{{Time: time.Unix(100, 0), Reason: "NEWEST"}}}
	for i := range int64(30) {
		a.Steps = append(a.Steps, Step{Time: time.Unix(i, 0), Reason: fmt.Sprint("STEP", i)})
	}
	if text := a.Screen(time.UTC); !regexp.MustCompile(`(?s)STEP29.*NEWEST`).MatchString(text) || strings.Contains(text, "STEP0") {
		t.Error(text)
	}
}

func TestAPipeStillBeginsWithTheBrief(t *testing.T) {
	a := Answer{Known: true, Brief: Brief{What: "w", Why: "y", Do: "d"}, Failover: &Failover{From: "a", To: "b", Cause: "c"}}
	if text := a.Text(time.UTC); !strings.HasPrefix(text, "What: w\nWhy:  y\nDo:   d\n\nFailover from a to b") {
		t.Error(text)
	}
}
