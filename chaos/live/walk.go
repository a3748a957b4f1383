package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// quiet means that the cluster writes no WAL but that of the script's steps.
const quiet Need = "a cluster without load, which it gets by itself"

const walkForm = "walk TEXT"

func walkVerbs() []Verb {
	return []Verb{{Form: walkForm, Needs: quiet, Ours: true, do: walk, Doc: "Plays and judges [a sequence of an operator's steps](walk.md)."}}
}

// walkSteps maps the words of a sequence to the forms of their steps. NODE is each member behind the colon.
// The words without a form are the walk's own.
var walkSteps = map[string]string{
	"t": stopForm, "T": tellForm, "s": "start agent of NODE", "S": "start agent of NODE",
	"k": "kill agent of NODE", "K": "kill node of NODE", "p": "kill postmaster of NODE",
	"re": "restart postgres of NODE", "ri": "reinit NODE", "sw": "switchover from leader to NODE", "fo": "failover to NODE",
	"pause": "pause the cluster", "resume": "resume the cluster", "big": "fill a table at leader",
	"par": "set postgresql.parameters.max_connections=COUNT",
	"ds":  "kill the store", "du": "restore the store", "dx": "delete all keys of the store",
	"dn": "replace the store by an empty one", "do": "put the copy of the store back",
	"w": "", "hasty": "",
}

// move is one step of a sequence.
type move struct {
	word string
	// members are letters. A to C are fixed at the start, and L and R depend on the current roles.
	members []string
	wait    time.Duration
}

// longestWait is the largest argument of w:, in seconds.
const longestWait = 600

// parseWalk reads a sequence for a cluster of the given size and store.
func parseWalk(text string, members int, store sandbox.StoreKind) (moves []move, err error) {
	for step := range strings.FieldsSeq(text) {
		m, err := parseMove(step, members, store)
		if err != nil {
			return nil, fmt.Errorf("read step %q of %q: %w", step, text, err)
		}
		moves = append(moves, m)
	}
	if moves == nil {
		return nil, errors.New("a sequence has no steps")
	}
	return moves, nil
}

func parseMove(step string, members int, store sandbox.StoreKind) (move, error) {
	word, argument, colon := strings.Cut(step, ":")
	m := move{word: word}
	switch form, known := walkSteps[word]; {
	case !known:
		return m, fmt.Errorf("there is no step %q; docs/dev/walk.md lists them", word)
	case strings.Contains(form, "store") && store == sandbox.RaftStore:
		return m, errors.New("the embedded store has no server to do that to")
	case word == "w":
		seconds, err := strconv.ParseFloat(argument, 64)
		if err != nil || !(seconds >= 0 && seconds <= longestWait) {
			return m, fmt.Errorf("it takes seconds, 0 to %d", longestWait)
		}
		m.wait = time.Duration(seconds * float64(time.Second))
	case strings.Contains(form, "NODE"):
		letters := []string{"L", "R", "A", "B", "C"}[:2+min(members, usualMembers)]
		for letter := range strings.SplitSeq(argument, "+") {
			if !slices.Contains(letters, letter) || slices.Contains(m.members, letter) {
				return m, fmt.Errorf("it takes members, each once: A to %s, L, R, joined by +", letters[len(letters)-1])
			}
			m.members = append(m.members, letter)
		}
	case colon:
		return m, errors.New("it takes nothing behind a colon")
	}
	return m, nil
}

// walker plays one sequence.
type walker struct {
	call
	*observer
	step          int
	hasty, paused bool
	// storeReplaced means that the store or its contents were replaced. The effects show within a ttl.
	storeReplaced bool
	// storeWipedAt is when the store lost its record of the leader. It is zero once the members have settled again.
	storeWipedAt time.Time
}

// walk adds to the run the losses that were avoidable, and each time that a leader was due and missing.
func walk(c call) error {
	moves, err := parseWalk(c.args[0], c.script.Members, c.key.store)
	if err != nil {
		return err
	}
	w := &walker{call: c, observer: observe(c.run)}
	if slices.ContainsFunc(moves, func(m move) bool { return m.word == "do" }) {
		err = errors.Join(w.do("copy the store"), w.awaitStreaming(settleWithin+w.slack()))
	}
	if err != nil {
		return err
	}
	w.write()
	for _, m := range moves {
		w.step++
		if err := w.move(m); err != nil {
			w.notes = append(w.notes, fmt.Sprintf("step %d: %v", w.step, err))
		}
		if !slices.Contains([]string{"T", "S", "w", "hasty"}, m.word) {
			w.settleAfterStep()
			w.write()
		}
	}
	w.step++
	err = w.finish()
	w.inLedger(func(l *ledger) {
		avoidable, givenUp := l.classifyLosses()
		w.broken, w.notes = append(w.broken, avoidable...), append(w.notes, givenUp...)
	})
	return err
}

// move does a step. Its error, such as a refusal, is no failure.
func (w *walker) move(m move) error {
	form, who, leader := walkSteps[m.word], w.who(m.members), w.primary()
	switch m.word {
	case "w":
		return sandbox.Pause(w.ctx, m.wait)
	case "hasty":
		w.hasty = true
		return nil
	case "s", "S":
		return w.start(who)
	case "t", "T", "k", "K":
		w.stopping(who, m.word == "t" || m.word == "T")
	case "sw", "fo":
		if who = who[:1]; who[0] == leader {
			return nil
		}
		if m.word == "fo" {
			w.inLedger(func(l *ledger) { l.asked = who[0].Name() })
		}
	case "par":
		form = strings.Replace(form, "COUNT", fmt.Sprint(60+w.load.Writer.Log().Next%40), 1)
	case "pause":
		w.paused = true
	case "resume":
		err := w.do(form)
		w.paused = err != nil // if so, finish tries again
		return err
	case "dx", "dn", "do":
		w.storeReplaced = true
		if m.word != "dx" || leader == nil { // a running leader just writes its keys again
			w.storeWipedAt = time.Now()
		}
	}
	return w.do(form, who...)
}

// do runs a form as a step. If it has a NODE, it runs for all these members at once.
func (w *walker) do(form string, who ...*sandbox.Node) error {
	var steps []Step
	for name, n := range w.names {
		if slices.Contains(who, n) || who == nil && name == "primary" {
			verb, args, err := match(Do, strings.Fields(strings.Replace(form, "NODE", name, 1)))
			if err != nil {
				return err
			}
			steps = append(steps, Step{Kind: Do, verb: verb, args: args})
		}
	}
	w.excuse(steps[0].verb.Form, who...)
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute+w.slack())
	defer cancel()
	return together(steps, func(s Step) error { return w.apply(ctx, s, s.verb.do) })
}

// who resolves letters. L is the current leader, and R is the first other running member.
func (w *walker) who(letters []string) (who []*sandbox.Node) {
	names := map[string]*sandbox.Node{"A": w.names["primary"], "B": w.names["replica"], "C": w.names["other"]}
	names["L"], names["R"] = cmp.Or(w.primary(), names["A"]), names["B"]
	for _, n := range slices.Backward(w.Cluster.Nodes()) {
		if n.On() && n != names["L"] {
			names["R"] = n
		}
	}
	for _, letter := range letters {
		if !slices.Contains(who, names[letter]) {
			who = append(who, names[letter])
		}
	}
	return who
}

// start starts those agents that are down, each as soon as its last process has ended.
func (w *walker) start(who []*sandbox.Node) error {
	ctx, cancel := context.WithTimeout(w.ctx, time.Minute+w.slack())
	defer cancel()
	return together(who, func(n *sandbox.Node) error {
		if n.On() {
			return nil
		}
		w.inLedger(func(l *ledger) { l.starts = append(l.starts, start{n.Name(), w.now()}) })
		if err := n.AwaitAgentEnd(ctx); err != nil {
			return err
		}
		w.inLedger(func(*ledger) { w.since[n] = w.now() })
		return n.PowerOn()
	})
}

// leaderWithin is how long a required leader may take to appear. A lease expires after one ttl, or two on Consul, and the
// candidate may then wait for another member.
func (w *walker) leaderWithin() time.Duration {
	return 2*w.Cluster.TTL() + w.ledger.timeout + 10*time.Second + w.slack()
}

// within polls a condition for at most that long.
func (w *walker) within(limit time.Duration, holds func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(w.ctx, limit)
	defer cancel()
	return await(ctx, holds)
}

// awaitStreaming returns when all running members stream from one primary.
func (w *walker) awaitStreaming(limit time.Duration) error {
	return w.within(limit, func(ctx context.Context) error {
		primary := w.primary()
		if primary == nil {
			return sandbox.ErrNoPrimary
		}
		if now, err := w.Cluster.Primary(ctx); now != primary {
			return errors.Join(fmt.Errorf("%s is no longer primary", primary.Name()), err)
		}
		names, err := primary.Streaming(ctx)
		if err == nil && len(names) < w.agents()-1 {
			err = fmt.Errorf("%s is primary, and only %v stream from it", primary.Name(), names)
		}
		return err
	})
}

// hastyTimeout is how long a hasty operator waits for a leader.
const hastyTimeout = 1500 * time.Millisecond

// settleAfterStep waits as an operator would: some seconds at most until all running members stream, or if hasty only
// briefly for a leader. The sequence fails if there should be a leader and none appears.
func (w *walker) settleAfterStep() {
	if w.hasty {
		for began := time.Now(); w.primary() == nil && time.Since(began) < hastyTimeout && sandbox.Pause(w.ctx, pollEvery/2) == nil; {
		}
		return
	}
	ttl := w.Cluster.TTL()
	settles := ttl + 3*time.Second
	if w.awaitStreaming(settles) == nil {
		if time.Since(w.storeWipedAt) > 2*ttl {
			w.storeWipedAt = time.Time{}
		}
		return
	}
	err := w.within(w.leaderWithin()-settles, func(context.Context) error {
		if due := w.dueLeader(); w.primary() == nil && due != nil {
			return fmt.Errorf("no leader %s after step %d, though %s runs and has every row", w.leaderWithin(), w.step, due.Name())
		}
		return nil
	})
	if err != nil {
		w.broken = append(w.broken, strings.Join(append([]string{err.Error()}, w.lastLogged()...), "\n"))
	}
}

// dueLeader returns a member that should be able to lead: it runs, it has every row, and the store is available. It
// returns nil if no leader is required now. That includes a wiped store while a member is down, because the others then
// wait for that member for as long as a start may take.
func (w *walker) dueLeader() (due *sandbox.Node) {
	wiped := !w.storeWipedAt.IsZero() && w.agents() < w.script.Members
	if wiped || !w.hasQuorum(w.agents()) || len(w.lostServers) > 0 || w.paused {
		return nil
	}
	w.inLedger(func(l *ledger) {
		for _, n := range w.Cluster.Nodes() {
			if n.On() && l.complete(n.Name()) {
				due = n
			}
		}
	})
	return due
}

// rowsPerStep is how many rows are written after each step.
const rowsPerStep = 3

const allRows = "array(SELECT seq FROM " + workload.Table + ")"

// write inserts rows on the primary, if there is one, and checks which of the earlier rows it has. It then waits briefly for
// the standbys to flush, so that the ledger knows which of them have the rows.
func (w *walker) write() {
	primary := w.primary()
	if primary == nil {
		return
	}
	ctx, cancel := context.WithTimeout(w.ctx, quietTimeout)
	defer cancel()
	term := w.termOf(primary)
	for range rowsPerStep {
		if w.load.Writer.Write(ctx, primary.DSN()) != nil {
			return // the primary is shutting down or being demoted
		}
		w.inLedger(func(l *ledger) { l.acknowledged(w.load.Writer.Last(), w.step) })
	}
	var has struct {
		Rows []int64
		LSN  int64
	}
	if primary.Look(ctx, &has, "SELECT json_build_object('Rows', "+allRows+", 'LSN', (pg_current_wal_lsn() - '0/0')::bigint)") != nil {
		return
	}
	w.inLedger(func(l *ledger) { l.present(term, has.Rows, has.LSN) })
	limit := 600 * time.Millisecond
	if w.hasty {
		limit = 50 * time.Millisecond
	}
	for began := time.Now(); time.Since(began) < limit && sandbox.Pause(ctx, 10*time.Millisecond) == nil; {
		all := w.pollStandbys(ctx, primary)
		if len(all) >= w.agents()-1 && !slices.ContainsFunc(all, func(s standby) bool { return s.LSN < has.LSN }) {
			return
		}
	}
}

// catchUpTimeout is how long a standby may take to show the latest rows.
const catchUpTimeout = 10 * time.Second

// finish starts everything that is down, and checks that all members rejoin with every row.
func (w *walker) finish() (err error) {
	if len(w.lostServers) > 0 {
		err = w.do(walkSteps["du"])
	}
	if err = errors.Join(err, w.start(w.Cluster.Nodes())); err != nil {
		return err
	}
	if w.storeReplaced {
		_ = sandbox.Pause(w.ctx, w.Cluster.TTL()+time.Second) // the next wait checks ctx
	}
	limit := w.leaderWithin() + wholeWithin
	until := time.Now().Add(limit)
	if w.paused {
		err = w.within(limit, func(context.Context) error { return w.do(walkSteps["resume"]) })
	}
	err = errors.Join(err, w.awaitStreaming(time.Until(until)))
	w.write() // also detects lost rows
	if err != nil {
		return fmt.Errorf("not whole %s after all agents were started: %w", limit, err)
	}
	return together(w.Cluster.Nodes(), func(n *sandbox.Node) error {
		return w.within(catchUpTimeout+w.slack(), func(ctx context.Context) error {
			var rows []int64
			err := n.Look(ctx, &rows, "SELECT "+allRows)
			w.inLedger(func(l *ledger) {
				if missing := l.without(rows); err == nil && missing > 0 {
					err = fmt.Errorf("%s streams, and lacks %d rows that the primary has", n.Name(), missing)
				}
			})
			return err
		})
	})
}
