package chaos

import (
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/replay"
)

// Takeover is the one that a decision sends, if it does.
func (a *Arena) Takeover(after fsm.State, d fsm.Decision) (out []judge.Takeover) {
	for _, o := range d.Actions {
		if seize, ok := o.Action.(fsm.SeizeLeader); ok {
			at := time.Unix(0, after.Wall).Sub(a.Origin)
			out = append(out, judge.Takeover{From: string(seize.From.Name), At: at, Until: at + after.Settings.TTL})
		}
	}
	return out
}

// judge reads the journals for takeovers only where one could explain something: replaying them takes long.
func (a *Arena) judge(e judge.Evidence) judge.Verdict {
	if v := judge.Judge(e); !v.Has(judge.TwoPrimaries) && !v.Has(judge.NotLinear) || !a.Cluster.Synchronous() {
		return v
	}
	for _, n := range a.Cluster.Nodes() {
		// A journal that can't be replayed excuses nothing.
		_, _ = replay.CheckEach(n.JournalDir(), replay.AnyProgram, func(_, after fsm.State, d fsm.Decision) {
			e.Takeovers = slices.Concat(e.Takeovers, a.Takeover(after, d))
		})
	}
	return judge.Judge(e)
}
