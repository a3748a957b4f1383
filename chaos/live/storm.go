package live

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos"
	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/internal/sandbox"
)

// StormOptions configure a storm, which is a series of random scripts. One such script is called a gust. The first
// limit that is reached ends the storm.
type StormOptions struct {
	// Options names the binaries and directories. The fields that choose rows are ignored.
	Options
	Store sandbox.StoreKind
	// Sync turns on synchronous mode and Quorum quorum mode. In both, no fault may lose an acknowledged row.
	Sync, Quorum bool
	// Members is the size of the cluster, 3 or 5; zero: 3.
	Members int
	// Seed determines the faults. Gust is the number of the first script, and Gusts is how many to play. No script begins
	// after For. Zero means no limit.
	Seed        uint64
	Gust, Gusts uint64
	For         time.Duration
}

// StormResult is the result of a storm, with one Result for each script.
type StormResult struct {
	Seed    uint64            `json:"seed"`
	Store   sandbox.StoreKind `json:"store"`
	Sync    bool              `json:"synchronous"`
	Quorum  bool              `json:"quorum,omitempty"`
	Members int               `json:"members"`
	TTL     time.Duration     `json:"ttl"`
	Began   time.Time         `json:"began"`
	Took    time.Duration     `json:"took"`
	Results []Result          `json:"gusts"`
	// Script is the text of the script that broke a guarantee, if any.
	Script string `json:"script,omitempty"`
}

// maxUnwatched is how many scripts may be inconclusive because the host was too busy to watch them.
const maxUnwatched = 5

// Storm plays random scripts one after the other on one cluster, until it reaches a limit or a guarantee is broken. The
// result is valid even with an error. Broken guarantees are reported in the result, not in the error.
func Storm(ctx context.Context, o StormOptions) (result StormResult, err error) {
	result = StormResult{Seed: o.Seed, Store: o.Store, Sync: o.mode() != "", Quorum: o.Quorum, Members: o.members(), Began: time.Now()}
	if o.members() != usualMembers && o.members() != maxMembers {
		return result, fmt.Errorf("a storm has 3 or 5 members, not %d", o.Members)
	}
	if err := judge.SelfTest(); err != nil {
		return result, fmt.Errorf("the judge fails its self-test: %w", err)
	}
	result.TTL, _, _ = o.timings(o.Store)
	session := NewSession(o.Options)
	defer func() {
		err = errors.Join(err, session.Close(false))
		result.Took = time.Since(result.Began)
	}()
	key := labKey{store: o.Store, program: sandbox.Regent, fencing: "keeper", members: o.members(), disks: agentDisks}
	if o.Store != sandbox.RaftStore {
		key.servers = 3
	}
	if err := session.open(ctx, key); err != nil {
		return result, err
	}
	o.printSkippedFaults(session.lab)
	unwatched := 0
	for n := max(o.Gust, 1); ; n++ {
		if done := n - max(o.Gust, 1); o.Gusts > 0 && done >= o.Gusts || o.For > 0 && time.Since(result.Began) >= o.For {
			return result, nil
		}
		if err := session.open(ctx, key); err != nil {
			return result, err
		}
		text := o.randomScript(n, session.lab.lacks)
		script, err := Parse(fmt.Sprintf("gust-%d", n), text)
		if err != nil {
			return result, fmt.Errorf("a gust is no script: %w", err)
		}
		r := session.play(ctx, pair{script, key})
		if ctx.Err() != nil {
			return result, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		r.line(o.Out)
		for _, s := range script.Steps {
			if s.Kind == Do {
				chaos.Printf(o.Out, "         %s\n", s.Text)
			}
		}
		result.Results = append(result.Results, r)
		switch r.Outcome {
		case Broken:
			result.Script = text
			return result, keepScript(r.Folder, text)
		case NotRun:
			if unwatched++; unwatched > maxUnwatched {
				return result, fmt.Errorf("this host is too busy to watch: %v", r.Why)
			}
		}
	}
}

func (o StormOptions) members() int { return cmp.Or(o.Members, usualMembers) }

// mode returns the value of synchronous_mode, or "" if it is off.
func (o StormOptions) mode() string {
	switch {
	case o.Quorum:
		return "quorum"
	case o.Sync:
		return "true"
	default:
		return ""
	}
}

// printSkippedFaults says so if this lab cannot inject network faults.
func (o StormOptions) printSkippedFaults(l *lab) {
	if err := l.lacks(Cables); err != nil {
		chaos.Printf(o.Out, "no cables are cut in this storm: %v\n", err)
	}
}

// GustFile is the file in the cluster's directory in which a storm saves the script that failed.
const GustFile = "gust.txt"

func keepScript(dir, text string) error {
	if dir == "" {
		return nil
	}
	if err := os.WriteFile(filepath.Join(dir, GustFile), []byte(text), 0o644); err != nil {
		return fmt.Errorf("keep the gust's script: %w", err)
	}
	return nil
}

// Text prints the summary.
func (r StormResult) Text(w io.Writer) {
	kept := slices.DeleteFunc(slices.Clone(r.Results), func(x Result) bool { return x.Outcome != Kept })
	if len(kept) == 0 {
		chaos.Printf(w, "\nno gust was judged in %s\n", short(r.Took))
		return
	}
	var outages []time.Duration
	var streaming, window time.Duration
	lost, takeovers, thaws := 0, 0, 0
	for _, x := range kept {
		outages = append(outages, x.Outage)
		streaming, window = max(streaming, x.Streaming), max(window, x.Window)
		lost, takeovers, thaws = lost+x.Lost, takeovers+x.Takeovers, thaws+x.Pressed
	}
	slices.Sort(outages)
	mode := "asynchronous"
	if r.Sync {
		mode = fmt.Sprintf("%s, %d early takeovers", map[bool]string{false: "synchronous", true: "quorum"}[r.Quorum], takeovers)
	}
	chaos.Printf(w, "\n%d gusts in %s on %s, %d members, ttl %s, %s, seed %d: %d kept, %d not watched well enough, %d broken\n",
		len(r.Results),
		short(r.Took), r.Store,
		r.Members, r.TTL, mode, r.Seed, len(kept), countOutcome(r.Results, NotRun), countOutcome(r.Results, Broken))
	chaos.Printf(w, "outage p50 %s, max %s; all streamed after %s at the latest; %d acknowledged rows lost; "+
		"%d primaries were thawed under a client that had stayed, and went on beside another one for %s at most\n",
		short(outages[len(outages)/2]), short(outages[len(outages)-1]), short(streaming), lost, thaws, short(window))
	if r.Script != "" {
		chaos.Printf(w, "\nThe broken gust:\n\n%s\n", r.Script)
	}
}

func countOutcome(results []Result, o Outcome) (n int) {
	for _, r := range results {
		if r.Outcome == o {
			n++
		}
	}
	return n
}
