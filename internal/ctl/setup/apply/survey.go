package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/ctl/setup/document"
	"github.com/pgregent/regent/internal/ctl/setup/install"
	"github.com/pgregent/regent/internal/ctl/setup/onhost"
	"github.com/pgregent/regent/internal/ctl/setup/plan"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// survey compares all hosts with their drafts, and changes nothing. It returns all that keeps a run from beginning.
func (r *run) survey(ctx context.Context, clusters []*cluster) (faults error) {
	for _, c := range clusters {
		found := make([]error, len(c.hosts))
		each(c.hosts, 8, func(h *host) { found[slices.Index(c.hosts, h)] = r.examine(ctx, c, h) })
		switch down := those(c.hosts, func(h *host) bool { return h.unreachable != nil }); {
		case r.Patch != "" && slices.ContainsFunc(down, func(h *host) bool { return !h.isClient() }):
			found = append(found, errors.New("--patch reboots a host only while all others run"))
		case len(down) > 0:
			found = append(found, fmt.Errorf("--skip %s goes on with the other hosts", strings.Join(names(down), ",")))
		}
		c.look(ctx)
		if r.Patch != "" && c.state.Paused {
			found = append(found, errPaused)
		}
		if absent := those(c.members(), func(h *host) bool { return h.skipped || h.New || h.later }); len(absent) > 0 && len(c.moving()) > 0 {
			found = append(found, fmt.Errorf("a move of the backups needs all members, and no new one: "+
				"take %s out of the plan until it is done", join(names(absent))))
		}
		faults = errors.Join(faults, errors.Join(found...), r.checkOnlyWriter(ctx, c), c.choosePasswords(ctx), c.checkLeaving())
		c.findDrift(ctx)
	}
	return cmp.Or(faults, r.checkLockout(clusters))
}

// checkOnlyWriter keeps two clusters from writing to one archive.
func (r *run) checkOnlyWriter(ctx context.Context, c *cluster) error {
	var all install.Use
	for _, h := range c.members() {
		all.Occupied, all.Archives = all.Occupied || h.Occupied, all.Archives || h.Archives
	}
	if r.Join.Restore && !c.exists() { // this computer may reach what the new hosts don't
		return cmp.Or(all.Check(c.Cluster), install.CheckLost(ctx, c.Cluster, r.optionsFor(c, c.members()[0]).Former))
	}
	return all.Check(c.Cluster)
}

func (r *run) examine(ctx context.Context, c *cluster, h *host) error {
	h.Findings, h.restart, h.warnings = install.Findings{}, nil, nil
	exists := slices.ContainsFunc(c.members(), func(m *host) bool { return m.hasJoined(c) })
	h.later = r.Rotate && c.Round == plan.RoundTrust && h.kind == member && h.conn != nil && h.id.ClusterID == ""
	switch {
	case h.conn == nil:
		return h.unreachable
	case h.later && !exists:
		return fmt.Errorf("%s has yet to be set up: leave out --rotate", h.Name)
	case h.later:
		return nil
	}
	var said strings.Builder
	reply, err := h.call(ctx, onhost.Request{Verb: onhost.Examine, Bundle: c.bundleOf(h), Options: r.optionsFor(c, h)}, io.Discard, &said)
	h.Findings, h.restart = reply.Findings, reply.Restart
	for text := range strings.SplitSeq("\n"+said.String(), "\nWarning: ") {
		if text = strings.TrimSpace(text); text != "" {
			h.warnings = append(h.warnings, text)
		}
	}
	for _, gone := range h.TakenAway {
		h.warnings = append(h.warnings, "this takes away "+gone)
	}
	if own := r.app.Env.Version; h.id.Version != own {
		h.warnings = append(h.warnings, "its Regent is "+h.id.Version+", and this computer's is "+own)
	}
	return err
}

func (r *run) optionsFor(c *cluster, h *host) (o install.Options) {
	switch h.kind {
	case application:
		o.Router = r.Join.Router
	case member:
		o.Restore, o.DataDir, o.BinDir = r.Join.Restore, r.Join.DataDir, r.Join.BinDir
		o.DiscardWrites, o.Timeline = r.Join.DiscardWrites, r.Join.Timeline
		o.SetTakeover = c.Pending.TakeoverAfter
		for _, old := range c.leaving {
			o.Former = append(o.Former, old.At(c.Cluster.Ports.REST))
		}
	}
	return o
}

// helpers are the members that can act for the cluster, in the plan's order.
func (c *cluster) helpers() []*host {
	return those(c.members(), func(h *host) bool { return h.hasJoined(c) })
}

func (c *cluster) exists() bool {
	return slices.ContainsFunc(c.hosts, func(h *host) bool { return h.HasData })
}

// look reads the cluster's state from the first member that can.
func (c *cluster) look(ctx context.Context) {
	c.state, c.unknown = onhost.State{}, nil
	if !c.exists() {
		return
	}
	for _, h := range c.helpers() {
		reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Look})
		c.state, c.unknown = reply.State, err
		if err == nil {
			return
		}
	}
}

// leader is nil unless the run has a connection to it.
func (c *cluster) leader() *host {
	for _, h := range slices.Concat(c.hosts, c.leaving) {
		if h.kind == member && h.Name == c.state.Leader && h.hasJoined(c) {
			return h
		}
	}
	return nil
}

// comparePasswords asks the leader, or else a standby.
func (c *cluster) comparePasswords(ctx context.Context) (reply onhost.Reply, err error) {
	asked, err := c.helpers(), errors.New("no member can be asked")
	if leader := c.leader(); leader != nil {
		asked = []*host{leader}
	}
	for _, h := range asked {
		if reply, err = h.ask(ctx, c.passwordRequest(onhost.ComparePasswords)); err == nil {
			break
		}
	}
	return reply, err
}

// passwordRequest has any member's bundle, since all have the same passwords, and a leader that leaves has none.
func (c *cluster) passwordRequest(verb onhost.Verb) onhost.Request {
	return onhost.Request{Verb: verb, Bundle: c.bundleOf(c.members()[0]), Names: c.roles}
}

// choosePasswords sets the application's only if the plan has changed it: somebody may have changed it by SQL, and
// given that to the applications. The agents' roles have to match the members' files.
func (c *cluster) choosePasswords(ctx context.Context) error {
	c.roles = nil
	var changed []string
	for _, h := range c.hosts {
		changed = append(changed, h.Roles...)
	}
	if c.Pending.ApplicationPassword {
		changed = append(changed, c.Cluster.Creation.User)
	}
	if !c.exists() {
		return nil
	}
	reply, err := c.comparePasswords(ctx)
	if err != nil {
		c.unknown = cmp.Or(c.unknown, err)
		if len(changed) == 0 {
			return nil
		}
		return fmt.Errorf("a password can be changed only while the primary runs: %w", err)
	}
	for _, role := range slices.Concat(reply.Names, reply.Unknown) {
		ofAgents := role != c.Cluster.Creation.User && slices.Contains(reply.Names, role) && !c.state.Standby
		if ofAgents || slices.Contains(changed, role) {
			c.roles = append(c.roles, role)
		}
	}
	if c.state.Standby { // it can't tell whether the primary has set one that isn't plain
		c.roles = document.Without(c.roles, reply.Unknown)
	}
	switch {
	case len(c.roles) == 0:
		return nil
	case c.state.Standby:
		roles := join(c.roles)
		c.roles = nil
		return fmt.Errorf("%s is a standby cluster, and cannot change the password of %s: "+
			"first apply the plan of the cluster with the primary, without --rotate", c.Cluster.Name, roles)
	case c.leader() == nil:
		return fmt.Errorf("the password of %s can be changed only on the primary, and this run has no connection to one", join(c.roles))
	}
	return nil
}

// findDrift notes what differs from the plan, and is for the user to decide.
func (c *cluster) findDrift(ctx context.Context) {
	c.drift = nil
	if !c.exists() || c.unknown != nil {
		return
	}
	note := func(names []string, format string) {
		if len(names) > 0 {
			c.drift = append(c.drift, fmt.Sprintf(format, join(slices.Compact(slices.Sorted(slices.Values(names))))))
		}
	}
	changing := slices.ContainsFunc(c.members(), func(h *host) bool { return len(h.Changes) > 0 })
	if planned := c.Cluster.TakeoverAfter; planned != 0 && !changing && strings.TrimSuffix(c.state.TakeoverAfter, "s") != fmt.Sprint(planned) {
		note([]string{cmp.Or(c.state.TakeoverAfter, "unset")},
			"regent.takeover_after is %s in the cluster, unlike in cluster.yml. Change or delete it there, or use `regent edit-config`.")
	}
	present := slices.Concat(c.state.Members, c.state.Servers)
	note(document.Without(present, names(slices.Concat(c.hosts, c.leaving))),
		"%s is in the cluster, but not in the plan. Add it with `regent init`, or stop it and run `regent remove --member`.")
	settled := those(c.hosts, func(h *host) bool { return h.hasJoined(c) && len(h.Changes) == 0 && c.Cluster.Store() == "raft" })
	note(document.Without(names(those(settled, func(h *host) bool { return h.Voter })), c.state.Voters),
		"somebody has removed the vote of %s. To give it back, stop Regent there, delete /var/lib/regent/raft, and repeat the command.")
	note(names(those(settled, func(h *host) bool { return !h.Voter && slices.Contains(c.state.Voters, h.Name) })),
		"%s has a vote, but not in the plan. Set `voter: true` in cluster.yml, or run `regent raft member remove`.")
	note(names(those(c.leaving, c.outOfReach)),
		"%s has left the plan, but still runs, and this run has no connection to it. Stop Regent there, and repeat the command.")
	reply, err := c.comparePasswords(ctx)
	c.unknown = err
	note(document.Without(reply.Names, c.roles),
		"the role %s has another password than secrets.yml. Write its present password there, or a new one. "+
			"To give it that of secrets.yml, run this on a member: regent psql -c '\\password ROLE'")
}

// pendingRestart warns of the members that wait for a restart, and says how to do it.
func (c *cluster) pendingRestart() []string {
	if len(c.state.PendingRestart) == 0 {
		return nil
	}
	advice := "--restart does that."
	if c.state.LoweredLimit != "" && len(c.members()) > 1 {
		advice = fmt.Sprintf("A lower %s needs a restart of the primary first, which --restart does not do. "+
			"Log in to %s, and run `regent restart %s %[2]s`. Then --restart does the rest.", c.state.LoweredLimit, c.state.Leader, c.Cluster.Name)
	}
	return []string{"PostgreSQL on " + join(c.state.PendingRestart) + " needs a restart for a changed parameter. " + advice}
}

// successorOf returns the planned host that has the name or the address of one that leaves.
func (c *cluster) successorOf(old spec.Host) *host {
	for _, h := range c.hosts {
		if !h.isClient() && (h.Name == old.Name || h.Address == old.Address) {
			return h
		}
	}
	return nil
}

// outOfReach reports whether a host that leaves still runs, and can't be stopped from here.
func (c *cluster) outOfReach(old *host) bool {
	heir := c.successorOf(old.Host)
	isHeirs := heir != nil && heir.Name == old.Name && heir.hasJoined(c)
	return !isHeirs && !c.canRetire(old) && slices.Contains(c.state.Answering, old.Name)
}

// canRetire asks for the address too, because the planned host of that name may be the same machine.
func (c *cluster) canRetire(old *host) bool { return old.hasJoined(c) && old.id.Host.Is(old.Host) }

// replaced returns what the cluster still has under the names and addresses of new hosts. It has to go before they join.
func (c *cluster) replaced() (all []*host) {
	for _, old := range c.leaving {
		if heir := c.successorOf(old.Host); heir != nil && heir.New {
			all = append(all, old)
		}
	}
	for _, h := range c.hosts {
		known := slices.Contains(slices.Concat(c.state.Members, c.state.Servers), h.Name)
		if h.New && !h.isClient() && known && !slices.Contains(names(all), h.Name) {
			all = append(all, newHost(h.Host))
		}
	}
	return all
}

// removed returns the hosts that leave without a successor. They go last, when the others have their votes.
func (c *cluster) removed() []*host {
	if slices.ContainsFunc(c.hosts, func(h *host) bool { return h.later }) {
		return nil
	}
	return those(c.leaving, func(old *host) bool { return c.successorOf(old.Host) == nil })
}

func (c *cluster) checkLeaving() (err error) {
	for _, old := range c.replaced() {
		if c.outOfReach(old) {
			err = errors.Join(err, fmt.Errorf("a new host is to take the place of %s, which still runs: stop Regent there first", old.Name))
		}
	}
	awaited := names(those(c.hosts, func(h *host) bool { return h.later }))
	for _, old := range c.leaving {
		switch {
		case !slices.Contains(c.state.Answering, old.Name):
		case len(awaited) > 0:
			err = errors.Join(err, fmt.Errorf("round 2 would cut %s off before %s can join: first run the command without --rotate",
				old.Name, join(awaited)))
		case old.unreachable != nil && c.outOfReach(old) && c.successorOf(old.Host) == nil:
			err = errors.Join(err, old.unreachable, fmt.Errorf("%s has left the plan, but still runs. Stop Regent there. "+
				"Or add --skip %[1]s, which only takes its vote and switches over", old.Name))
		}
	}
	if going := slices.Concat(c.replaced(), c.removed()); len(going) > 0 && c.state.Paused {
		err = errors.Join(err, fmt.Errorf("%s cannot be removed in maintenance mode: run `regent resume`", join(names(going))))
	}
	return err
}
