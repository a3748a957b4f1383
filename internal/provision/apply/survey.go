package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// surveyAgain is for a later round, when the clusters have changed since they were observed.
func (r *run) surveyAgain(ctx context.Context, clusters []*cluster) error {
	for _, c := range clusters {
		if err := c.observe(ctx); err != nil {
			return err
		}
	}
	return r.survey(ctx, clusters)
}

// survey compares all hosts with their drafts, and changes nothing. It returns all that keeps a run from beginning.
func (r *run) survey(ctx context.Context, clusters []*cluster) (faults error) {
	for _, c := range clusters {
		examine := func() error { return all(c.hosts, func(h *host) error { return r.examine(ctx, c, h) }) }
		found := []error{examine()}
		if found[0] == nil {
			var adopts bool
			if adopts, found[0] = r.adopt(c); adopts {
				found[0] = examine()
			}
		}
		switch down := those(c.hosts, func(h *host) bool { return h.unreachable != nil }); {
		case r.Patch != "" && slices.ContainsFunc(down, func(h *host) bool { return !h.isClient() }):
			found = append(found, errors.New("--patch reboots a host only while all others run"))
		case len(down) > 0:
			found = append(found, fmt.Errorf("--skip %s goes on with the other hosts", strings.Join(names(down), ",")))
		}
		if r.Patch != "" && c.state.Paused {
			found = append(found, errPaused)
		}
		if absent := those(c.members(), func(h *host) bool { return h.skipped || h.New || h.later }); len(absent) > 0 && len(c.moving()) > 0 {
			found = append(found, fmt.Errorf("a move of the backups needs all members, and no new one: "+
				"take %s out of the plan until it is done", join(names(absent))))
		}
		faults = errors.Join(faults, errors.Join(found...), r.checkOnlyWriter(ctx, c), r.checkPasswords(ctx, c), c.compareCatalog(ctx),
			c.checkLeaving(), r.checkStrangers(ctx, c), c.checkLibraries())
		c.findRestarts()
		r.findDrift(c)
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
	h.Findings = reply.Findings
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
	o.Current, o.Recovered = c.record.Version > 0, c.Pending.Recovered
	switch h.kind {
	case application:
		o.Router = r.Join.Router
	case member:
		o.Restore, o.DataDir, o.BinDir = r.Join.Restore, r.Join.DataDir, r.Join.BinDir
		o.DiscardWrites, o.Timeline = r.Join.DiscardWrites, r.Join.Timeline
		o.Shared = c.state.Dynamic != nil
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
	return slices.ContainsFunc(c.hosts, func(h *host) bool { return h.HasData || h.id.HasData && h.hasJoined(c) })
}

// look reads the cluster's state from the first member that can.
func (c *cluster) look(ctx context.Context) {
	c.state, c.unknown = onhost.State{}, nil
	if !c.exists() {
		return
	}
	for _, h := range c.helpers() {
		reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Look})
		c.state, c.unknown, c.asked = reply.State, err, h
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

// answering is the leader, or else a standby, whose PostgreSQL runs. It is nil if there is none.
func (c *cluster) answering() *host {
	for _, h := range append([]*host{c.leader()}, c.helpers()...) {
		if h != nil && c.exists() && h.server.Down == "" {
			return h
		}
	}
	return nil
}

// anyBundle is a member's. All have the same passwords, and a leader that leaves has none.
func (c *cluster) anyBundle() []byte { return c.bundleOf(c.members()[0]) }

func (c *cluster) passwordRequest(verb onhost.Verb) onhost.Request {
	return onhost.Request{Verb: verb, Bundle: c.anyBundle(), Names: c.roles}
}

// checkPasswords lets a standby cluster have the passwords that this run sets in the first one.
func (r *run) checkPasswords(ctx context.Context, c *cluster) error {
	err := c.choosePasswords(ctx)
	if c != r.clusters[0] && c.state.Standby {
		return nil
	}
	return err
}

// choosePasswords finds the roles that lack the plan's. One that isn't plain may have another verifier, so it counts only if the
// plan has changed it.
func (c *cluster) choosePasswords(ctx context.Context) error {
	c.roles = nil
	var changed []string
	for _, h := range those(c.hosts, func(h *host) bool { return len(h.Changes) > 0 }) {
		changed = append(changed, h.Roles...)
	}
	user := c.Cluster.Creation.User
	if c.Pending.ApplicationPassword {
		changed = append(changed, user)
	}
	if !c.exists() {
		return nil
	}
	reply, err := onhost.Reply{}, errors.New("no member's PostgreSQL answers")
	if h := c.answering(); h != nil {
		reply, err = h.ask(ctx, c.passwordRequest(onhost.ComparePasswords))
	}
	if err != nil {
		c.unknown = cmp.Or(c.unknown, err)
		if len(changed) == 0 {
			return nil
		}
		return fmt.Errorf("a password can be changed only while the primary runs: %w", err)
	}
	c.roles = reply.Names
	if !c.state.Standby { // it can't tell whether the primary has set them
		c.roles = slices.Concat(c.roles, plan.Without(reply.Unknown, plan.Without(reply.Unknown, changed)))
	}
	switch roles := join(c.roles); {
	case len(c.roles) == 0:
	case c.state.Standby:
		c.roles = nil
		return fmt.Errorf("%s is a standby cluster, and cannot change the password of %s: "+
			"first apply the plan of the cluster with the primary, without --rotate", c.Cluster.Name, roles)
	case c.leader() == nil:
		return fmt.Errorf("the password of %s can be changed only on the primary, and this run has no connection to one", roles)
	case !c.owns() && slices.Contains(c.roles, user) && !slices.Contains(changed, user):
		return fmt.Errorf("the role %s has another password than secrets.yml, and applications may use that. "+
			"Write it there as `application`, or write a new one", user)
	}
	return nil
}

// findDrift notes what differs from the plan, and is for the user to decide.
func (r *run) findDrift(c *cluster) {
	c.drift = nil
	if !c.exists() || c.state.Dynamic == nil {
		return
	}
	note := func(names []string, format string) {
		if len(names) > 0 {
			c.drift = append(c.drift, fmt.Sprintf(format, join(slices.Compact(slices.Sorted(slices.Values(names))))))
		}
	}
	present := slices.Concat(c.state.Members, c.state.Servers)
	note(plan.Without(present, names(slices.Concat(c.hosts, c.leaving))),
		"%s is in the cluster, but not in the plan. Add it with `regent init`, or stop it and run `regent remove --member`.")
	settled := those(c.hosts, func(h *host) bool { return h.hasJoined(c) && len(h.Changes) == 0 })
	if c.Cluster.Store() == "raft" {
		note(plan.Without(names(those(settled, func(h *host) bool { return h.Voter })), c.state.Voters),
			"somebody has removed the vote of %s. To give it back, stop Regent there, delete /var/lib/regent/raft, and repeat the command.")
		note(names(those(settled, func(h *host) bool { return !h.Voter && slices.Contains(c.state.Voters, h.Name) })),
			"%s has a vote, but not in the plan. Set `voter: true` in cluster.yml, or run `regent raft member remove`.")
	}
	note(names(those(settled, func(h *host) bool { return h.kind == member && h.server.Down != "" && !h.server.Runs })),
		"PostgreSQL on %s is down, so its settings are unknown. `regent list` says why.")
	note(names(those(settled, func(h *host) bool {
		streams := h.Name == c.state.Leader || slices.Contains(c.state.Streaming, h.Name) || c.Cluster.SettingsOf(h.Host).Tags.Has("nostream")
		return r.Check && h.kind == member && h.server.Down == "" && !streams
	})), "%s does not stream. `regent list` says why.")
	for _, g := range grouped(c.helpers(), func(h *host) []string { return append(slices.Clone(h.server.Warnings), h.server.Refusal) }) {
		c.drift = append(c.drift, join(g.hosts)+": "+g.text)
	}
	for _, g := range grouped(c.hosts, func(h *host) []string { return []string{join(h.Edited)} }) {
		c.drift = append(c.drift, "the files of "+join(g.hosts)+" have edits of "+g.text+", which the plan lacks.")
	}
	_, kept := c.wanted()
	note(kept, "the dynamic configuration has %s, unlike the plan. "+
		"Add that below `dynamic` in cluster.yml, or undo it with `regent edit-config`.")
	if !r.Restart && r.Patch == "" || c.shared {
		note(c.catalog.Waiting, "the extension %s is created after a restart of PostgreSQL. --restart does that.")
	}
	if c.answering() == nil {
		planned := plan.LibrariesIn(plan.Dynamic(c.Cluster, c.record.Without, nil).Text(plan.Preload))
		note(plan.Without(c.catalog.Libraries, planned),
			"%s stays preloaded until PostgreSQL can tell that no extension needs it. If it prevents a start, use `regent edit-config`.")
	}
	note(c.unplaced, "the address of %s is unknown, so it keeps its access. Add that address to shut_out in cluster.yml.")
	note(c.catalog.Drift, "%s.")
	if why := r.exposure(c); why != "" {
		c.drift = append(c.drift, why)
	}
}

// checkLibraries matters because a skipped member gets the list by itself, and would not start without a library of it.
func (c *cluster) checkLibraries() error {
	added := plan.Without(pgconf.LibraryList(c.planned().Text(plan.Preload)), pgconf.LibraryList(c.state.Dynamic.Text(plan.Preload)))
	skipped := those(c.members(), func(h *host) bool { return h.skipped })
	if c.state.Dynamic == nil || !c.owns() || len(added) == 0 || len(skipped) == 0 {
		return nil
	}
	return fmt.Errorf("%s would not start if it lacks the library %s, so it cannot be skipped for that change",
		join(names(skipped)), join(added))
}

// pendingRestart warns of the members that wait for a restart, unless the run has done so, and says how to do it.
func (c *cluster) pendingRestart() []string {
	waiting := plan.Without(c.state.PendingRestart, c.advised)
	if len(waiting) == 0 {
		return nil
	}
	c.advised = append(c.advised, waiting...)
	return []string{"PostgreSQL on " + join(waiting) + " needs a restart for a changed parameter. --restart does that."}
}

// successorOf returns the planned host that has the name or the address of one that leaves.
func (c *cluster) successorOf(old plan.Host) *host {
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
		}
	}
	if going := slices.Concat(c.replaced(), c.removed()); len(going) > 0 && c.state.Paused {
		err = errors.Join(err, fmt.Errorf("%s cannot be removed in maintenance mode: run `regent resume`", join(names(going))))
	}
	return err
}
