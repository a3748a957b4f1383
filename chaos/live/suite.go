package live

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options say which rows are replayed, and where.
type Options struct {
	// Dir is the parent of the clusters' directories. Its path must be short.
	Dir string
	// Bin is the directory of regent and regent-keeper, and PGBin that of PostgreSQL's binaries.
	Bin, PGBin string
	// Programs maps each kind of store to its server binary.
	Programs map[sandbox.StoreKind]string
	// Row, Fencing and Stores filter the scripts. Empty means all. Row may be a comma-separated list.
	Row, Fencing string
	Stores       []sandbox.StoreKind
	// Only, if set, is a further filter on scripts and stores.
	Only func(*Script, sandbox.StoreKind) bool
	// Sites plays the scripts for clusters with sites instead of the others. Row can name them without it.
	Sites bool
	// Disturbances plays the scripts in which nothing must happen instead. Row can name them without it.
	Disturbances bool
	// Agents, if set, says which programs play the disturbances. The default is Regent.
	Agents []sandbox.Program
	// Script is replayed instead of those of the suite.
	Script *Script
	// Rotate plays every sixth row, each on one store. Rotation and the row's index choose the rows and stores. Each
	// rotation uses all stores. Later rotations cover the other rows, and then the other stores of each row.
	Rotate   bool
	Rotation int
	// Pace selects the timings. With Beside, both Regent and Patroni play each row on etcd. Patroni is the path of its
	// executable.
	Pace    Pace
	Patroni string
	// TTL, if set, replaces the timings of the pace, together with LoopWait and RetryTimeout.
	TTL, LoopWait, RetryTimeout time.Duration
	// OneWriter leaves out the writers on the members' hosts, whose load would lengthen an outage.
	OneWriter bool
	// RemoteWriter, if set, puts the writer on the store's host, so that a member that is cut off is cut off from it too. The writer
	// tries each member for that long. With the embedded store, it is on the application's host.
	RemoteWriter time.Duration
	// Ways, if set, adds an application on a host of its own, which connects in these ways. Bin must also hold ways.ManualFiles.
	Ways []ways.Way
	// RestoreDelay, if set, adds a WAL archive in which each restore_command takes that long.
	RestoreDelay time.Duration
	// Installed gives the members the files of `regent init`, with their timings. It needs hosts and the embedded store.
	Installed bool
	// Once plays a script only once, also if the host was too busy to watch it.
	Once bool
	// KeepSettings leaves a script's settings in the dynamic configuration, for the next script.
	KeepSettings bool
	// CleanPages starts scripts on the production profile without making every page dirty.
	CleanPages bool
	// Profile, when set, puts every cluster on the production profile with these sizes.
	Profile *production.Sizes
	// Earlier is the report of an earlier run. Its passed rows are reused, and only the others are played.
	Earlier *Report
	// Budget limits the whole run. Rows that have not begun by then fail. Zero means no limit.
	Budget time.Duration
	// Keep keeps every cluster's directory. By default only those with a failed row are kept.
	Keep bool
	// Out receives a line for each row.
	Out io.Writer

	// grace is how long a script keeps waiting after a missed deadline that is not about safety. See severity.
	grace time.Duration
	// untimed leaves out the limits that depend on the host's speed.
	untimed bool
	// lossless gives the links between sites delay and jitter, but no packet loss.
	lossless bool
	// setup is that of every cluster.
	setup sandbox.Setup
}

// Report holds the results of all rows.
type Report struct {
	Began   time.Time     `json:"began"`
	Took    time.Duration `json:"took"`
	Machine chaos.Machine `json:"machine"`
	Rotated bool          `json:"one_store_a_row"`
	Pace    Pace          `json:"pace,omitempty"`
	Sites   bool          `json:"sites,omitempty"`
	// Profile holds the sizes of the production profile, or nil for an empty database.
	Profile *production.Sizes `json:"profile,omitempty"`
	// Again counts the rows that were played because an earlier run had no passing result for them.
	Again   int      `json:"again,omitempty"`
	Results []Result `json:"results"`
}

// Failed returns the results of the rows that did not pass.
func (r Report) Failed() []Result {
	return slices.DeleteFunc(slices.Clone(r.Results), func(x Result) bool { return x.Outcome == Kept })
}

// pair is a row on a store.
type pair struct {
	script *Script
	key    labKey
}

// share is the order in which the stores take turns in rotations. Stores with longer leases get fewer turns.
var share = []sandbox.StoreKind{
	sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore,
	sandbox.Etcd3Store, sandbox.RaftStore, sandbox.RaftStore, sandbox.Etcd3Store, sandbox.RaftStore, sandbox.ConsulStore,
}

// plan lists the pairs to play, ordered so that those that can share a cluster are adjacent.
func (o Options) plan(scripts []*Script) []pair {
	out := o.chosen(scripts)
	if o.Pace == Beside {
		out = o.both(scripts)
	} else if len(o.Agents) > 0 {
		out = o.byEachAgent(out)
	}
	order := func(p pair) int { // the most common kind of cluster comes first
		at := 16 * slices.Index(allStores(), p.key.store)
		if p.key.program == sandbox.Patroni {
			at += 16 * len(allStores())
		}
		if p.key.fencing != "keeper" {
			at++
		}
		if p.key.servers > 1 {
			at += 2
		}
		return at + 4*int(p.key.disks)
	}
	slices.SortStableFunc(out, func(a, b pair) int { return cmp.Or(cmp.Compare(a.key.layout, b.key.layout), order(a)-order(b)) })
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
		stores := o.storesOf(s)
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

// coverAllStores gives each store that has no row in this rotation one row of the embedded store, which has the most.
func coverAllStores(pairs []pair) {
	for _, k := range sandbox.StoreKinds() {
		i := slices.IndexFunc(pairs, func(p pair) bool { return p.key.store == sandbox.RaftStore && slices.Contains(p.script.Stores, k) })
		if i >= 0 && !slices.ContainsFunc(pairs, func(p pair) bool { return p.key.store == k }) {
			pairs[i].key = pairs[i].script.labOn(k)
		}
	}
}

// Run plays the chosen rows. The report has one result for each of them. Failed rows are not an error. The error
// reports a failed self-test of the judge, an invalid script, an empty selection or a failed cleanup.
func Run(ctx context.Context, o Options) (Report, error) {
	report := Report{Began: time.Now(), Rotated: o.Rotate, Pace: o.Pace, Sites: o.Sites, Profile: o.Profile}
	if err := judge.SelfTest(); err != nil {
		return report, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	scripts, err := o.scripts()
	if err != nil {
		return report, err
	}
	pairs := o.plan(inEachLayout(scripts))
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

// scripts returns the scripts from which the rows are chosen.
func (o Options) scripts() ([]*Script, error) {
	if o.Script != nil {
		return []*Script{o.Script}, nil
	}
	sites, err := SiteScripts()
	if o.Sites || err != nil {
		return sites, err
	}
	disturbances, err := Disturbances()
	if o.Disturbances || err != nil {
		return disturbances, err
	}
	scripts, err := o.Pace.scripts()
	if o.Row != "" && o.Pace != Beside {
		scripts = slices.Concat(scripts, sites, disturbances)
	}
	if err == nil && o.Pace != Modes && slices.ContainsFunc(o.Stores, sandbox.StoreKind.OnKubernetes) {
		more, err := kubernetesScripts()
		return slices.Concat(scripts, more), err
	}
	return scripts, err
}

// kept returns the earlier run's result for a row, if the row passed.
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
