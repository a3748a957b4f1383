package live

import (
	"strings"
	"testing"
	"time"
)

const second = time.Second

// threeRows returns a ledger in which A has been primary from the start and acknowledged three rows after step 1. The
// given members have the rows.
func threeRows(storedOn ...string) *ledger {
	l := newLedger(5 * second)
	l.terms = []term{{who: "A"}}
	for id := int64(1); id <= 3; id++ {
		l.rows[id] = &row{by: "A", step: 1, at: second, storedOn: map[string]bool{}}
		for _, h := range storedOn {
			l.rows[id].storedOn[h] = true
		}
	}
	return l
}

func TestLossesAreToldFromWhatIsGivenUp(t *testing.T) {
	for _, c := range []struct {
		name string
		// next is the term after A's, and starts are the agents' starts.
		next   term
		starts []start
		bad    string // empty if the loss is unavoidable
	}{
		{
			name: "the holder was up",
			next: term{who: "B", at: 10 * second, free: 5 * second, up: map[string]time.Duration{"A": 9 * second, "B": 3 * second}},
			bad:  "A had them and was up",
		},
		{
			name: "it was started when the wait was over, and had no time to answer",
			next: term{who: "B", at: 10 * second, free: 3 * second, up: map[string]time.Duration{"A": 9 * second, "B": 4 * second}},
		},
		{
			name: "it was started after the promotion, which was seen late",
			next: term{who: "B", at: 10 * second, lag: 2 * second, free: 3 * second,
				up: map[string]time.Duration{"A": 9 * second, "B": 6 * second}},
		},
		{
			name:   "it came up while the one without them had to wait",
			next:   term{who: "B", at: 10 * second, free: 5 * second, up: map[string]time.Duration{"B": 9 * second}},
			starts: []start{{"A", 13 * second}}, bad: "A had them and came up 3s later",
		},
		{
			name:   "it came up too late",
			next:   term{who: "B", at: 10 * second, free: 5 * second, up: map[string]time.Duration{"B": 9 * second}},
			starts: []start{{"A", 15 * second}},
		},
		{
			name:   "a primary that was stopped in order leaves word, and is waited for much longer",
			next:   term{who: "B", at: 10 * second, free: 5 * second, up: map[string]time.Duration{"B": 9 * second}, cleanStop: true},
			starts: []start{{"A", 100 * second}}, bad: "A had them and came up 1m30s later",
		},
		{
			name:   "whoever streamed to the end waits for no silent one",
			next:   term{who: "B", at: 10 * second, free: 9 * second, up: map[string]time.Duration{"B": 0}, followed: true},
			starts: []start{{"A", 11 * second}},
		},
		{
			name:   "an operator named it",
			next:   term{who: "B", at: 10 * second, free: 5 * second, up: map[string]time.Duration{"B": 9 * second}, cleanStop: true, asked: true},
			starts: []start{{"A", 11 * second}},
		},
		{
			name:   "whoever didn't stream does, however long it was up",
			next:   term{who: "B", at: 10 * second, free: 9 * second, up: map[string]time.Duration{"B": 0}},
			starts: []start{{"A", 11 * second}}, bad: "A had them and came up 1s later",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			l := threeRows("A")
			l.terms = append(l.terms, c.next)
			l.starts = c.starts
			l.present(1, nil, 100)
			bad, givenUp := l.classifyLosses()
			if len(bad)+len(givenUp) != 1 {
				t.Fatalf("bad %q, given up %q: want one sentence", bad, givenUp)
			}
			text := strings.Join(bad, "")
			if (c.bad == "") != (text == "") || !strings.Contains(text, c.bad) {
				t.Errorf("bad: %q, want %q", text, c.bad)
			}
			if len(l.rows) != 0 {
				t.Error("lost rows are still counted")
			}
		})
	}
}

func TestWhatStandbysFlushedIsTheirs(t *testing.T) {
	l := threeRows("A")
	l.present(0, []int64{1, 2, 3}, 50)
	l.rows[3].lsn = 70
	l.flushed(0, "B", 60)
	if l.complete("B") || !l.rows[1].storedOn["B"] || l.rows[3].storedOn["B"] {
		t.Errorf("B flushed up to 60 and is said to have %v", l.rows)
	}
	l.flushed(0, "B", 70)
	if !l.complete("B") {
		t.Error("B flushed everything, and something is missing")
	}
	l.terms = append(l.terms, term{who: "B", at: 2 * second})
	l.flushed(1, "C", 1000)
	if l.complete("C") {
		t.Error("another reign's positions say nothing of these rows")
	}
	l.present(1, []int64{1, 2, 3}, 90)
	l.flushed(1, "C", 90)
	if !l.complete("C") {
		t.Error("B has everything before 90, and C flushed that")
	}
	if missing := l.without([]int64{1, 3, 8}); missing != 1 {
		t.Errorf("%d rows are missing, want 1", missing)
	}
}

// The current primary may be the successor of the one whose promotion lost the rows.
func TestTheFirstOneWithoutTheRowsGaveThemUp(t *testing.T) {
	l := threeRows("A")
	up := map[string]time.Duration{"A": 0, "B": 0, "C": 0}
	l.terms = append(l.terms, term{who: "B", at: 4 * second, up: up}, term{who: "C", at: 8 * second, up: up})
	l.present(2, nil, 100)
	if bad, _ := l.classifyLosses(); len(bad) != 1 || !strings.Contains(bad[0], "B was promoted without them at 4s") {
		t.Errorf("got %q", bad)
	}
}
