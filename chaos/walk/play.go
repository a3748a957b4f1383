package walk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// play is one run of a sequence on a testbed.
type play struct {
	f     *testbed
	o     Options
	ctx   context.Context
	names map[string]*member

	step          int
	hasty, paused bool
	// storeReplaced means that the store or its contents were replaced. The effects show within a ttl.
	storeReplaced bool
	// storeWipedAt is when the store lost its record of the leader. It is zero once the members have settled again.
	storeWipedAt time.Time

	mu    sync.Mutex // guards what follows
	notes []string
	bad   []string
}

// Result is the result of a sequence.
type Result struct {
	Sequence Sequence
	Members  int
	Took     time.Duration
	// Names maps the letters to members, as in "A=n2 B=n1".
	Names string
	// Bad lists the broken guarantees. GivenUp lists the rows that were lost while no member that had them was up.
	Bad, GivenUp []string
	// Notes lists refused requests and similar remarks.
	Notes []string
	// Production is what the checks of the production profile found.
	Production *production.Report
	// Folder is the directory with the journals and logs of a failed sequence.
	Folder string
}

func (p *play) note(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.notes = append(p.notes, fmt.Sprintf("step %d: ", p.step)+fmt.Sprintf(format, args...))
}

func (p *play) fail(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.bad = append(p.bad, fmt.Sprintf(format, args...))
}

// started records the start of an agent in the ledger.
func (p *play) started(m *member) {
	o := p.f.seen
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ledger.starts = append(o.ledger.starts, start{m.Name(), o.now()})
}

// run plays a sequence. The result is meaningless if ctx ended meanwhile.
func (p *play) run(s Sequence) Result {
	r := Result{Sequence: s}
	primary, err := p.ready(s)
	if err != nil {
		r.Bad = []string{fmt.Sprintf("not whole before the first step: %v%s", err, p.states())}
		return r
	}
	r.Names = p.name(primary)
	began := time.Now()
	ledger := newLedger(p.o.timeout())
	p.f.seen.begin(ledger)
	p.write()
	for i, step := range s {
		p.step = i + 1
		who := p.who(step.names)
		p.excuse(step.verb, who)
		if err := step.verb.do(p, who, step.argument); err != nil {
			p.note("%v", err)
		}
		if p.ctx.Err() != nil {
			return r
		}
		if !step.verb.quiet {
			p.settle()
			p.write()
		}
	}
	p.step++
	p.finish()
	r.Production = p.verify()
	for _, x := range p.f.seen.twoPrimaries() {
		p.fail("two primaries at once: %s", x)
	}
	lost, givenUp := ledger.classifyLosses()
	r.Took, r.Notes, r.GivenUp, r.Bad = time.Since(began), p.notes, givenUp, append(lost, p.bad...)
	return r
}

// ready waits until all members stream, and takes a copy of the store for a sequence that needs one.
func (p *play) ready(s Sequence) (*member, error) {
	ctx, cancel := context.WithTimeout(p.ctx, settleWithin+2*p.o.slack())
	defer cancel()
	if s.has("do") {
		if err := errors.Join(p.f.store.Kill(), p.f.store.Save(p.f.backup()), p.f.runStore(ctx)); err != nil {
			return nil, err
		}
	}
	if err := p.beginProfile(ctx); err != nil {
		return nil, err
	}
	return p.f.awaitStreaming(ctx)
}

// name assigns the letters to the members, with A for the primary, and returns the assignment as text.
func (p *play) name(primary *member) string {
	p.names = map[string]*member{"A": primary}
	text, next := "A="+primary.Name(), 'B'
	for _, m := range p.f.members {
		if m != primary {
			p.names[string(next)] = m
			text += fmt.Sprintf(" %c=%s", next, m.Name())
			next++
		}
	}
	return text
}

// who resolves members' letters. L is the current leader, and R is the first other running member.
func (p *play) who(names []string) []*member {
	leader := p.f.seen.primary()
	if leader == nil {
		leader = p.names["A"]
	}
	var out []*member
	for _, name := range names {
		m := p.names[name]
		switch name {
		case "L":
			m = leader
		case "R":
			m = p.names["B"]
			for _, other := range slices.Backward(p.f.members) {
				if other.runs() && other != leader {
					m = other
				}
			}
		}
		if !slices.Contains(out, m) {
			out = append(out, m)
		}
	}
	return out
}

// hastyTimeout is how long a hasty operator waits for a leader.
const hastyTimeout = 1500 * time.Millisecond

// settle waits after a step as an operator would: until all running members stream, or only briefly if hasty. The
// sequence fails if there should be a leader and none appears.
func (p *play) settle() {
	if p.hasty {
		ctx, cancel := context.WithTimeout(p.ctx, hastyTimeout)
		defer cancel()
		for p.f.seen.primary() == nil && sandbox.Pause(ctx, pollEvery/4) == nil {
		}
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(p.ctx, p.o.settles())
	defer cancel()
	if _, err := p.f.awaitStreaming(ctx); err == nil {
		if time.Since(p.storeWipedAt) > 2*p.o.TTL {
			p.storeWipedAt = time.Time{}
		}
		return
	}
	ctx, cancel = context.WithTimeout(p.ctx, p.o.leads()-time.Since(began))
	defer cancel()
	for p.f.seen.primary() == nil {
		who := p.dueLeader()
		if who == "" {
			return
		}
		if sandbox.Pause(ctx, pollEvery) != nil {
			if p.ctx.Err() == nil {
				p.fail("no leader %s after step %d, though %s runs and has every row%s", tenths(time.Since(began)), p.step, who, p.states())
			}
			return
		}
	}
}

// dueLeader returns a member that should be able to lead: it runs, it has every row, and the store is available. It
// returns "" if no leader is required now. That includes a wiped store while a member is down, because the others then
// wait for that member for as long as a start may take.
func (p *play) dueLeader() string {
	running := p.f.running()
	if !p.storeWipedAt.IsZero() && running < len(p.f.members) {
		return ""
	}
	if p.f.store == nil && 2*(running+p.f.witnesses()) <= len(p.f.members)+p.f.witnesses() || !p.f.storeRuns || p.paused {
		return ""
	}
	o := p.f.seen
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, m := range p.f.members {
		if m.runs() && o.ledger.complete(m.Name()) {
			return m.Name()
		}
	}
	return ""
}

// rowsPerStep is how many rows are written after each step.
const rowsPerStep = 3

// write inserts rows on the primary, if there is one, and checks which of the earlier rows it has.
func (p *play) write() {
	primary := p.f.seen.primary()
	if primary == nil {
		return
	}
	ctx, cancel := context.WithTimeout(p.ctx, 2*pollTimeout)
	defer cancel()
	conn, err := connect(ctx, primary, pollTimeout)
	if err != nil {
		return // the primary is shutting down or being demoted
	}
	defer closeConn(conn)
	o := p.f.seen
	o.mu.Lock()
	term, ledger := o.currentTerm(primary), o.ledger
	o.mu.Unlock()
	for range rowsPerStep {
		id := p.f.next
		p.f.next++
		if _, err := conn.Exec(ctx, `INSERT INTO walked VALUES ($1, $2)`, id, primary.Name()); err != nil {
			return // the row was not acknowledged
		}
		o.mu.Lock()
		ledger.rows[id] = &row{by: primary.Name(), step: p.step, at: o.now(), storedOn: map[string]bool{primary.Name(): true}, term: -1,
			lsn: math.MaxInt64}
		o.mu.Unlock()
	}
	ids, at, err := rowsAt(ctx, conn)
	if err != nil {
		return
	}
	o.mu.Lock()
	ledger.present(term, ids, at)
	o.mu.Unlock()
	p.awaitStandbys(ctx, conn, term, at)
}

// rowsAt returns the rows, and an LSN that is after all of them.
func rowsAt(ctx context.Context, conn *pgx.Conn) (ids []int64, lsn int64, err error) {
	rows, err := conn.Query(ctx, `SELECT id FROM walked`)
	if err != nil {
		return nil, 0, err
	}
	if ids, err = pgx.CollectRows(rows, pgx.RowTo[int64]); err != nil {
		return nil, 0, err
	}
	err = conn.QueryRow(ctx, `SELECT (pg_current_wal_lsn() - '0/0')::bigint`).Scan(&lsn)
	return ids, lsn, err
}

// awaitStandbys briefly waits for the standbys to flush, so that the ledger knows which of them have the rows.
func (p *play) awaitStandbys(ctx context.Context, conn *pgx.Conn, term int, at int64) {
	timeout := 600 * time.Millisecond
	if p.hasty {
		timeout = 50 * time.Millisecond
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for {
		rows, err := conn.Query(ctx, standbyProgressQuery)
		if err != nil {
			return
		}
		all, err := pgx.CollectRows(rows, pgx.RowToStructByPos[standbyProgress])
		if err != nil {
			return
		}
		p.f.seen.recordFlushed(term, all)
		lags := func(s standbyProgress) bool { return s.LSN < at }
		if !slices.ContainsFunc(all, lags) && len(all) >= p.f.running()-1 || sandbox.Pause(ctx, pollEvery/5) != nil {
			return
		}
	}
}

// finish starts everything that is down, and checks that all members rejoin with every row.
func (p *play) finish() {
	if !p.f.storeRuns {
		if err := startStore(p, nil, ""); err != nil {
			p.fail("the store didn't come back: %v", err)
		}
	}
	if err := startAgents(p, p.f.members, ""); err != nil {
		p.fail("an agent can't be started: %v", err)
	}
	if p.storeReplaced {
		_ = sandbox.Pause(p.ctx, p.o.TTL+time.Second) // the next call checks ctx
	}
	ctx, cancel := context.WithTimeout(p.ctx, p.o.whole())
	defer cancel()
	for p.paused {
		m, _ := p.anyRunning()
		if err := m.PatchConfig(ctx, `{"pause": null}`); err == nil {
			p.paused = false
		} else if sandbox.Pause(ctx, pollEvery) != nil {
			p.fail("maintenance mode can't be ended: %v", err)
			return
		}
	}
	if _, err := p.f.awaitStreaming(ctx); err != nil {
		if p.ctx.Err() == nil {
			p.fail("not whole %s after all agents were started: %v%s", p.o.whole(), err, p.states())
		}
		p.write() // also detects lost rows
		return
	}
	p.write()
	for _, m := range p.f.members {
		if missing := p.lacks(m); missing != "" {
			p.fail("%s", missing)
		}
	}
}

// states describes each agent's state, for a failure message.
func (p *play) states() string {
	var text strings.Builder
	for _, m := range p.f.members {
		ctx, cancel := context.WithTimeout(p.ctx, pollTimeout)
		s, err := m.Status(ctx)
		cancel()
		if err != nil {
			fmt.Fprintf(&text, "; the agent of %s doesn't answer", m.Name())
			continue
		}
		fmt.Fprintf(&text, "; %s is %s (%s)", m.Name(), s.State, s.Role)
	}
	return text.String()
}

// catchUpTimeout is how long a standby may take to show the latest rows.
const catchUpTimeout = 10 * time.Second

// lacks waits until a member has every row. On timeout it describes what is missing.
func (p *play) lacks(m *member) string {
	ctx, cancel := context.WithTimeout(p.ctx, catchUpTimeout+p.o.slack())
	defer cancel()
	for {
		missing, err := p.missing(ctx, m)
		if err == nil && missing == 0 {
			return ""
		}
		if sandbox.Pause(ctx, pollEvery) == nil {
			continue
		}
		if err != nil {
			return fmt.Sprintf("%s streams, and its rows can't be read: %v", m.Name(), err)
		}
		return fmt.Sprintf("%s streams, and lacks %d rows that the primary has", m.Name(), missing)
	}
}

func (p *play) missing(ctx context.Context, m *member) (int, error) {
	conn, err := connect(ctx, m, pollTimeout)
	if err != nil {
		return 0, err
	}
	defer closeConn(conn)
	rows, err := conn.Query(ctx, `SELECT id FROM walked`)
	if err != nil {
		return 0, err
	}
	ids, err := pgx.CollectRows(rows, pgx.RowTo[int64])
	if err != nil {
		return 0, err
	}
	o := p.f.seen
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.ledger.without(ids), nil
}
