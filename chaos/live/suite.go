package live

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// Options say which rows are replayed, and where.
type Options struct {
	// Dir is the directory in which clusters get theirs; its path must be short.
	Dir string
	// Bin holds regent and regent-keeper, PGBin PostgreSQL's programs.
	Bin, PGBin string
	// Programs are the stores' servers, by kind.
	Programs map[sandbox.StoreKind]string
	// Row, Fencing and Stores choose; empty: all. Row may name several, with commas between them.
	Row, Fencing string
	Stores       []sandbox.StoreKind
	// Only chooses further among the rows on their stores; nil: all.
	Only func(*Script, sandbox.StoreKind) bool
	// Script is replayed instead of those of the suite.
	Script *Script
	// Rotate replays every sixth row, on one store each, chosen by Rotation and the row's place. All stores
	// are touched, and the next rotations touch the other rows, and then other pairs.
	Rotate   bool
	Rotation int
	// Pace is which timings the clusters have. Beside Patroni each row is replayed on etcd by Regent
	// and by Patroni, whose program that is.
	Pace    Pace
	Patroni string
	// TTL, if set, replaces the timings of the pace, together with LoopWait and RetryTimeout.
	TTL, LoopWait, RetryTimeout time.Duration
	// OneWriter leaves out the writers on the members' hosts, whose load would lengthen an outage.
	OneWriter bool
	// RemoteWriter, if set, puts the writer on the store's host, so that a member that is cut off is cut off from it too. The writer
	// tries each member for that long.
	RemoteWriter time.Duration
	// Once plays a script only once, also if the host was too busy to watch it.
	Once bool
	// CleanPages starts scripts on the production profile without making every page dirty.
	CleanPages bool
	// Profile, when set, puts every cluster on the production profile with these sizes.
	Profile *production.Sizes
	// Earlier is a report whose kept rows are taken over: only the others are replayed.
	Earlier *Report
	// Budget is for all of it; rows that it leaves no time for fail. Zero: no limit.
	Budget time.Duration
	// Keep leaves the directory of every cluster; otherwise only that of one with a broken row.
	Keep bool
	// Out receives a line for each row.
	Out io.Writer
}

// Report is what came of all rows.
type Report struct {
	Began   time.Time     `json:"began"`
	Took    time.Duration `json:"took"`
	Machine chaos.Machine `json:"machine"`
	Rotated bool          `json:"one_store_a_row"`
	Pace    Pace          `json:"pace,omitempty"`
	// Profile are the sizes of the production profile; nil: an empty database.
	Profile *production.Sizes `json:"profile,omitempty"`
	// Again are how many of the rows were replayed after an earlier run in which they failed.
	Again   int      `json:"again,omitempty"`
	Results []Result `json:"results"`
}

// Failed are the results that aren't kept.
func (r Report) Failed() []Result {
	return slices.DeleteFunc(slices.Clone(r.Results), func(x Result) bool { return x.Outcome == Kept })
}

// pair is a row on a store.
type pair struct {
	script *Script
	key    labKey
}

// share is how often a store's turn comes when each row has one store: the slower the leases, the
// seldomer.
var share = []sandbox.StoreKind{
	sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore,
	sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.ConsulStore,
}

// plan lists the pairs, those that can share a cluster beside each other.
func (o Options) plan(scripts []*Script) []pair {
	out := o.chosen(scripts)
	if o.Pace == Beside {
		out = o.both(scripts)
	}
	order := func(p pair) int { // the cluster that most rows can have comes first
		at := 16 * slices.Index(sandbox.StoreKinds(), p.key.store)
		if p.key.program == sandbox.Patroni {
			at += 16 * len(sandbox.StoreKinds())
		}
		if p.key.fencing != "keeper" {
			at++
		}
		if p.key.servers > 1 {
			at += 2
		}
		return at + 4*int(p.key.disks)
	}
	slices.SortStableFunc(out, func(a, b pair) int { return order(a) - order(b) })
	return out
}

// Turns is how many rotations in a row replay every row once.
const Turns = 6

// chosen lists the rows with their stores.
func (o Options) chosen(scripts []*Script) []pair {
	var out []pair
	rows := strings.Split(o.Row, ",")
	for i, s := range scripts {
		if o.Row != "" && !slices.Contains(rows, s.Row) && !slices.Contains(rows, s.Name) || o.Fencing != "" && o.Fencing != s.Fencing {
			continue
		}
		stores := s.Stores
		if o.Rotate && (i+o.Rotation)%Turns != 0 {
			continue // another rotation has it
		}
		if o.Rotate {
			turn := share[(i+o.Rotation)%len(share)]
			if !slices.Contains(stores, turn) {
				turn = stores[(i+o.Rotation)%len(stores)]
			}
			stores = []sandbox.StoreKind{turn}
		}
		for _, k := range stores {
			if (len(o.Stores) == 0 || slices.Contains(o.Stores, k)) && (o.Only == nil || o.Only(s, k)) {
				out = append(out, pair{s, s.labOn(k)})
			}
		}
	}
	if o.Rotate && o.Row == "" && len(o.Stores) == 0 {
		coverAllStores(out)
	}
	return out
}

// touchAll gives a store whose turn fell on a row that isn't for it one of the embedded store's rows, which has most.
func coverAllStores(pairs []pair) {
	for _, k := range sandbox.StoreKinds() {
		i := slices.IndexFunc(pairs, func(p pair) bool { return p.key.store == sandbox.RaftStore && slices.Contains(p.script.Stores, k) })
		if i >= 0 && !slices.ContainsFunc(pairs, func(p pair) bool { return p.key.store == k }) {
			pairs[i].key = pairs[i].script.labOn(k)
		}
	}
}

// Run replays the rows. The report holds one result for every row that was chosen, whatever came;
// the error is about the judge, the scripts and the choice, not about the rows.
func Run(ctx context.Context, o Options) (Report, error) {
	report := Report{Began: time.Now(), Rotated: o.Rotate, Pace: o.Pace, Profile: o.Profile}
	if err := judge.SelfTest(); err != nil {
		return report, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	scripts, err := o.Pace.scripts()
	if err != nil {
		return report, err
	}
	if o.Script != nil {
		scripts = []*Script{o.Script}
	}
	pairs := o.plan(scripts)
	if len(pairs) == 0 {
		return report, fmt.Errorf("no script is chosen by row %q, fencing %q and stores %v", o.Row, o.Fencing, o.Stores)
	}
	session := NewSession(o)
	for _, p := range pairs {
		if kept, ok := o.kept(p); ok {
			report.Results = append(report.Results, kept)
			continue
		}
		if o.Earlier != nil {
			report.Again++
		}
		result := session.notRun(p, fmt.Sprintf("there was no time left of %s", o.Budget))
		if o.Budget <= 0 || time.Since(report.Began) <= o.Budget {
			result = session.play(ctx, p)
		}
		report.Results = append(report.Results, result)
		result.line(o.Out)
	}
	err = session.Close(false)
	report.Took = time.Since(report.Began)
	return report, err
}

// kept is what an earlier run kept of a row.
func (o Options) kept(p pair) (Result, bool) {
	if o.Earlier == nil {
		return Result{}, false
	}
	i := slices.IndexFunc(o.Earlier.Results, func(x Result) bool {
		return x.Script == p.script.Name && x.Store == p.key.store && x.Program == p.key.program && x.Outcome == Kept
	})
	if i < 0 {
		return Result{}, false
	}
	return o.Earlier.Results[i], true
}
