package live

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/lab/sandbox"
)

// profileTTL is the shortest lease on the production profile, whose own work keeps the cores busy for seconds.
const profileTTL = 5 * time.Second

// timings are those of the pace, and of the profile.
func (o Options) timings(k sandbox.StoreKind) (ttl, loopWait, retryTimeout time.Duration) {
	if o.TTL > 0 {
		return o.TTL, o.LoopWait, o.RetryTimeout
	}
	ttl, loopWait, retryTimeout = o.Pace.Timings(k)
	if o.Profile != nil {
		ttl = max(ttl, profileTTL)
	}
	return ttl, loopWait, retryTimeout
}

// slack is added to every deadline for something to happen. Bounds on what clients see get none.
func (l *lab) slack() time.Duration {
	if l.Profile == nil {
		return 0
	}
	return l.Profile.Sizes.Slack()
}

// plannedForms are the steps that are no fault: PostgreSQL must survive them without crash recovery.
func plannedForms() []string {
	return []string{
		"stop agent of NODE", "start agent of NODE", "stop postgres of NODE", "restart postgres of NODE",
		"switchover from NODE to NODE", "ask for a switchover from NODE to NODE", "pause the cluster", "resume the cluster",
		"set NAME=VALUE", "wait SPAN", "write COUNT rows at NODE", "write COUNT megabytes of WAL at NODE", "checkpoint NODE",
		"make a logical slot at NODE", "keep all cores busy", "hide the archive", "take checkpoints during SPAN",
		"block the replay of NODE", "unblock the replay",
	}
}

// excuse tells the profile of a fault before it is done.
func (r *run) excuse(s Step) {
	p := r.lab.Profile
	if p == nil || s.Kind != Do {
		return
	}
	n, _ := r.node(strings.Join(s.args, " ")) // nil unless the step names just a member
	switch form := s.verb.Form; {
	case form == "reinit NODE" && n != nil:
		p.Excuse(n)
	case form == "stop agent of NODE" && r.lab.Stores == nil && r.agents() <= r.script.Members/2+1:
		p.Excuse() // the embedded store loses its majority, and the primary its lease
	case !slices.Contains(plannedForms(), form):
		p.Excuse()
	}
	if n == r.names["primary"] && (s.verb.Form == "crash postgres of NODE" || s.verb.Form == "stop postgres of NODE") {
		r.primaryEnded = true
	}
}

// agents counts those that run.
func (r *run) agents() (count int) {
	for _, n := range r.lab.Cluster.Nodes() {
		if _, runs := n.AgentPID(); runs {
			count++
		}
	}
	return count
}

// verify adds the profile's checks to the evidence. A cluster that hasn't healed is not looked at: its row has failed anyway.
func (r *run) verify(ctx context.Context, e *judge.Evidence) *production.Report {
	p := r.lab.Profile
	if p == nil || r.wholeSince == 0 {
		return nil
	}
	// A primary that was ended behind its agent's back, and started again in place, had to write or replay all that was dirty.
	// No agent can spare clients that time.
	if timeline, err := r.lab.timeline(ctx); r.primaryEnded && err == nil && timeline == r.timeline {
		for i, b := range e.Bounds {
			if b.Figure == judge.Outage && !b.AtLeast {
				e.Bounds[i].Value += int64(p.Sizes.Recovery())
			}
		}
	}
	report := p.Verify(ctx)
	e.Broken = append(e.Broken, report.Violations...)
	return &report
}

func hideArchive(_ context.Context, r *run, _ []string) error {
	if r.lab.Profile == nil {
		return nil
	}
	return r.lab.Profile.HideArchive()
}
