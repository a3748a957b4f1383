package walk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// Options say what is played, and where.
type Options struct {
	// Dir is the parent of the clusters' directories. Its path must be short.
	Dir string
	// Bin is the directory of regent and regent-keeper, and PGBin that of PostgreSQL's binaries. Server is the store's
	// binary.
	Bin, PGBin, Server string
	Store              sandbox.StoreKind
	TTL                time.Duration
	// Careful prevents members from reinitializing themselves.
	Careful bool
	// Profile, when set, puts every cluster on the production profile with these sizes.
	Profile *production.Sizes
	// Beside is how many clusters run in parallel. The default is 1.
	Beside int
	// Busy is how many busy processes load the host's cores meanwhile.
	Busy int
	// For is the time after which no new sequence begins. Zero means no limit.
	For time.Duration
	// Again is the command that plays one of the sequences again, without the size and the sequence.
	Again string
	// Out receives a line for each sequence.
	Out io.Writer
}

// timeout is how long a member that starts without a leader waits for members that may have more WAL.
func (o Options) timeout() time.Duration { return max(o.TTL, 5*time.Second) }

// settles is how long the walk waits after a step for all running members to stream.
func (o Options) settles() time.Duration { return o.TTL + 3*time.Second }

// leads is how long a required leader may take to appear. A lease expires after one ttl, or two on Consul, and the
// candidate may then wait for another member.
func (o Options) leads() time.Duration { return 2*o.TTL + o.timeout() + 10*time.Second + o.slack() }

// whole is how long the cluster may take to recover at the end.
func (o Options) whole() time.Duration { return o.leads() + 40*time.Second }

// Report holds the results of a walk.
type Report struct {
	Results []Result
	// Left counts the sequences for which there was no time.
	Left int
}

// Bad returns the results with a broken guarantee.
func (r Report) Bad() (bad []Result) {
	for _, x := range r.Results {
		if len(x.Bad) > 0 {
			bad = append(bad, x)
		}
	}
	return bad
}

// walker distributes the sequences to the clusters and collects the results.
type walker struct {
	o     Options
	began time.Time

	mu     sync.Mutex // guards what follows, and Out
	left   []Stretch
	dirs   int
	report Report
}

// Run plays sequences until ctx ends. The error says that some couldn't be played.
func Run(ctx context.Context, o Options, plan []Stretch) (Report, error) {
	w := &walker{o: o, began: time.Now(), left: slices.Clone(plan)}
	end, err := sandbox.KeepBusy(ctx, o.Dir, o.Busy)
	defer end()
	if err != nil {
		return w.report, err
	}
	errs := make([]error, max(o.Beside, 1))
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { errs[i] = w.walk(ctx) })
	}
	all.Wait()
	w.report.Left = len(w.left)
	return w.report, errors.Join(errs...)
}

// take returns the next sequence, or false if none is left or the time is up.
func (w *walker) take(ctx context.Context) (Stretch, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.left) == 0 || ctx.Err() != nil || w.o.For > 0 && time.Since(w.began) > w.o.For {
		return Stretch{}, false
	}
	next := w.left[0]
	w.left = w.left[1:]
	return next, true
}

// walk plays sequences until none is left. It creates a new cluster when the size changes and after each failure.
func (w *walker) walk(ctx context.Context) (err error) {
	var f *testbed
	leave := func() error {
		if f == nil {
			return nil
		}
		closed := f.close()
		f = nil
		return closed
	}
	defer func() { err = errors.Join(err, leave()) }()
	for {
		s, more := w.take(ctx)
		if !more {
			return nil
		}
		if f != nil && len(f.members) != s.Members {
			if err := leave(); err != nil {
				return err
			}
		}
		if f == nil {
			if f, err = newTestbed(ctx, w.o, s.Members, w.newDir("w")); ctx.Err() != nil {
				return nil
			} else if err != nil {
				return fmt.Errorf("make a cluster: %w", err)
			}
		}
		p := &play{f: f, o: w.o, ctx: ctx}
		r := p.run(s.Sequence)
		if ctx.Err() != nil {
			return nil // an interrupted sequence has no result
		}
		r.Members = s.Members
		if len(r.Bad) > 0 {
			r.Folder = w.newDir("bad")
			if err := errors.Join(f.keep(r.Folder), leave()); err != nil {
				return err
			}
		}
		w.record(r)
	}
}

// newDir returns an unused directory name.
func (w *walker) newDir(kind string) string {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dirs++
	return filepath.Join(w.o.Dir, fmt.Sprintf("%s%d", kind, w.dirs))
}

// record adds a result to the report and prints it, with any failures below it.
func (w *walker) record(r Result) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.report.Results = append(w.report.Results, r)
	word := "ok  "
	if len(r.Bad) > 0 {
		word = "BAD "
	}
	say := func(format string, args ...any) { _, _ = fmt.Fprintf(w.o.Out, format, args...) } // the reader may be gone
	say("%s %d members %4.0fs  %s\n", word, r.Members, r.Took.Seconds(), r.Sequence)
	if r.Production != nil {
		say("      %s\n", r.Production)
	}
	for _, text := range r.Bad {
		say("      %s\n", text)
	}
	for _, text := range r.GivenUp {
		say("      given up: %s\n", text)
	}
	if len(r.Bad) == 0 {
		return
	}
	for _, text := range r.Notes {
		say("      %s\n", text)
	}
	say("      %s; journals and logs: %s\n      again: %s\n", r.Names, r.Folder, w.o.again(r))
}

// again is the command that plays a sequence again.
func (o Options) again(r Result) string {
	return fmt.Sprintf("%s --members %d '%s'", o.Again, r.Members, r.Sequence)
}
