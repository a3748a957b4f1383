package live

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/production"
	"github.com/pgregent/regent/internal/sandbox"
)

// profileTTL is the shortest lease on the production profile, whose own work keeps the cores busy for seconds.
const profileTTL = 5 * time.Second

// timings returns the explicit timings if TTL is set. Otherwise it returns those of the pace, with at least profileTTL
// on the production profile.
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

// timingsOf returns the timings of a kind of cluster. The shortest leases are meant for a LAN, so sites get those of Modes.
func (o Options) timingsOf(key labKey) (ttl, loopWait, retryTimeout time.Duration) {
	if key.calm {
		return Slow.Timings(key.store)
	}
	if key.quiet && o.TTL == 0 && key.store == sandbox.RaftStore {
		key.store = sandbox.Etcd3Store // whose lease survives the work of a busy host
	}
	if key.longLease && o.Pace == Fast {
		o.Pace = Beside
	}
	if key.layout != "" && o.Pace == Fast {
		o.Pace = Modes
	}
	return o.timings(key.store)
}

// slack returns the time that is added to every deadline on the production profile. Limits on what clients see get no
// slack.
func (l *lab) slack() time.Duration {
	if l.Profile == nil {
		return 0
	}
	return l.Profile.Sizes.Slack()
}

// stopForm and tellForm are the two steps that stop an agent cleanly.
const stopForm, tellForm = "stop agent of NODE", "tell the agent of NODE to stop"

// plannedForms lists the steps that are not faults. PostgreSQL must get through them without crash recovery.
func plannedForms() []string {
	return []string{
		stopForm, tellForm, walkForm, "fill a table at NODE", "start agent of NODE", "stop postgres of NODE", "restart postgres of NODE",
		"switchover from NODE to NODE", "ask for a switchover from NODE to NODE", "pause the cluster", "resume the cluster",
		"set NAME=VALUE", "wait SPAN", "write COUNT rows at NODE", "write COUNT megabytes of WAL at NODE", "checkpoint NODE",
		"make a logical slot at NODE", "keep all cores busy", "hide the archive", "take checkpoints during SPAN",
		"block the replay of NODE", "switchover to the site of NODE",
	}
}

// excuse tells the profile if a step on these members is a fault, and may cause an unclean shutdown. Call it before the step.
func (r *run) excuse(form string, who ...*sandbox.Node) {
	if r.Profile == nil {
		return
	}
	switch form {
	case "reinit NODE":
		r.Profile.Excuse(who...)
		return
	case stopForm, tellForm:
		stopping := slices.DeleteFunc(slices.Clone(who), func(n *sandbox.Node) bool { return !n.On() })
		if !r.hasQuorum(r.agents() - len(stopping)) { // the primary has to stop before its lease ends
			r.Profile.Excuse()
		}
	case "crash postgres of NODE", "stop postgres of NODE":
		r.primaryEnded = r.primaryEnded || who[0] == r.names["primary"]
	}
	if !slices.Contains(plannedForms(), form) {
		r.Profile.Excuse()
	}
}

// agents counts the agents that should be running.
func (l *lab) agents() (count int) {
	for _, n := range l.Cluster.Nodes() {
		if n.On() {
			count++
		}
	}
	return count
}

// hasQuorum reports whether the store works with that many agents.
func (l *lab) hasQuorum(agents int) bool {
	witnesses := len(l.Cluster.Witnesses())
	return l.Stores != nil || 2*(agents+witnesses) > l.key.members+witnesses
}

// verify adds the profile's checks to the evidence. A row whose cluster has not recovered gets none of them, so it
// must not count as merely late.
func (r *run) verify(ctx context.Context, e *judge.Evidence) *production.Report {
	p := r.Profile
	if p == nil {
		return nil
	}
	if r.wholeSince == 0 {
		e.Broken = append(e.Broken, "the archive, the restore and the subscriber were not checked, because the row did not get that far")
		return nil
	}
	// If a step stopped or crashed the primary and it restarted in place, it had to write or replay all dirty pages. No
	// agent can avoid that, so the outage limits grow by that time.
	if timeline, err := r.timeline(ctx); r.primaryEnded && err == nil && timeline == r.firstTimeline {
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

func hideArchive(c call) error {
	if c.Profile == nil {
		return nil
	}
	return c.Profile.HideArchive()
}
