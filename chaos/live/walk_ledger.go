package live

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox/workload"
)

// ledger records every acknowledged row, which members have it, and every promotion. It does not access a cluster, so
// its logic can be unit-tested. Times are on the history's clock.
//
// A loss is avoidable if a member that had the rows was up before another member was promoted without them, or came up
// while that member was still required to wait. Asynchronous replication allows other losses, which are called given up.
type ledger struct {
	// timeout is how long a member that starts without a leader waits for members that may have more WAL.
	timeout time.Duration
	rows    map[int64]*row
	terms   []term
	starts  []start
	losses  []loss
	// asked is the target of the operator's latest failover. That member waits for no other.
	asked string
}

// row is an acknowledged row.
type row struct {
	by   string
	step int
	at   time.Duration
	// storedOn holds the members that were seen to have flushed the row.
	storedOn map[string]bool
	// The row is in the WAL of this term, before lsn.
	term int
	lsn  int64
}

// term is one member's time as primary. It begins when the member is first seen out of recovery.
type term struct {
	who string
	at  time.Duration
	// lag is how long before at the member was last seen in recovery or down. The promotion happened in between.
	lag time.Duration
	// free is the time since which there had been no primary.
	free time.Duration
	// up maps the members whose agents were running to the time of their start.
	up map[string]time.Duration
	// followed means that the member streamed from the previous primary until that one went down.
	followed bool
	// cleanStop means that the previous primary was shut down cleanly, so it could publish its final LSN.
	cleanStop bool
	// asked means that an operator named this member in a failover.
	asked bool
}

// start is the start of an agent.
type start struct {
	who string
	at  time.Duration
}

// loss is a group of lost rows with the same writer, the same copies and the same promotion that lost them.
type loss struct {
	rows     int
	by       string
	steps    []string // the steps after which the rows were written
	storedOn []string
	term     term
}

// startTimeout is primary_start_timeout. A candidate waits this long for a member that is known to have more WAL.
const startTimeout = 5 * time.Minute

func newLedger(timeout time.Duration) *ledger {
	return &ledger{timeout: timeout, rows: map[int64]*row{}}
}

// currentTerm returns the index of a member's latest term, or -1 if it was never seen as primary.
func (l *ledger) currentTerm(who string) int {
	for i, r := range slices.Backward(l.terms) {
		if r.who == who {
			return i
		}
	}
	return -1
}

// acknowledged records a row that was written after that step.
func (l *ledger) acknowledged(a workload.Ack, step int) {
	l.rows[a.Seq] = &row{by: a.Node, step: step, at: a.Acked, storedOn: map[string]bool{a.Node: true}, term: -1, lsn: math.MaxInt64}
}

// flushed records that a standby has the WAL of a term up to lsn.
func (l *ledger) flushed(term int, standby string, lsn int64) {
	for _, r := range l.rows {
		if r.term == term && r.lsn <= lsn {
			r.storedOn[standby] = true
		}
	}
}

// present records the rows that a primary has at lsn. Every other acknowledged row is lost.
func (l *ledger) present(term int, ids []int64, lsn int64) {

	who := l.terms[term].who
	alike := map[string]*loss{}
	for _, id := range slices.Sorted(maps.Keys(l.rows)) {
		r := l.rows[id]
		if slices.Contains(ids, id) {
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

// firstTermWithout returns the term that lost the row: the first one after the write whose primary did not have it.
func (l *ledger) firstTermWithout(r *row, last int) int {
	for i, g := range l.terms[:last+1] {
		if g.at > r.at && !r.storedOn[g.who] {
			return i
		}
	}
	return last
}

// avoidable returns why the loss could have been avoided. It returns "" if every member with the rows was down for as
// long as a candidate has to wait.
func (l *ledger) avoidable(x loss) string {
	g := x.term
	since, timeout := max(g.up[g.who], g.free), l.timeout
	switch {
	case g.followed || g.asked:
		// A member that streamed until the primary went down does not wait for unreachable members. Neither does a member
		// that an operator named.
		timeout = 0
	case g.cleanStop:
		timeout = max(timeout, startTimeout)
	}
	for _, h := range x.storedOn {
		// A member that starts after the wait has ended cannot answer before the promotion.
		if up, ok := g.up[h]; ok && h != g.who && up <= g.at-g.lag && up < since+timeout {
			return h + " had them and was up"
		}
	}
	for _, s := range l.starts {
		if slices.Contains(x.storedOn, s.who) && s.who != g.who && s.at > g.at-g.lag && s.at < since+timeout {
			return fmt.Sprintf("%s had them and came up %s later, and %s is to wait %s for that",
				s.who, short(max(s.at-g.at, 0)), g.who, timeout)
		}
	}
	return ""
}

// classifyLosses describes the losses, split into avoidable (bad) and unavoidable (givenUp) ones.
func (l *ledger) classifyLosses() (bad, givenUp []string) {
	for _, x := range l.losses {
		text := fmt.Sprintf("%d rows lost that %s acknowledged after step %s and %s had; %s was promoted without them at %s",
			x.rows, x.by, strings.Join(x.steps, " and "), strings.Join(x.storedOn, " and "), x.term.who, short(x.term.at))
		if why := l.avoidable(x); why != "" {
			bad = append(bad, text+", though "+why)
		} else {
			givenUp = append(givenUp, "given up: "+text+", while nobody who had them was up")
		}
	}
	return bad, givenUp
}

// complete reports whether a member has every row.
func (l *ledger) complete(who string) bool {
	for _, r := range l.rows {
		if !r.storedOn[who] {
			return false
		}
	}
	return true
}

// without counts the acknowledged rows that are not in ids.
func (l *ledger) without(ids []int64) int {

	missing := 0
	for id := range l.rows {
		if !slices.Contains(ids, id) {
			missing++
		}
	}
	return missing
}
