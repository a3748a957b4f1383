package apply

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

// firstRound returns the round for the first draft, or 0 for the one that the directory has. It notes those that follow.
func (r *run) firstRound() (int, error) {
	round, onlyPasswords, pending, err := plan.Progress(r.Dir)
	switch {
	case r.Rotate && onlyPasswords && round != plan.RoundDrop && pending.LastRound: // the interrupted run has replaced the authority
		r.Rotate = false
		return 0, nil
	case r.Rotate && onlyPasswords && round != plan.RoundDrop:
		return 0, errors.New("the passwords that a former host knows are being replaced: first run the command without --rotate")
	case err != nil || !r.Rotate || round == plan.RoundDrop && pending.LastRound:
		return 0, err
	case round == plan.RoundSwitch:
		r.rounds = []int{plan.RoundDrop}
		return 0, nil
	}
	r.rounds = []int{plan.RoundSwitch, plan.RoundDrop}
	return plan.RoundTrust, nil
}

// applyRound commits the first cluster's draft, and takes all hosts to it. A standby cluster's draft is made from that
// directory, so it can be made only now.
func (r *run) applyRound(ctx context.Context) error {
	first, others := r.clusters[0], r.clusters[1:]
	if r.Rotate && !first.shutsOut {
		r.app.Printf("Round %d of 3.\n", first.Round)
	}
	if err := first.commit(); err != nil {
		return err
	}
	for _, c := range others {
		if err := r.planAgain(c, 0); err != nil {
			return err
		}
	}
	if err := r.surveyAgain(ctx, others); err != nil {
		return err
	}
	for _, c := range r.clusters {
		if err := r.converge(ctx, c); err != nil {
			return err
		}
	}
	return nil
}

// nextRound checks all hosts before the directory goes on, so that none is left a round behind.
func (r *run) nextRound(ctx context.Context, round int) error {
	first := r.clusters[0]
	if err := r.lockout(round); err != nil {
		return err
	}
	if round == plan.RoundSwitch {
		if err := r.checkClients(ctx); err != nil {
			return err
		}
	} else if err := plan.UpdatePending(first.dir, func(p *plan.Pending) { p.LastRound = true }); err != nil {
		return err
	}
	return r.planAndApply(ctx, round)
}

func (r *run) planAndApply(ctx context.Context, round int) error {
	first := r.clusters[0]
	if err := r.planAgain(first, round); err != nil {
		return err
	}
	if err := r.surveyAgain(ctx, r.clusters[:1]); err != nil {
		return fmt.Errorf("the next round was not begun:\n%w", err)
	}
	r.rotated = r.rotated || first.OnlyPasswords && round != 0
	return r.applyRound(ctx)
}

// planAgain refuses a description that the user has not been asked about.
func (r *run) planAgain(c *cluster, round int) error {
	c.round = round
	d, err := r.draft(c)
	if err != nil {
		return err
	}
	now := d.Cluster
	now.ShutOut = c.Cluster.ShutOut
	if !bytes.Equal(plan.Encode("", now), plan.Encode("", c.Cluster)) {
		return fmt.Errorf("the plan in %s has changed while this command was running", c.dir)
	}
	c.Draft = d
	return nil
}

// checkLockout also covers the rounds that the user has made with `regent init --rotate`.
func (r *run) checkLockout(clusters []*cluster) error {
	for _, c := range clusters {
		if c.Round >= plan.RoundSwitch && (!c.OnlyPasswords || r.whyNoRotation() != "") &&
			slices.ContainsFunc(c.hosts, func(h *host) bool { return h.Trust }) {
			return r.lockout(c.Round)
		}
	}
	return nil
}

func (r *run) lockout(round int) error {
	skipped := r.skipped()
	if len(skipped) == 0 {
		return nil
	}
	return halt{fmt.Errorf("round %d of replacing the authority would lock out %s. The cluster can stay as it is for any time. "+
		"Go on without --skip when the host is back, or after you have taken it out of the plan", round, join(skipped))}
}

// checkClients stops while there is a sign of clients that the first round has not reached.
func (r *run) checkClients(ctx context.Context) error {
	first := r.clusters[0]
	if slices.Contains(r.Skip, plan.Clients) || first.SameAuthority {
		return nil
	}
	var connected, known []string
	for _, c := range r.clusters {
		for _, h := range c.hosts {
			known = append(known, h.id.Addresses...)
		}
		for _, h := range c.helpers() {
			reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Clients})
			if err != nil && h.Name == c.state.Leader {
				return fmt.Errorf("look for clients outside the plan: %w", err)
			}
			connected = append(connected, reply.Names...)
		}
	}
	sign := "the plan lists no app_hosts"
	if strangers := slices.Compact(slices.Sorted(slices.Values(plan.Without(connected, known)))); len(strangers) > 0 {
		sign = "clients are connected from " + join(strangers) + ", which the plan does not list"
	} else if len(first.Cluster.AppHosts) > 0 {
		return nil
	}
	return halt{fmt.Errorf("round 2 would lock out every client that lacks the new authority, and %s.\n"+
		"Add their hosts with `regent init %s --app-hosts`, and repeat the command. Or give them both authorities "+
		"(tar -xf %s ca.crt), and repeat it with --skip %s", sign, r.Name, filepath.Join(first.dir, plan.Clients+".tar"), plan.Clients)}
}
