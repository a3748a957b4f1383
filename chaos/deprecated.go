package chaos

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/arena"
	"github.com/pgregent/regent/chaos/bench"
	"github.com/pgregent/regent/chaos/internal/journals"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/live"
	"github.com/pgregent/regent/chaos/soak"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/replay"
	"github.com/pgregent/regent/internal/lab/history"
	"github.com/pgregent/regent/internal/lab/sandbox"
	"github.com/pgregent/regent/internal/lab/workload"
)

// The results of benchmarks.
//
// Deprecated: Use the types with the same names in package bench.
type (
	Cell       = bench.Cell
	Comparison = bench.Comparison
	Contestant = bench.Contestant
	Line       = bench.Line
	Report     = bench.Report
	Traffic    = bench.Traffic
)

// Usage is one budget and what was used of it.
//
// Deprecated: Use [soak.Usage].
type Usage = soak.Usage

// ErrInterrupted is wrapped by the error of a soak whose context ended before its limits did.
//
// Deprecated: Use [soak.ErrInterrupted].
var ErrInterrupted = soak.ErrInterrupted

// TakeoverPatience is how long the writer tries each member where takeovers are measured.
//
// Deprecated: Set RemoteWriter in [live.Options].
const TakeoverPatience = 150 * time.Millisecond

// liveOptions takes the directories, binaries and timings of a cluster's options. An external store is started for the
// run, from the binary at server or else from the one in PATH.
func liveOptions(c sandbox.Options, store sandbox.StoreKind, server string, out io.Writer) live.Options {
	if server == "" {
		server, _ = exec.LookPath(store.Program()) // the run reports a missing server
	}
	if out == nil {
		out = io.Discard
	}
	return live.Options{
		Dir: c.Dir, Bin: c.Bin, PGBin: c.PGBin, Patroni: c.Patroni, Keep: c.Keep, Out: out, Programs: map[sandbox.StoreKind]string{store: server},
		TTL: cmp.Or(c.TTL, 2*time.Second), LoopWait: cmp.Or(c.LoopWait, time.Second), RetryTimeout: cmp.Or(c.RetryTimeout, time.Second),
	}
}

// BenchOptions say what to measure.
//
// Deprecated: Use [bench.Options].
type BenchOptions struct {
	Runs    int
	Only    string
	Cluster sandbox.Options
	Out     io.Writer
}

// Bench measures every line.
//
// Deprecated: Use [bench.Run].
func Bench(ctx context.Context, o BenchOptions) ([]Line, error) {
	return bench.Run(ctx, bench.Options{Options: liveOptions(o.Cluster, sandbox.RaftStore, "", o.Out), Runs: o.Runs, Only: o.Only})
}

// CompareOptions say what to compare. The comparison starts its own store and counts its requests, so Requests is not
// called.
//
// Deprecated: Use [bench.CompareOptions].
type CompareOptions struct {
	Runs        int
	Only        string
	Takeover    bool
	Store       sandbox.StoreKind
	Server      string
	Cluster     sandbox.Options
	Contestants []Contestant
	Requests    func(context.Context) (map[string]float64, error)
	Out         io.Writer
}

// Compare does every fault to every contestant.
//
// Deprecated: Use [bench.Compare].
func Compare(ctx context.Context, o CompareOptions) ([]Comparison, Traffic, error) {
	store := cmp.Or(o.Store, sandbox.Etcd3Store)
	return bench.Compare(ctx, bench.CompareOptions{
		Options: bench.Options{Options: liveOptions(o.Cluster, store, o.Server, o.Out), Runs: o.Runs, Only: o.Only},
		Store:   store, Contestants: o.Contestants, Takeover: o.Takeover,
	})
}

// ComparisonTable writes the comparison as Markdown.
//
// Deprecated: Use [bench.ComparisonTable].
func ComparisonTable(w io.Writer, contestants []Contestant, rows []Comparison, traffic Traffic) {
	bench.ComparisonTable(w, contestants, rows, traffic)
}

// SoakOptions say how long to go on. Store is raft, etcd3 or consul. The soak starts its own server.
//
// Deprecated: Use [soak.Options].
type SoakOptions struct {
	Strikes int
	For     time.Duration
	Seed    uint64
	Only    []string
	Cluster sandbox.Options
	Store   string
	Out     io.Writer
}

// KindResult is what came of one kind of fault.
//
// Deprecated: Use the Results of [soak.Result].
type KindResult struct {
	Name      string
	Strikes   int
	Failovers int
	Outages   []time.Duration
	Heal      time.Duration
	Lost      int
}

// SoakResult is what a soak saw until it ended.
//
// Deprecated: Use [soak.Result].
type SoakResult struct {
	Store, Mode                             string
	Seed                                    uint64
	Began                                   time.Time
	TTL, Took, Longest, SlowestHeal, Window time.Duration
	Strikes, Uncounted, Failovers           int
	Acked, Lost, Lists, Questions           int
	Thawed, StaleAcked, StaleLost           int
	Rate                                    float64
	Kinds                                   []KindResult
	Usage                                   []Usage
	Replays                                 []string
	Trouble                                 string

	whole soak.Result
}

// Text writes the summary.
func (r SoakResult) Text(w io.Writer) { r.whole.Text(w) }

// Markdown writes the summary, with how it was measured.
func (r SoakResult) Markdown(w io.Writer, m Machine) { r.whole.Markdown(w, m) }

// Soak does random faults until a limit or the first violation.
//
// Deprecated: Use [soak.Run].
func Soak(ctx context.Context, o SoakOptions) (result SoakResult, err error) {
	store := sandbox.RaftStore
	if o.Cluster.Store != "" {
		store = sandbox.StoreKind(o.Store)
	}
	r, err := soak.Run(ctx, soak.Options{
		Options: liveOptions(o.Cluster, store, "", o.Out), Store: store, Sync: o.Cluster.Sync,
		Strikes: o.Strikes, For: o.For, Seed: o.Seed, Only: o.Only,
	})
	result = SoakResult{
		Store: o.Store, Mode: "asynchronous", Seed: r.Seed, Began: r.Began, TTL: r.TTL, Took: r.Took, Strikes: r.Strikes,
		Uncounted: r.Uncounted, Usage: r.Usage, Replays: r.Replays, Trouble: r.Trouble, whole: r,
	}
	if r.Sync {
		result.Mode = "synchronous"
	}
	for _, x := range r.Results {
		result.add(x)
	}
	return result, err
}

func (r *SoakResult) add(x live.Result) {
	r.Failovers, r.Acked, r.Lost = r.Failovers+x.Failovers, r.Acked+x.Acked, r.Lost+x.Lost
	r.Lists, r.Questions, r.Thawed = r.Lists+x.Lists, r.Questions+x.Questions, r.Thawed+x.Pressed
	r.StaleAcked, r.StaleLost = r.StaleAcked+x.StaleAcked, r.StaleLost+x.StaleLost
	r.Longest, r.SlowestHeal, r.Window = max(r.Longest, x.Outage), max(r.SlowestHeal, x.Streaming), max(r.Window, x.Window)
	r.Rate = min(cmp.Or(r.Rate, x.Rate), x.Rate)
	i := slices.IndexFunc(r.Kinds, func(k KindResult) bool { return k.Name == x.Script })
	if i < 0 {
		i, r.Kinds = len(r.Kinds), append(r.Kinds, KindResult{Name: x.Script})
	}
	k := &r.Kinds[i]
	k.Strikes, k.Failovers, k.Lost = k.Strikes+1, k.Failovers+x.Failovers, k.Lost+x.Lost
	k.Outages, k.Heal = append(k.Outages, x.Outage), max(k.Heal, x.Streaming)
}

// Arena is a cluster that is written to and watched. Lists is nil unless the cluster is in synchronous mode.
//
// Deprecated: Play a script with [live.Session], or use [arena.Load].
type Arena struct {
	Cluster *sandbox.Cluster
	Writer  *workload.Writer
	Watcher *workload.Watcher
	Lists   *workload.Lists
	Origin  time.Time

	load    *arena.Load
	lost    []int64          // in earlier trials, sorted
	freezes []history.Freeze // of all trials
}

// Fault is something that can be done to a cluster. Prepare may be nil. A MaxOutage of zero is no limit.
//
// Deprecated: A fault is a verb of a script of package live.
type Fault struct {
	Name      string
	Prepare   func(ctx context.Context, a *Arena, primary *sandbox.Node) (*sandbox.Node, error)
	Strike    func(ctx context.Context, a *Arena, primary *sandbox.Node, s *Strike) error
	MayLose   bool
	MaxOutage time.Duration
}

// Strike is a fault as it happened. Its consequences are waited for at least for Watch.
//
// Deprecated: Use [live.Result].
type Strike struct {
	Fault, Primary, Node string
	MayLose              bool
	Down, Watch          time.Duration
	Freezes              []history.Freeze
	Stale                *workload.Stale
}

func (s Strike) String() string {
	text := fmt.Sprintf("%s at %s (%s)", s.Fault, s.Node, map[bool]string{true: "primary", false: "replica"}[s.Node == s.Primary])
	if s.Down > 0 {
		text += fmt.Sprintf(", down for %s", s.Down.Round(10*time.Millisecond))
	}
	return text
}

// Trial is one strike and what came of it. Primary is the one afterwards, if there is any.
//
// Deprecated: Use [live.Result].
type Trial struct {
	Strike                Strike
	Verdict               judge.Verdict
	Whole, Healed, Window time.Duration
	StaleAcked, StaleLost int
	Primary               string
}

// FailedOver reports whether another member is the primary now.
func (t Trial) FailedOver() bool { return t.Primary != "" && t.Primary != t.Strike.Primary }

// NewArena returns an arena around a cluster that is or will be powered on.
//
// Deprecated: Use [arena.NewLoad].
func NewArena(c *sandbox.Cluster) *Arena {
	l := arena.NewLoad(c, workload.WriterConfig{})
	a := &Arena{Cluster: c, Writer: l.Writer, Watcher: l.Watcher, Origin: l.Origin, load: l}
	if c.Synchronous() {
		a.Lists = workload.NewLists(workload.ListsConfig{DSN: c.DSN(), Nodes: c.PortNames(), Members: c.Targets(), Origin: l.Origin})
	}
	return a
}

// Run runs the clients while body runs.
func (a *Arena) Run(ctx context.Context, body func(context.Context) error) error {
	if a.Lists == nil {
		return a.load.Run(ctx, body)
	}
	ctx, stop := context.WithCancel(ctx)
	listed := make(chan error, 1)
	go func() { listed <- a.Lists.Run(ctx) }()
	err := a.load.Run(ctx, body)
	stop()
	return errors.Join(err, <-listed)
}

// Settle returns the primary when all members stream from it and the writer writes steadily. It waits up to a minute.
func (a *Arena) Settle(ctx context.Context) (*sandbox.Node, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for {
		primary, err := a.Cluster.AwaitStreaming(ctx)
		for _, n := range a.Cluster.Nodes() {
			err = cmp.Or(err, n.AwaitHealthy(ctx))
		}
		if err == nil && a.Cluster.Synchronous() {
			_, err = a.Cluster.AwaitSyncStandby(ctx)
		}
		if err = cmp.Or(err, a.load.AwaitSteady(ctx)); err != nil {
			return nil, err
		}
		if still, err := a.Cluster.StreamingNow(ctx); err == nil && still == primary {
			return primary, nil
		}
	}
}

// Try strikes once and judges. The error says that the trial could not be made.
func (a *Arena) Try(ctx context.Context, f Fault) (Trial, error) {
	primary, err := a.Settle(ctx)
	if err == nil && f.Prepare != nil {
		primary, err = f.Prepare(ctx, a, primary)
	}
	if err != nil {
		return Trial{}, fmt.Errorf("before %s: %w", f.Name, err)
	}
	t, from := Trial{Strike: Strike{Fault: f.Name, Primary: primary.Name()}}, a.load.Now()
	err = f.Strike(ctx, a, primary, &t.Strike)
	over := a.load.Now()
	if err = cmp.Or(err, sandbox.Pause(ctx, from+t.Strike.Watch-over)); err != nil {
		return t, fmt.Errorf("%s: %w", f.Name, err)
	}
	primary, trouble := a.Settle(ctx)
	t.Whole, t.Healed = a.load.Now()-from, a.load.Now()-over
	if trouble == nil {
		t.Primary = primary.Name()
	}
	t.Strike.MayLose = (t.Strike.MayLose || f.MayLose) && !a.Cluster.Synchronous()
	a.freezes = append(a.freezes, t.Strike.Freezes...)
	e := a.load.Evidence(ctx, from)
	e.Fault, e.MayLose, e.MaxOutage, e.LostBefore, e.Freezes = t.Strike.String(), t.Strike.MayLose, f.MaxOutage, a.lost, a.freezes
	if trouble = errors.Join(trouble, a.testify(ctx, &e, &t)); trouble != nil {
		e.Trouble = trouble.Error()
	}
	t.Verdict = judge.Judge(e)
	for _, w := range t.Verdict.Windows {
		t.Window = max(t.Window, w.Length)
	}
	for _, lost := range t.Verdict.Lost {
		a.lost = append(a.lost, lost.Seq)
	}
	slices.Sort(a.lost)
	return t, context.Cause(ctx)
}

// testify adds what the client of a frozen primary saw and, in synchronous mode, the lists and the takeovers.
func (a *Arena) testify(ctx context.Context, e *judge.Evidence, t *Trial) (err error) {
	if stale := t.Strike.Stale; stale != nil {
		e.WriterSpans, t.StaleAcked = append(e.WriterSpans, stale.Spans()...), stale.Acked()
		t.StaleLost, err = stale.Lost(ctx, a.Cluster.DSN())
	}
	if err != nil || a.Lists == nil {
		return err
	}
	if t.StaleLost > 0 {
		return fmt.Errorf("a thawed primary acknowledged %d rows that are gone, in synchronous mode", t.StaleLost)
	}
	for _, n := range a.Cluster.Nodes() { // a journal that can't be replayed excuses nothing
		_, _ = replay.CheckEach(n.JournalDir(), replay.AnyProgram, func(_, after fsm.State, d fsm.Decision) {
			e.Takeovers = append(e.Takeovers, a.Takeover(after, d)...)
		})
	}
	e.Lists, err = a.Lists.Closed(ctx)
	return err
}

// Replays stops all agents and recomputes every decision in their journals. It returns one sentence for each member.
func (a *Arena) Replays(ctx context.Context) ([]string, error) {
	return journals.Replay(ctx, a.Cluster)
}

// Takeover returns the early takeovers that a decision starts.
func (a *Arena) Takeover(after fsm.State, d fsm.Decision) (out []judge.Takeover) {
	return journals.Takeovers(a.Origin, after, d)
}

// Unjournaled returns the takeovers that only a member's log has, because its journal has lost records.
func (a *Arena) Unjournaled(n *sandbox.Node, since time.Time) (out []judge.Takeover) {
	return journals.LoggedTakeovers(a.Origin, a.Cluster.TTL(), n, since)
}
