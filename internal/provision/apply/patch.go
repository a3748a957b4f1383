package apply

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/provision/remote"
)

const (
	// resumeWithin keeps next month's patch day from skipping the hosts of one that was given up.
	resumeWithin = 24 * time.Hour
	rebootWait   = 20 * time.Minute
	// wholeWait is for the cluster after a step, and firstWait for one that nothing has disturbed yet.
	wholeWait, firstWait = 15 * time.Minute, 30 * time.Second
)

var errPaused = errors.New("in maintenance mode no agent would start PostgreSQL after the reboot: run `regent resume`")

// progress is that of the same command, if it was interrupted.
func (r *run) progress(c *cluster) plan.Patch {
	p, sum, now := c.Pending.Patch, fmt.Sprintf("%x", sha256.Sum256([]byte(r.Patch))), r.app.Env.Now().UTC().Truncate(time.Second)
	if p.Command != sum || now.Sub(p.Begun) > resumeWithin || p.Boots == nil {
		return plan.Patch{Command: sum, Begun: now, Boots: map[string]string{}}
	}
	return p
}

// unpatched returns the hosts that have yet to reboot, in their order. One that has run the command goes first, unless it leads.
func (c *cluster) unpatched(p plan.Patch, leader string) []*host {
	left := those(c.hosts, func(h *host) bool { return !h.isClient() && cmp.Or(p.Boots[h.Name], h.id.Boot) == h.id.Boot })
	turn := func(h *host) int {
		return slices.Index([]bool{h.Name != leader && p.Boots[h.Name] != "", h.Name != leader, true}, true)
	}
	slices.SortStableFunc(left, func(a, b *host) int { return cmp.Or(cmp.Compare(turn(a), turn(b)), cmp.Compare(a.kind, b.kind)) })
	return left
}

func (r *run) patchSteps() (steps []string) {
	if r.Patch == "" {
		return nil
	}
	c := r.clusters[0]
	p := r.progress(c)
	left := c.unpatched(p, c.state.Leader)
	if len(p.Boots) > 0 {
		steps = append(steps, "Go on with the patch day that began at "+p.Begun.In(r.app.Env.Now().Location()).Format(time.DateTime)+".")
	}
	if len(left) > 0 {
		steps = append(steps, fmt.Sprintf("Run `%s` on %s, and reboot each.", plan.Hide("", r.Patch), join(names(left))))
	}
	switch {
	case len(c.members()) == 1:
		steps = append(steps, "The database is down while its only member reboots.")
	case slices.Contains(names(left), c.state.Leader):
		steps = append(steps, "Switch over once, before "+c.state.Leader+".")
	}
	return steps
}

// patch chooses each step only once all members run and stream, because a command may take long, and the leader may change.
func (r *run) patch(ctx context.Context, c *cluster) error {
	p, wait := r.progress(c), wholeWait
	if len(p.Boots) == 0 {
		wait = firstWait
	}
	for helper := c.helpers()[0]; ; wait = wholeWait {
		reply, err := r.do(ctx, helper, onhost.Request{Verb: onhost.AwaitWhole, Names: names(c.members()), Wait: wait})
		if err != nil {
			return fmt.Errorf("the cluster is not healthy, so no host is rebooted. %w", err)
		}
		left, alone := c.unpatched(p, reply.State.Leader), len(c.members()) == 1
		if len(left) == 0 {
			return plan.UpdatePending(c.dir, func(all *plan.Pending) { all.Patch = plan.Patch{} })
		}
		switch h := left[0]; {
		case reply.State.Paused:
			err = errPaused
		case !alone && !reply.State.HasSuccessor && len(p.Boots) == 0:
			err = fmt.Errorf("no member can take over from %s, so its reboot would be an outage", reply.State.Leader)
		case !alone && h.Name == reply.State.Leader:
			_, err = r.do(ctx, helper, onhost.Request{Verb: onhost.StepDown, Name: h.Name, Names: names(c.members())})
		case p.Boots[h.Name] == "":
			if _, err = r.step(ctx, "Running the command on "+h.Name+".", h, onhost.Request{Verb: onhost.Patch, Text: r.Patch}); err == nil {
				p.Boots[h.Name] = h.id.Boot
				err = plan.UpdatePending(c.dir, func(all *plan.Pending) { all.Patch = p })
			} else if errors.Is(err, remote.ErrLost) {
				err = fmt.Errorf("%w. If your command reboots the host, leave that to --patch", err)
			}
		default:
			err = r.reboot(ctx, c, h)
		}
		if err != nil {
			return err
		}
	}
}

// reboot returns when the host has booted again, and is locked.
func (r *run) reboot(ctx context.Context, c *cluster, h *host) error {
	_, err := r.step(ctx, "Rebooting "+h.Name+".", h, onhost.Request{Verb: onhost.Reboot})
	if err != nil && !errors.Is(err, remote.ErrLost) {
		return err
	}
	for before, begun, told := h.id.Boot, time.Now(), false; ; {
		h.hangUp()
		if err := routines.Wait(ctx, min(max(time.Since(begun)/5, time.Second), 10*time.Second)); err != nil {
			return err
		}
		err := r.dial(ctx, c, h)
		if err == nil && h.id.Boot != before {
			r.app.Printf("    %s is back after %.0f s.\n", h.Name, time.Since(begun).Seconds())
			return r.lock(ctx, c, h)
		}
		if !told && time.Since(begun) > time.Minute {
			told = true
			r.app.Printf("    Waiting up to %.0f minutes: %v\n", rebootWait.Minutes(), cmp.Or(err, errors.New(h.Name+" has not gone down yet")))
		}
		if time.Since(begun) > rebootWait {
			return errors.Join(fmt.Errorf("%s is not back from its reboot after %s", h.Name, rebootWait), err)
		}
	}
}
