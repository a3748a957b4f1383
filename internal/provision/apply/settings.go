package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/internal/client/rolling"
	"github.com/pgregent/regent/internal/provision/catalog"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

// observe reads the cluster's state, its record, and what each member's PostgreSQL runs with. Without the DCS, the members'
// copies have the record.
func (c *cluster) observe(ctx context.Context) error {
	c.look(ctx)
	c.record = plan.Applied{}
	if !c.exists() {
		return nil
	}
	err := all(c.helpers(), func(h *host) error {
		reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Inspect, Dynamic: c.state.Dynamic, Names: c.Cluster.ShutOut})
		h.server = reply.Server
		return err
	})
	c.record, _ = plan.AppliedIn(c.state.Dynamic, c.Cluster)
	for _, h := range c.helpers() {
		if cached, _ := plan.AppliedIn(h.server.Cached, c.Cluster); c.state.Dynamic == nil && cached.Version > c.record.Version {
			c.record = cached
		}
	}
	return cmp.Or(err, c.Lineage.Check(c.record))
}

// owns reports whether the cluster's settings belong to the plan. The directory knows that too, if the cluster has lost its record.
func (c *cluster) owns() bool { return c.record.Version > 0 || c.Lineage.Version() > 0 }

// ownsOn is owns for one member's ALTER SYSTEM and edits.
func (c *cluster) ownsOn(h *host) bool { return c.owns() && !slices.Contains(c.record.Unasked, h.Name) }

// adopt puts into the plan what was set beside it before it owned the cluster's settings. It reports whether that is anything.
func (r *run) adopt(c *cluster) (bool, error) {
	if c.state.Dynamic == nil || c.adopts != nil {
		return false, nil
	}
	members := map[string]plan.AppliedLocal{}
	c.unasked = nil
	for _, h := range those(c.members(), func(h *host) bool { return !h.New && !c.ownsOn(h) }) {
		if h.conn == nil || h.server.Down != "" {
			c.unasked = append(c.unasked, h.Name)
		} else {
			members[h.Name] = plan.AppliedLocal{Edits: h.Edits, System: h.server.System, Overrides: h.server.Overrides}
		}
	}
	record, failure := c.record, error(nil)
	current, _ := c.state.Dynamic.Split()
	if c.owns() {
		current = nil
	}
	c.adopts = func(described *plan.Cluster) { c.adopted, failure = record.Adopt(described, current, members) }
	c.adopts(new(c.Cluster))
	if failure != nil || len(c.adopted) == 0 {
		return false, failure
	}
	d, err := r.draft(c)
	if err != nil {
		return false, fmt.Errorf("the plan is to get these settings of the cluster:\n  %s\nBut then: %w", strings.Join(c.adopted, "\n  "), err)
	}
	c.Draft = d
	return true, nil
}

// planned is the dynamic configuration of the plan. A library stays while an extension needs it, also if the plan has lost that.
func (c *cluster) planned() plan.Tree {
	t := plan.Dynamic(c.Cluster, c.record.Without, c.catalog.Libraries)
	for _, v := range c.catalog.Parameters {
		if key := plan.Parameters + "." + v.Name; t[key] == "" && c.state.Dynamic[key] != "" {
			t.Set(key, v.Text)
		}
	}
	return t
}

var slotKey = regexp.MustCompile(`^(slots\.|ignore_slots$)`)

// lingers reports whether a parameter is moving from the dynamic configuration into the files, and a member's lacks it.
func (c *cluster) lingers(key string) bool {
	return strings.HasPrefix(key, plan.Parameters) && c.Cluster.Sets(key) && slices.ContainsFunc(c.members(), func(h *host) bool {
		return !h.New && !slices.Contains(h.server.Overrides, key)
	})
}

// wanted is planned with what lingers, and with the slots that were changed behind its back, which are also returned.
// Undoing that would drop a slot.
func (c *cluster) wanted() (t plan.Tree, kept []string) {
	t = c.planned()
	for _, key := range c.state.Dynamic.Keys() {
		if slotKey.MatchString(key) && !t.Same(c.state.Dynamic, key) && t.Same(c.record.Settings, key) {
			t[key], kept = c.state.Dynamic[key], append(kept, key)
		} else if t[key] == "" && c.lingers(key) {
			t[key] = c.state.Dynamic[key]
		}
	}
	return t, kept
}

// settingChanges returns what the plan changes in the dynamic configuration, and what that takes away. behind is what somebody
// has changed behind the plan's back.
func (c *cluster) settingChanges() (lines, takenAway, behind []string) {
	if c.state.Dynamic == nil {
		return nil, nil, nil
	}
	wanted, _ := c.wanted()
	current, _ := c.state.Dynamic.Split()
	for _, key := range current.Keys(wanted) {
		if !c.owns() || current.Same(wanted, key) || current.Same(c.record.Settings, key) || wanted[key] == "" && c.Cluster.Sets(key) {
			continue
		}
		says := func(t plan.Tree) string { return cmp.Or(plan.Hide(key, t.Text(key)), "not set") }
		if key == plan.HBA {
			behind = append(behind, "the dynamic configuration has other rules of pg_hba")
			continue
		}
		behind = append(behind, fmt.Sprintf("%s is %s in the dynamic configuration, and %s in the plan", key, says(current), says(wanted)))
		current[key] = wanted[key]
	}
	for _, g := range grouped(c.helpers(), c.undoneOn) {
		behind = append(behind, g.text+", on "+join(g.hosts))
	}
	lines, takenAway = plan.DynamicDifferences(current, wanted)
	if wanted[plan.HBA] == "" { // the files get the rules
		takenAway = slices.DeleteFunc(takenAway, func(text string) bool { return strings.HasPrefix(text, plan.HBA) })
	}
	return lines, takenAway, behind
}

// undoneOn leaves out the ALTER SYSTEM that the plan has just taken over.
func (c *cluster) undoneOn(h *host) (texts []string) {
	for _, key := range slices.Sorted(maps.Keys(h.server.System)) {
		if c.ownsOn(h) {
			texts = append(texts, key+" is "+plan.Hide(key, h.server.System[key])+" by ALTER SYSTEM")
		}
	}
	for _, address := range h.server.Intruders {
		texts = append(texts, address+" is shut out, but has a session")
	}
	return append(texts, h.server.Differences...)
}

// findRestarts notes the parameters that will change on each member, and take effect only at a start.
func (c *cluster) findRestarts() {
	wanted, _ := c.wanted()
	for _, h := range c.helpers() {
		changed := slices.Clone(h.Parameters)
		for _, key := range wanted.Keys(c.state.Dynamic, h.server.System) {
			name, is := strings.CutPrefix(key, plan.Parameters+".")
			_, undone := h.server.System[key]
			if is && (undone || !wanted.Same(c.state.Dynamic, key) && !slices.Contains(h.server.Overrides, key) && c.state.Dynamic != nil) {
				changed = append(changed, name)
			}
		}
		h.restart = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(changed))), func(name string) bool {
			has, atStart := h.server.AtStart[name]
			gets := cmp.Or(h.Host.PostgreSQL.Parameters.Get(name), wanted.Text(plan.Parameters+"."+name))
			return !atStart || gets != "" && gets == has
		})
	}
}

// loweredLimit returns a parameter for which the primary has to restart before its standbys, or "".
func (c *cluster) loweredLimit() string {
	leader := c.leader()
	if leader == nil {
		return c.state.LoweredLimit
	}
	wanted := plan.Dynamic(c.Cluster, nil, nil)
	for _, name := range leader.restart {
		has, _ := strconv.Atoi(leader.server.AtStart[name]) // a limit is a number
		// Without a value it returns to its default, which is seldom the higher one.
		if gets, _ := strconv.Atoi(wanted.Text(plan.Parameters + "." + name)); slices.Contains(rolling.Limits, name) && gets < has {
			return name
		}
	}
	return c.state.LoweredLimit
}

// share writes the dynamic configuration with the record of this plan, and returns when all members run with it.
func (r *run) share(ctx context.Context, c *cluster) error {
	was := c.state.Dynamic
	if was == nil {
		return nil
	}
	lines, _, behind := c.settingChanges()
	wanted, _ := c.wanted()
	record := c.record
	record.ByHand, record.Unasked = false, c.unasked
	record.Describe(c.Cluster, c.planned(), c.Made)
	by, _, _ := strings.Cut(r.Who, "\n")
	record.Advance(c.Lineage.Digests, c.Lineage.Version(), strings.Replace(by, " since ", " at ", 1))
	record.Hosts = map[string]plan.AppliedHost{}
	for _, h := range c.hosts {
		record.Hosts[h.Name] = h.id.Seen
		if h.conn == nil {
			record.Hosts[h.Name] = c.record.Hosts[h.Name]
		}
	}
	next := record.Beside(wanted, c.Cluster.ID)
	if len(lines) > 0 {
		r.app.Println("Changing the dynamic configuration.")
	}
	if len(lines)+len(behind) > 0 || next[plan.RecordKey] != was[plan.RecordKey] {
		if _, err := r.do(ctx, c.asked, onhost.Request{Verb: onhost.Share, Was: was, Dynamic: next}); err != nil {
			return err
		}
	}
	refused := slices.ContainsFunc(c.helpers(), func(h *host) bool { return h.server.Refusal != "" })
	if err := errors.Join(plan.NoteVersion(c.dir, record), c.resetSystem(ctx, c.ownsOn)); err != nil {
		return err
	}
	if refusal, err := c.settle(ctx, next); err != nil {
		return err
	} else if refusal != "" && !refused && len(lines) > 0 {
		return r.takeBack(ctx, c, was, next, refusal)
	}
	c.record, c.state.Dynamic, c.shared = record, next, true
	return nil
}

// settle returns the first member's refusal of a rule.
func (c *cluster) settle(ctx context.Context, dynamic plan.Tree) (refusal string, err error) {
	running := those(c.helpers(), func(h *host) bool { return h.server.Down == "" })
	err = all(running, func(h *host) error {
		reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Settle, Dynamic: dynamic, Names: c.Cluster.ShutOut})
		h.server = reply.Server
		return err
	})
	if i := slices.IndexFunc(running, func(h *host) bool { return h.server.Refusal != "" }); i >= 0 {
		refusal = running[i].server.Refusal
	}
	return refusal, err
}

func (c *cluster) resetSystem(ctx context.Context, on func(*host) bool) error {
	return all(those(c.helpers(), func(h *host) bool { return on(h) && len(h.server.System) > 0 }), func(h *host) error {
		_, err := h.ask(ctx, onhost.Request{Verb: onhost.ResetSystem, Names: slices.Sorted(maps.Keys(h.server.System))})
		return err
	})
}

// afterJoins does what needs the members' new files. So a value that the plan has taken over for them never lapses, and a session
// that is ended cannot log in again.
func (r *run) afterJoins(ctx context.Context, c *cluster) error {
	if !c.shared {
		return nil
	}
	if slices.ContainsFunc(c.state.Dynamic.Keys(), func(key string) bool { return c.record.Settings[key] == "" && c.lingers(key) }) {
		if err := c.observe(ctx); err != nil {
			return err
		}
		if err := r.share(ctx, c); err != nil {
			return err
		}
	}
	if err := c.resetSystem(ctx, c.ownsOn); err != nil {
		return err
	}
	return all(c.helpers(), func(h *host) (err error) {
		if h.server.Down == "" && (c.shutsOut || len(h.server.Intruders)+len(c.catalog.Leavers) > 0) {
			_, err = h.ask(ctx, onhost.Request{Verb: onhost.EndSessions, Names: c.Cluster.ShutOut, Roles: c.catalog.Leavers})
		}
		return err
	})
}

// takeBack is for a value that only a running PostgreSQL can check. No member would start with it.
func (r *run) takeBack(ctx context.Context, c *cluster, was, next plan.Tree, refusal string) error {
	former, _ := was.Split()
	if record := was[plan.RecordKey]; record != "" {
		former[plan.RecordKey] = record
	}
	_, err := r.do(ctx, c.asked, onhost.Request{Verb: onhost.Share, Was: next, Dynamic: former})
	if err == nil {
		_, err = c.settle(ctx, former)
		err = errors.Join(err, plan.NoteVersion(c.dir, c.record))
	}
	if err != nil {
		return errors.Join(fmt.Errorf("%s\nNo member would START with it, so correct cluster.yml now", refusal), err)
	}
	return halt{fmt.Errorf("%s\nThe cluster has its former settings again. Correct cluster.yml", refusal)}
}

// compareCatalog asks the primary, or else a standby. Without an answer, each library that an extension may need counts as needed.
func (c *cluster) compareCatalog(ctx context.Context) error {
	h := c.answering()
	if h == nil {
		c.catalog.Libraries = plan.LibrariesIn(c.state.Dynamic.Text(plan.Preload))
		if slices.Contains(c.catalog.Libraries, "pg_cron") {
			c.catalog.Parameters = plan.Values{{Name: plan.CronDatabase, Text: c.state.Dynamic.Text(plan.Parameters + "." + plan.CronDatabase)}}
		}
		return nil
	}
	reply, err := h.ask(ctx, onhost.Request{Verb: onhost.CompareCatalog, Bundle: c.anyBundle()})
	c.catalog = reply.Catalog
	if c.state.Standby { // the other cluster's plan makes them
		c.catalog = catalog.Findings{Libraries: c.catalog.Libraries, Parameters: c.catalog.Parameters}
	}
	for i, step := range c.catalog.Steps {
		c.catalog.Steps[i] = strings.ToUpper(step[:1]) + step[1:] + "."
	}
	switch takesOver := !c.owns() && c.Cluster.CloneOf == nil; {
	case takesOver && len(c.catalog.Leavers) > 0:
		return fmt.Errorf("an earlier plan had the users %s, and this one would lock them out. Add them and their databases to cluster.yml, "+
			"and their passwords to secrets.yml. You can take them out after that run", join(c.catalog.Leavers))
	case takesOver && len(c.catalog.Pooled) > 0:
		return fmt.Errorf("the role %s has another password than under pool_users, and applications may use that. "+
			"Write it there, or change it with ALTER ROLE", join(c.catalog.Pooled))
	case len(c.catalog.Steps) > 0 && h != c.leader():
		return errors.New("databases and users can be changed only on the primary, and this run has no connection to one")
	}
	return err
}

func (r *run) convergeCatalog(ctx context.Context, c *cluster) error {
	if len(c.catalog.Steps) == 0 {
		return nil
	}
	leader := c.leader()
	if leader == nil {
		return errors.Join(errors.New("this run has no connection to the primary, on which databases and users have to change"), c.unknown)
	}
	_, err := r.step(ctx, "Changing the databases and users on "+leader.Name+".", leader,
		onhost.Request{Verb: onhost.ConvergeCatalog, Bundle: c.anyBundle()})
	c.catalog.Steps, c.lockedOut = nil, append(c.lockedOut, c.catalog.Leavers...)
	return err
}
