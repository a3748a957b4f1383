package story

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/sandbox/recorded"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// Today's rules would not always have decided as that release did. The leader's agent was killed once.
func TestWhyHasNameAndSummaryAtEachMomentOfAFormerReleasesJournal(t *testing.T) {
	testset.OnlyAll(t)
	disagreeing := 0
	for member, dir := range map[events.NodeName]string{
		"n1": filepath.Join(recorded.Unpack(t, "../replay/testdata/journal-c631cde.tar.gz"), "journal"),
		"n2": recorded.Unpack(t, "../replay/testdata/journal-leader-c631cde.tar.gz"),
	} {
		differing := 0
		for c, err := range Read(dir, time.UTC) {
			if err != nil {
				t.Fatal(err)
			}
			if !c.Agrees() {
				disagreeing++
			}
			if !c.Agrees() || c.Known && c.Journaled != nil && c.Journaled.Text != c.Decision.Reason.Text {
				differing++
			}
			if a, err := Ask(dir, c.Wall); err != nil || a.Member != member || !strings.Contains(a.Brief.What, string(member)+" ") ||
				a.Brief.Why == "" {
				t.Errorf("%s at #%d: member %q, %+v, %v", member, c.Seq, a.Member, a.Brief, err)
			}
		}
		if differing == 0 {
			t.Errorf("the journal of %s has no decision that would be another today, or worded differently", member)
		}
	}
	if disagreeing == 0 {
		t.Error("no decision would be another today")
	}
}

func TestWhyHasNameAndSummaryAfterAStretchThatDoesNotFit(t *testing.T) {
	s := search{at: time.Unix(9, 0)}
	r := reader{zone: time.UTC, known: true, yield: func(c Chapter, _ error) bool { s.take(c); return true }}
	r.state.Self = "n1"
	r.take(journal.Record{Seq: 7, Kind: replay.KindQuiet, Payload: []byte(
		`{"count":2,"phase":"leading","rule":"leading/steady","text":"the leader key is ours","changes":{"flight.3.since":1}}`)})
	s.conclude()
	if r.known || s.answer.Member != "n1" || s.answer.Brief.What != "n1 is the primary." {
		t.Errorf("the state is known: %v; the answer: %+v", r.known, s.answer)
	}
}

func TestAReasonInAFormerReleasesWordsIsTheSameDecision(t *testing.T) {
	c := Chapter{Known: true,
		Journaled: &fsm.Derived{From: fsm.Leading, To: fsm.Leading, Rule: "leading/steady", Text: "the leader key is ours"}}
	c.Decision.From, c.Decision.To = fsm.Leading, fsm.Leading
	c.Decision.Reason.Rule, c.Decision.Reason.Text = "leading/steady", "this member holds the leader lock"
	if _, note := rejected(c); note != "" {
		t.Errorf("the same rule in other words: %s", note)
	}
	c.Decision.Reason.Rule = "leading/switchover"
	if _, note := rejected(c); !strings.Contains(note, "would decide differently") {
		t.Errorf("another rule: %q", note)
	}
	for _, prefix := range []string{"judge", "check for"} {
		if got := Plain(prefix + " divergence: unavailable: connection refused"); got != "connection refused" {
			t.Errorf("the developer's prefix is shown: %s", got)
		}
	}
}
