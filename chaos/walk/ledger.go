package walk

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"
)

// ledger remembers every acknowledged row, who has it, and who was promoted when. It knows no
// cluster, so that its judgement can be tested. Times count from the sequence's beginning.
type ledger struct {
	// timeout is for how long a member that comes up without a leader waits for those that may have more.
	timeout time.Duration
	rows    map[int64]*row
	terms   []term
	starts  []start
	losses  []loss
	// asked is whom an operator failed over to last, which ends every wait of that member.
	asked string
}

// row is an acknowledged one.
type row struct {
	by   string
	step int
	at   time.Duration
	// holders are the members that have it flushed, as far as it was seen.
	storedOn map[string]bool
	// The row is in the WAL of that reign before that position.
	term int
	lsn  int64
}

// reign begins when a member is seen out of recovery that wasn't before.
type term struct {
	who string
	at  time.Duration
	// lag is how long before that it was last seen in recovery, or down: it was promoted in between.
	lag time.Duration
	// free is since when there was no primary.
	free time.Duration
	// up are the members whose agents ran, by since when.
	up map[string]time.Duration
	// followed: it streamed from the last primary until that one's end.
	followed bool
	// orderly: the last primary was told to end, so that it could leave word of what it had.
	cleanStop bool
	// asked: an operator failed over to it by name.
	asked bool
}

// start is one of an agent.
type start struct {
	who string
	at  time.Duration
}

// loss are rows that a primary turned out not to have, alike in what matters.
type loss struct {
	rows     int
	by       string
	steps    []string // after which they were written
	storedOn []string
	term     term
}

// startTimeout is primary_start_timeout: for so long whoever is known to have more is waited for.
const startTimeout = 5 * time.Minute

func newLedger(timeout time.Duration) *ledger {
	return &ledger{timeout: timeout, rows: map[int64]*row{}}
}

// reigning is the number of a member's present reign; -1: it wasn't seen as a primary.
func (l *ledger) currentTerm(who string) int {
	for i, r := range slices.Backward(l.terms) {
		if r.who == who {
			return i
		}
	}
	return -1
}

// flushed notes that a standby has the WAL of a reign up to a position.
func (l *ledger) flushed(term int, standby string, lsn int64) {
	for _, r := range l.rows {
		if r.term == term && r.lsn <= lsn {
			r.storedOn[standby] = true
		}
	}
}

// present notes what a primary has at a position of its WAL. What it lacks is lost.
func (l *ledger) present(term int, ids []int64, lsn int64) {
	there := make(map[int64]bool, len(ids))
	for _, id := range ids {
		there[id] = true
	}
	who := l.terms[term].who
	alike := map[string]*loss{}
	for _, id := range slices.Sorted(maps.Keys(l.rows)) {
		r := l.rows[id]
		if there[id] {
			r.storedOn[who] = true
			if r.term != term {
				r.term, r.lsn = term, lsn
			}
			continue
		}
		delete(l.rows, id)
		firstTermWithout := l.firstTermWithout(r, term)
		storedOn := slices.Sorted(maps.Keys(r.storedOn))
		key := fmt.Sprint(r.by, storedOn, firstTermWithout)
		if alike[key] == nil {
			alike[key] = &loss{by: r.by, storedOn: storedOn, term: l.terms[firstTermWithout]}
		}
		x := alike[key]
		x.rows++
		if step := strconv.Itoa(r.step); !slices.Contains(x.steps, step) {
			x.steps = append(x.steps, step)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(alike)) {
		l.losses = append(l.losses, *alike[key])
	}
}

// culprit is the reign that began without the row: the first one after it of a member that hadn't it.
func (l *ledger) firstTermWithout(r *row, last int) int {
	for i, g := range l.terms[:last+1] {
		if g.at > r.at && !r.storedOn[g.who] {
			return i
		}
	}
	return last
}

// avoidable returns why the rows needn't have been lost; empty: they were given up, since everybody
// who had them was down for as long as a member without them waits.
func (l *ledger) avoidable(x loss) string {
	g := x.term
	since, timeout := max(g.up[g.who], g.free), l.timeout
	switch {
	case g.followed || g.asked:
		// Whoever streamed until the primary's end replaces it without waiting for the silent, and so does whom an
		// operator named.
		timeout = 0
	case g.cleanStop:
		timeout = max(timeout, startTimeout)
	}
	for _, h := range x.storedOn {
		// One that is started when the wait is over can't answer any more before the promotion.
		if up, ok := g.up[h]; ok && h != g.who && up <= g.at-g.lag && up < since+timeout {
			return h + " had them and was up"
		}
	}
	for _, s := range l.starts {
		if slices.Contains(x.storedOn, s.who) && s.who != g.who && s.at > g.at-g.lag && s.at < since+timeout {
			return fmt.Sprintf("%s had them and came up %s later, and %s is to wait %s for that",
				s.who, tenths(max(s.at-g.at, 0)), g.who, timeout)
		}
	}
	return ""
}

// judge puts the losses into words: failures, and what was given up.
func (l *ledger) classifyLosses() (bad, givenUp []string) {
	for _, x := range l.losses {
		text := fmt.Sprintf("%d rows lost that %s acknowledged after step %s and %s had; %s was promoted without them at %s",
			x.rows, x.by, strings.Join(x.steps, " and "), strings.Join(x.storedOn, " and "), x.term.who, tenths(x.term.at))
		if why := l.avoidable(x); why != "" {
			bad = append(bad, text+", though "+why)
		} else {
			givenUp = append(givenUp, text+", while nobody who had them was up")
		}
	}
	return bad, givenUp
}

func tenths(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// complete reports that a member has every row.
func (l *ledger) complete(who string) bool {
	for _, r := range l.rows {
		if !r.storedOn[who] {
			return false
		}
	}
	return true
}

// without is how many rows aren't among those.
func (l *ledger) without(ids []int64) int {
	there := make(map[int64]bool, len(ids))
	for _, id := range ids {
		there[id] = true
	}
	missing := 0
	for id := range l.rows {
		if !there[id] {
			missing++
		}
	}
	return missing
}
