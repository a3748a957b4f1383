package cutover

import (
	"context"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/client/session"
)

// What pg-upgrade and restore do before the cluster stops: check, say what is going to happen, and prepare.

// stillEvery is how often a long check prints that it is still running.
const stillEvery = 5 * time.Second

// checkChange waits for every member's findings, and prints them. A check may take any time, but it must start
// promptly.
func checkChange(ctx context.Context, s *session.Session, c session.Cluster, p *cutover.Change) error {
	s.Printf("Checking on %s ...\n", cutover.Names(p.Members))
	began, told := time.Now(), time.Now()
	err := pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		if now := c.Record.Proposed; now == nil || now.To.ID != p.To.ID {
			return false, session.Fail("Another command has superseded this one")
		}
		p.Reports = c.Record.Proposed.Reports
		var busy []events.NodeName
		for _, name := range p.Members {
			r, begun := p.Reports[name]
			if _, there := c.Find(name); !there || !begun && time.Since(began) > session.ReplyTimeout {
				return false, session.Fail("%s has not started its checks: its agent is down. Nothing was changed", name)
			}
			if r.Problem != "" {
				return false, session.Fail("%s: %s. Nothing was changed", name, session.Printable(r.Problem))
			}
			if r.Findings == nil {
				busy = append(busy, name)
			}
		}
		if len(busy) > 0 && time.Since(told) >= stillEvery {
			told = time.Now()
			s.Printf("  still checking on %s (%s)\n", cutover.Names(busy), time.Since(began).Round(time.Second))
		}
		return len(busy) == 0, nil
	})
	if err != nil {
		return err
	}
	p.PlanReuse(inCutover(c))
	var lines []string
	who := map[string][]events.NodeName{}
	for _, name := range p.Members {
		f := p.Reports[name].Findings
		for i, text := range slices.Concat(f.Problems, f.Notes) {
			line := "Note: " + text
			if i < len(f.Problems) {
				line, err = "Problem: "+text, session.Fail("The checks have failed. Nothing was changed")
			}
			if who[line] = append(who[line], name); len(who[line]) == 1 {
				lines = append(lines, line)
			}
		}
	}
	for _, line := range lines {
		s.Printf("  %s [%s]\n", session.Printable(line), cutover.Names(who[line]))
	}
	return err
}

// planChange completes the change with the members' findings, and prints the plan.
func planChange(s *session.Session, c session.Cluster, p *cutover.Change) error {
	plan := planUpgrade
	if p.Kind == cutover.Restore {
		plan = planRestore
	}
	if err := plan(s, c, p); err != nil {
		return err
	}
	if p.Hold {
		s.Printf("Applications are kept out until `regent %s --open`.\n", p.Kind)
	}
	return nil
}

// prepareFallback makes the standby that keeps its old data copy its relation files while the cluster still serves.
// After the stop it only has to copy those that have changed since.
func prepareFallback(ctx context.Context, s *session.Session, c session.Cluster, p *cutover.Change) error {
	if !p.Reuse {
		return nil
	}
	if err := amendProposal(ctx, s, c, p, func(stored *cutover.Change) { stored.Fallback = p.Fallback }); err != nil {
		return err
	}
	log := newChangeLog(s.App)
	log.say("step", string(p.Fallback)+" copies its relation files; the cluster still serves", 0)
	return pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		if c.Record.Proposal() != p.To.ID {
			return false, session.Fail("Another command has superseded this one")
		}
		r := c.Record.Proposed.Reports[p.Fallback]
		switch _, there := c.Find(p.Fallback); {
		case !there:
			return false, session.Fail("The agent of %s has gone. Nothing was changed", p.Fallback)
		case r.Problem != "":
			return false, session.Fail("%s: %s. Nothing was changed", p.Fallback, session.Printable(r.Problem))
		case r.Doing != "":
			log.say("work", string(p.Fallback)+": "+r.Doing, 3*time.Second)
		}
		if r.Mirrored && slices.Contains(p.Preferred, p.Fallback) && len(c.Record.Unsettled(inCutover(c), []events.NodeName{p.Fallback})) > 0 {
			log.say("step", "waiting for "+string(p.Fallback)+" to stream again", 0) // otherwise another standby would have to keep the old data
			return false, nil
		}
		return r.Mirrored, nil
	})
}

// prepareStop has the primary run a checkpoint while its standbys are still members.
func prepareStop(ctx context.Context, s *session.Session, c session.Cluster, p *cutover.Change) error {
	if p.Former == "" {
		return nil
	}
	if err := amendProposal(ctx, s, c, p, func(p *cutover.Change) { p.Imminent = true }); err != nil {
		return err
	}
	newChangeLog(s.App).say("step", string(p.Former)+" runs a checkpoint; the cluster still serves", 0)
	return pollUntil(ctx, s, func(c session.Cluster) (bool, error) {
		if c.Record.Proposal() != p.To.ID {
			return false, session.Fail("Another command has superseded this one")
		}
		r := c.Record.Proposed.Reports[p.Former]
		return r.Checkpointed || r.Problem != "" || c.Leader.Name != p.Former, nil // a change of the leader is noticed next
	})
}

func amendProposal(ctx context.Context, s *session.Session, c session.Cluster, p *cutover.Change, edit func(*cutover.Change)) error {
	return editRecord(ctx, s, c, func(r *cutover.Record) error {
		if r.Proposal() == p.To.ID {
			edit(r.Proposed)
		}
		return nil
	})
}

func planCopies(s *session.Session, c session.Cluster, p *cutover.Change) {
	others := p.Standbys()
	if len(others) == 0 {
		return
	}
	meanwhile := "new writes are on " + string(p.Primary) + " alone"
	if commitsNeedStandby(c) {
		meanwhile = "COMMITS WAIT (synchronous_mode_strict)"
	}
	how := "New copies are made on " + cutover.Names(others)
	if p.Reuse {
		how = "The standbys (" + cutover.Names(others) + ") reuse their relation files, or make a new copy if in doubt"
	}
	s.Printf("  3. %s. Until the first is done, %s.\n", how, meanwhile)
}

func commitsNeedStandby(c session.Cluster) bool {
	return c.Synchronous() && c.Dynamic.Get("synchronous_mode_strict").IsOn()
}
