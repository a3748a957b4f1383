package cutover

import (
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// Refusal tells an operator, in a whole sentence, why a command does nothing.
type Refusal string

func (r Refusal) Error() string { return string(r) }

func refuse(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// ErrHiddenPrimary is the refusal while a primary may run that the store doesn't show.
const ErrHiddenPrimary = Refusal(
	"There is no leader, and in failsafe mode a primary may run without the DCS: make sure that none does, and give --member")

// PlanReuse lets the standbys reuse their relation files, if the upgrade uses --link. Only
// the standby that keeps its old data then needs room for the data twice. For the others, a lack of room becomes a
// note.
func (c *Change) PlanReuse(in Cluster) {
	standbys := c.Standbys()
	if !c.Links() || len(standbys) == 0 {
		return
	}
	roomy := slices.DeleteFunc(slices.Clone(standbys), func(n events.NodeName) bool { return len(c.Reports[n].Findings.Tight) > 0 })
	c.Preferred = slices.DeleteFunc(slices.Clone(roomy), func(n events.NodeName) bool {
		m, _ := in.member(n)
		return m.NoFailover || !m.InPlace
	})
	c.Reuse, c.Fallback = true, slices.Concat(c.Preferred, roomy, standbys)[0]
	for _, name := range standbys {
		f := c.Reports[name].Findings
		if name != c.Fallback {
			for _, tight := range f.Tight {
				f.Problems = slices.DeleteFunc(f.Problems, func(p string) bool { return p == tight })
				f.Note("%s: if this standby can't reuse its files, there is no room for a copy until you delete its DATA_DIR.kept-*", tight)
			}
		}
	}
}

// Begin makes a checked proposal the change under way.
func (r *Record) Begin(c Change, now time.Time) {
	for _, name := range c.Members {
		if f := c.Reports[name].Findings; f != nil && f.NeedsHold {
			c.OtherArchives = append(c.OtherArchives, name)
		}
	}
	c.Format, c.Reports, c.Down = Format, nil, now
	r.Generation, r.Proposed, r.Change = c.From, nil, c
	r.enter(Stopping, now)
}

// LookAgain makes every member report again which data it has retained. Use it only while the cluster is serving.
func (r *Record) LookAgain(now time.Time) {
	r.enter(r.Change.Phase, now)
	for name := range r.Change.Reports {
		r.Change.Tell(name, func(r *Report) { r.Lacks = false })
	}
}

// WayBack chooses the member that is to lead with the old data, and returns what a revert would lose. named is the
// operator's choice, or empty.
func (c *Change) WayBack(in Cluster, named events.NodeName) (primary events.NodeName, losses []string, err error) {
	here := func(n events.NodeName) bool { // no member has a key while the cluster halts, or while it reuses its files
		r := c.Reports[n]
		reuses := r.Tidied != 0 && !r.Reused && r.NotReused == ""
		fallbackReuses := n == c.Fallback && reuses
		return in.has(n) || c.Halts() || fallbackReuses
	}
	primary = named
	for _, n := range slices.Concat([]events.NodeName{c.Former, c.Fallback}, c.Members) {
		m, _ := in.member(n)
		mayLead := n != "" && here(n) && !m.NoFailover
		hasOldData := !c.Reports[n].Lacks && (c.Whole(n) || c.Former == "")
		if primary == "" && mayLead && hasOldData {
			primary = n
		}
	}
	primaryMayHide := !c.Halts() && in.Leader == "" && in.Failsafe
	switch {
	case primary == "":
		return "", nil, refuse(
			"No running member may lead and is known to have all of the old data: start one, choose another with --member, or restore a backup")
	case !slices.Contains(c.Members, primary) || !here(primary):
		return "", nil, refuse("%s has not taken part, or its agent doesn't run", primary)
	case c.Spent(primary):
		return "", nil, refuse("The old data of %s is no longer usable, because the new version has run on its files (--link)", primary)
	case c.Reports[primary].Lacks:
		return "", nil, refuse("%s no longer has the old data", primary)
	case primaryMayHide && named == "":
		return "", nil, ErrHiddenPrimary
	}
	if c.Served && !c.Hold {
		losses = append(losses, "all that was written since the "+string(c.Kind))
	}
	touched := c.Back || c.Phase != Stopping
	mayLack := !c.Whole(named) || c.Back && c.Phase == Starting
	if named != "" && touched && mayLack {
		losses = append(losses, "what "+string(named)+" may not have received from the last primary")
	}
	return primary, losses, nil
}

// Revert rolls the change back, with the primary that WayBack has chosen.
func (r *Record) Revert(in Cluster, primary events.NodeName, named bool, now time.Time) {
	c := &r.Change
	if !c.Halts() {
		c.Absent = slices.DeleteFunc(slices.Clone(c.Members), func(n events.NodeName) bool { return in.has(n) || n == primary })
		for _, m := range in.Members {
			if !slices.Contains(c.Members, m.Name) {
				c.Members = append(c.Members, m.Name)
			}
		}
	} else if named && primary != c.Primary {
		c.Absent = append(c.Absent, c.Primary)
	}
	c.Named = named
	r.turnBack(primary, in.Leader, now)
}

// Release opens held data to applications.
func (r *Record) Release(now time.Time) error {
	c := &r.Change
	switch {
	case c.Back:
		return refuse("The %s was reverted", c.Kind)
	case c.Halts():
		return refuse("The new data doesn't run yet: see `regent %s --resume`", c.Kind)
	}
	c.Hold = false
	r.enter(c.Phase, now)
	return nil
}

// PassGap ends the wait of a Short restore. It starts the data as it is if the loss is accepted, and otherwise restores again. The
// serial decides that, because a member's Note.Made is valid under one serial only.
func (r *Record) PassGap(accept bool, now time.Time) error {
	switch c := &r.Change; {
	case !c.Short():
		return refuse("No restore waits at a gap in the archive")
	case accept:
		c.Served = true
	default:
		c.Result, c.Gap = "", ""
		r.enter(Building, now)
	}
	return nil
}

// Unsettled are those of the members that neither lead nor follow yet.
func (r *Record) Unsettled(in Cluster, names []events.NodeName) []events.NodeName {
	return slices.DeleteFunc(slices.Clone(names), func(name events.NodeName) bool {
		m, _ := in.member(name)
		return m.InPlace && r.Change.Reports[name].Tidied == r.Serial
	})
}

// MayFinish returns an error if these members may still need their retained data (S51).
func (r *Record) MayFinish(in Cluster, names []events.NodeName) error {
	switch c, late := &r.Change, r.Unsettled(in, names); {
	case c.Halts() || in.Leader == "":
		return refuse("The cluster is not serving, so the old data may still be needed: see `regent %s --resume`", c.Kind)
	case c.Held():
		return refuse("The new data is still closed to applications: run `regent %s --open` first, or --revert", c.Kind)
	case len(late) > 0:
		return refuse("The retained data may be needed until these members follow the leader: %s", Names(late))
	}
	return nil
}

// Finish lets these members delete their retained data.
func (r *Record) Finish(in Cluster, names []events.NodeName, now time.Time) error {
	if err := r.MayFinish(in, names); err != nil {
		return err
	}
	r.Change.Members, r.Change.Saved = names, nil
	r.enter(Finished, now)
	return nil
}

// Names lists members in a sentence.
func Names(names []events.NodeName) (list string) {
	for i, name := range names {
		if i > 0 {
			list += ", "
		}
		list += string(name)
	}
	return list
}
