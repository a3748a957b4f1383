package live

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/internal/ways"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options say which rows are replayed, and where.
type Options struct {
	// Dir is the parent of the clusters' directories. Its path must be short.
	Dir string
	// Bin is the directory of regent, regent-keeper and the stores' servers, and PGBin that of PostgreSQL's binaries.
	Bin, PGBin string
	// Row and Stores filter the scripts. Empty means all. Row may be a comma-separated list.
	Row    string
	Stores []sandbox.StoreKind
	// Only, if set, is a further filter on scripts.
	Only func(*Script) bool
	// Sites plays the scripts for clusters with sites instead of the others. Row can name them without it.
	Sites bool
	// Disturbances plays the scripts in which nothing must happen instead. Row can name them without it.
	Disturbances bool
	// Agents, if set, says which programs play the disturbances. The default is Regent.
	Agents []sandbox.Program
	// Script is replayed instead of those of the suite.
	Script *Script
	// Pace selects the timings. With Beside, both Regent and Patroni play each row. Patroni is the path of its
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
	Began   time.Time       `json:"began"`
	Took    time.Duration   `json:"took"`
	Machine testbed.Machine `json:"machine"`

	Pace  Pace `json:"pace,omitempty"`
	Sites bool `json:"sites,omitempty"`
	// Profile holds the sizes of the production profile, or nil for an empty database.
	Profile *production.Sizes `json:"profile,omitempty"`
	// Patroni names the release that Regent was compared with.
	Patroni string `json:"patroni,omitempty"`
	// Unwatched counts the random scripts that were played again, because the host was too busy to watch them.
	Unwatched int `json:"unwatched,omitempty"`
	// Usage is what the agents of a soak have used.
	Usage   []Usage  `json:"usage,omitempty"`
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

// plan lists the pairs to play, ordered so that those that can share a cluster are adjacent.
func (o Options) plan(scripts []*Script) (pairs []pair) {
	rows, agents := strings.Split(o.Row, ","), o.Agents
	if o.Pace == Beside {
		agents = []sandbox.Program{sandbox.Regent, sandbox.Patroni}
	} else if agents == nil {
		agents = []sandbox.Program{sandbox.Regent}
	}
	for _, s := range scripts {
		number, _, _ := strings.Cut(s.Name, "-")
		named := slices.Contains(rows, s.Row) || slices.Contains(rows, s.Name) || s.ofTable && slices.Contains(rows, number)
		if o.Row != "" && !named || o.Pace == Beside && !s.common() {
			continue
		}
		stores := o.Stores
		if len(stores) == 0 {
			stores = s.Stores
		}
		for _, k := range stores {
			for _, program := range agents {
				if s.appliesTo(k) && (o.Pace == Beside || s.playableBy(program, k)) && (o.Only == nil || o.Only(s)) {
					key := s.labOn(k)
					key.program = program
					pairs = append(pairs, pair{s, key})
				}
			}
		}
	}
	// The most common kind of cluster comes first.
	slices.SortStableFunc(pairs, func(x, y pair) int {
		a, b := x.key, y.key
		return cmp.Or(cmp.Compare(a.layout, b.layout), cmp.Compare(b.program, a.program),
			slices.Index(allStores(), a.store)-slices.Index(allStores(), b.store),
			cmp.Compare(a.disks, b.disks), a.servers-b.servers, cmp.Compare(a.fencing, b.fencing))
	})
	return pairs
}

// Run plays the chosen rows. The report has one result for each of them. Failed rows are not an error. The error
// reports a failed self-test of the judge, an invalid script, an empty selection or a failed cleanup.
func Run(ctx context.Context, o Options) (Report, error) {
	return o.record(ctx, func(r *recorder) error {
		scripts, err := o.scripts()
		pairs := o.plan(inEachLayout(scripts))
		if err != nil || len(pairs) == 0 {
			return cmp.Or(err, fmt.Errorf("no script is chosen by row %q and stores %v", o.Row, o.Stores))
		}
		for _, p := range pairs {
			r.play(ctx, p)
		}
		return nil
	})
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
