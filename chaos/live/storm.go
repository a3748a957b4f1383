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
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// StormOptions say how long a storm goes on, and where. The first limit that is reached ends it.
type StormOptions struct {
	// Options name programs and directories; what chooses rows isn't looked at.
	Options
	Store sandbox.StoreKind
	// Sync: synchronous mode, in which nothing acknowledged may be lost, whatever comes. Quorum: the same by a quorum.
	Sync, Quorum bool
	// Members is the size of the cluster, 3 or 5; zero: 3.
	Members int
	// Seed decides the faults. Gust is the first one's number, Gusts how many there are, For how
	// long they may begin; zero: no limit.
	Seed        uint64
	Gust, Gusts uint64
	For         time.Duration
}

// StormResult is what came of a storm, gust by gust.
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
	// Script is that of the gust that broke a promise; empty: none did.
	Script string `json:"script,omitempty"`
}

// maxUnwatched is how many gusts may go uncounted because the machine was too busy to watch them.
const maxUnwatched = 5

// Storm plays random scripts of the same vocabulary, one after the other on one cluster, until
// its limits or the first broken promise. The result is valid whatever the error is, and the
// error is not about broken promises: they are in the result.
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

// mode is synchronous_mode; empty: off.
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

// lacking says which faults this storm is without.
func (o StormOptions) printSkippedFaults(l *lab) {
	if err := l.lacks(Cables); err != nil {
		chaos.Printf(o.Out, "no cables are cut in this storm: %v\n", err)
	}
}

// GustFile is where the script of a broken gust is kept, in the directory of its cluster.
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

// Text is the summary.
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
