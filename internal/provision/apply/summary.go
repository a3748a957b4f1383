package apply

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

// summarize prints what the run would do, and reports whether that is anything.
func (r *run) summarize() (hasWork bool) {
	var steps, warnings []string
	for _, c := range r.clusters {
		for _, g := range grouped(c.hosts, func(h *host) []string { return []string{strings.Join(h.Changes, "\n  ")} }) {
			r.app.Printf("\nChanges on %s:\n  %s\n", join(g.hosts), session.Printable(g.text))
			hasWork = true
		}
		hasWork = r.showSettings(c) || hasWork
		steps, warnings = append(steps, r.stepsOf(c)...), append(warnings, r.warningsOf(c)...)
	}
	steps, warnings = slices.Concat(steps, r.rotationSteps(), r.patchSteps()), append(warnings, r.rotationWarnings()...)
	if len(steps) > 0 {
		r.app.Printf("\nSteps for the cluster:\n  %s\n", session.Printable(strings.Join(steps, "\n  ")))
	}
	if hasWork = hasWork || len(steps) > 0; hasWork || len(warnings) > 0 {
		r.app.Println("")
	}
	r.warn(warnings...)
	return hasWork
}

// showSettings prints what changes for all members, and reports whether that is anything.
func (r *run) showSettings(c *cluster) (shown bool) {
	lines, _, behind := c.settingChanges()
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	for _, section := range []struct {
		lines []string
		text  string
	}{
		{c.adopted, "These settings were made beside the plan. cluster.yml takes them over"},
		{behind, "This was changed behind the plan's back, and is undone"},
		{lines, "Changes of the dynamic configuration, for all members of " + c.name},
	} {
		if len(section.lines) > 0 {
			r.app.Printf("\n%s:\n  %s\n", section.text, session.Printable(strings.Join(section.lines, "\n  ")))
			shown = true
		}
	}
	return shown
}

// showCluster is the summary of a cluster whose hosts are as planned.
func (r *run) showCluster(c *cluster) bool {
	shown := r.showSettings(c)
	for _, step := range c.catalog.Steps {
		r.app.Println(session.Printable(step))
	}
	return shown || len(c.catalog.Steps) > 0
}

func (c *cluster) passwordSteps() []string {
	if len(c.roles) == 0 {
		return nil
	}
	return []string{"Change the password of " + join(c.roles) + " in PostgreSQL, which has another than secrets.yml."}
}

func (r *run) warn(texts ...string) {
	for _, text := range texts {
		r.app.Errorf("Warning: %s\n", session.Printable(text))
	}
}

type group struct {
	hosts []string
	text  string
}

// grouped lists each text once, with the hosts that have it.
func grouped(hosts []*host, textsOf func(*host) []string) (all []group) {
	for _, h := range hosts {
		for _, text := range textsOf(h) {
			if i := slices.IndexFunc(all, func(g group) bool { return g.text == text }); i >= 0 {
				all[i].hosts = append(all[i].hosts, h.Name)
			} else if text != "" {
				all = append(all, group{[]string{h.Name}, text})
			}
		}
	}
	return all
}

func (r *run) stepsOf(c *cluster) (steps []string) {
	steps = append(c.passwordSteps(), c.catalog.Steps...)
	if len(c.moving()) > 0 {
		steps = append(steps, "Move the backups to "+c.Cluster.Backups.To+". The former repository gets the WAL until a full backup is there.")
	}
	if c != r.clusters[0] {
		steps = append(steps, "Take the standby cluster "+c.Cluster.Name+" through the same rounds.")
	}
	for _, h := range those(c.hosts, func(h *host) bool { return h.later }) {
		steps = append(steps, "Set up "+h.Name+" in round 2.")
	}
	replaced := c.replaced()
	for _, old := range slices.Concat(replaced, c.removed()) {
		text := "Remove " + old.Name + " from the cluster"
		if slices.Contains(replaced, old) {
			text = "Remove the former " + old.Name + " from the cluster"
		}
		if old.Name == c.state.Leader {
			text += ", after a switchover"
		}
		switch {
		case c.outOfReach(old):
			text = "Take the vote from " + old.Name + ", and switch over if it leads"
		case c.canRetire(old) && old.Witness:
			text += ". Regent is stopped there, and its secrets are erased"
		case c.canRetire(old):
			text += ". Regent and PostgreSQL are stopped there, and its secrets are erased. The data stays"
		}
		steps = append(steps, text+".")
	}
	steps = append(steps, r.shutOutSteps(c)...)
	if waiting := c.toRestart(); r.Restart && r.Patch == "" && len(waiting) > 0 {
		text := "Restart PostgreSQL on " + join(waiting) + ", one after the other"
		switch {
		case len(c.members()) == 1:
			text = "Restart PostgreSQL. The database is down meanwhile"
		case c.loweredLimit() != "":
			text += ". For a lower " + c.loweredLimit() + ", the primary comes first, and the database is down meanwhile"
		case slices.Contains(waiting, c.state.Leader):
			text += ", with one switchover"
		}
		steps = append(steps, text+".")
	}
	return steps
}

// toRestart names the members that wait for a restart, or will.
func (c *cluster) toRestart() []string {
	return names(those(c.members(), func(h *host) bool { return len(h.restart) > 0 || slices.Contains(c.state.PendingRestart, h.Name) }))
}

func isSynchronous(t plan.Tree) bool { return cmp.Or(t.Text("synchronous_mode"), "off") != "off" }

func (r *run) warningsOf(c *cluster) (all []string) {
	for _, g := range grouped(c.hosts, func(h *host) []string { return h.warnings }) {
		all = append(all, join(g.hosts)+": "+g.text)
	}
	if !r.Restart && r.Patch == "" {
		for _, g := range grouped(c.hosts, func(h *host) []string { return []string{join(h.restart)} }) {
			all = append(all, fmt.Sprintf("%s takes effect on %s only after a restart. --restart does that.", g.text, join(g.hosts)))
			c.advised = append(c.advised, g.hosts...)
		}
		all = append(all, c.pendingRestart()...)
	}
	_, takenAway, _ := c.settingChanges()
	for _, gone := range takenAway {
		all = append(all, "this takes away "+gone)
	}
	all = append(all, c.drift...)
	if c.exists() {
		c.UnplannedUsers = plan.Without(c.UnplannedUsers, c.catalog.Leavers)
		all = append(all, c.Cautions()...)
	}
	for _, h := range those(c.hosts, func(h *host) bool { return h.skipped }) {
		all = append(all, h.Name+" is skipped, and keeps its former files and passwords. When it is back, run the command again.")
	}
	if isSynchronous(c.state.Dynamic) && !isSynchronous(c.planned()) {
		all = append(all, "without synchronous mode, a failover can lose the last commits.")
	}
	if len(c.catalog.Changed) > 0 {
		all = append(all, join(c.catalog.Changed)+" cannot open new sessions with the present password.")
	}
	if c.state.Dynamic != nil && c.record.Settings == nil && c.owns() {
		all = append(all, "the cluster has lost its record of the plan, so nothing shows whether this copy is the latest.")
	}
	if slices.Contains(c.roles, c.Cluster.Creation.User) {
		all = append(all, "applications cannot open new sessions until they have the new password.")
	}
	if c.Pending.Exposed && c.Cluster.Store() != "raft" {
		all = append(all, "a former member has the login for the DCS, which is not Regent's to replace. Change it there, and in secrets.yml.")
	}
	joins := slices.ContainsFunc(c.members(), func(h *host) bool { return h.New })
	if joins && c.exists() && len(c.Cluster.AppHosts) == 0 {
		all = append(all, "applications without a router need the new member in their connection string. The plan lists no app_hosts.")
	}
	return all
}

func (r *run) rotationSteps() []string {
	if !r.Rotate {
		return nil
	}
	first := r.clusters[0]
	switch {
	case first.Round == plan.RoundDrop:
		return []string{"Finish the last round of replacing the authority."}
	case first.RoundBefore == first.Round:
		return []string{fmt.Sprintf("Go on with replacing the authority, from round %d of 3.", first.Round)}
	}
	return []string{"Replace the authority, the members' keys, and the passwords raft and rest, in three rounds. Above is the first."}
}

func (r *run) rotationWarnings() (all []string) {
	first := r.clusters[0]
	if !r.Rotate || first.Round != plan.RoundTrust {
		return nil
	}
	if skipped := r.skipped(); len(skipped) > 0 {
		return []string{"the command will stop after round 1, because round 2 would lock out " + join(skipped) + "."}
	}
	if first.SameAuthority {
		return []string{"your own authority stays, and so do all its certificates. To replace it, first run `regent init " + r.Name +
			" --rotate 1` with the --ca-cert and --ca-key of another root."}
	}
	if slices.Contains(r.Skip, plan.Clients) {
		all = append(all, "a client outside the plan cannot connect after round 2, unless you have given it the new ca.crt.")
	}
	if first.RoundBefore != first.Round {
		all = append(all, "an application that reads ca.crt only when it starts cannot connect after round 2. To restart it in time, "+
			"make round 1 alone: regent init "+r.Name+" --rotate 1 && regent apply "+r.Name)
	}
	return all
}
