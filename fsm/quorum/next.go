package quorum

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

// Next returns the leader's next step towards the wanted set of synchronous standbys. One step is in flight at a time.
func (s *Situation) Next() Step {
	switch k := s.Key; {
	case k.Leader == "":
		return Step{Write: true, Why: "synchronous mode is on: no other member may lead until it is confirmed as a synchronous standby",
			Status: "Enabled synchronous replication"}
	case !Same(k.Leader, s.Self):
		return Step{Write: true, Why: fmt.Sprintf("the sync key says that %s leads", k.Leader),
			Status: fmt.Sprintf("Inconsistent state of /sync key detected, leader = %s doesn't match %s, updating synchronous replication key",
				k.Leader, s.Self)}
	}
	want, none := s.Pick()
	strictWithoutStandby := s.Strict && none != ""
	// The primary has ended these streams itself, which says nothing against the standbys (S73).
	if s.AwaitsReturn() && OfNames(s.awaitedSetting()).Implies(OfKey(s.Key)) && !strictWithoutStandby {
		return Step{Why: fmt.Sprintf("commits wait for %s to connect", OfNames(s.awaitedSetting()))}
	}
	if step, due := s.weaken(want, none); due {
		return step
	}
	if step, due := s.blockSuspects(); due && none != "" {
		return step
	}
	if step, due := s.nameFirst(OfNames(want), none); due {
		return step
	}
	if step, due := s.assign(want, none); due {
		return step
	}
	return s.strengthen(OfNames(want), none)
}

// write returns the step that writes the claim to the key. status is Patroni's log line outside of quorum mode.
func (s *Situation) write(c Claim, why, status string) Step {
	if s.Any {
		status = fmt.Sprintf("Setting leader to %s, quorum to %d of %d (%s)", s.Self, c.mayLack(), len(c.Standbys), Join(c.Standbys, ", "))
	}
	return Step{Write: true, Standbys: c.Standbys, Quorum: c.mayLack(), Why: why, Status: status}
}

// weaken is the first step of a change. It reduces the key's claim to what is true under both the current setting and the next
// one. If the setting changed first, a standby that commits no longer wait for could still lead.
func (s *Situation) weaken(names events.SyncNames, none string) (Step, bool) {
	key, want, waits := OfKey(s.Key), OfNames(names), OfNames(s.awaitedSetting())
	if !waits.Implies(key) {
		return s.write(commonStandbys(key, waits),
			fmt.Sprintf("the sync key says that commits wait for %s, but they don't (synchronous_standby_names is %q)", key, s.InForce),
			fmt.Sprintf("Inconsistent state between synchronous_standby_names = %s and /sync = %s key detected, updating synchronous "+
				"replication key...",
				list(waits.Standbys), list(key.Standbys))), true
	}
	if want.Implies(key) && (key.Need > 0 || len(key.Standbys) == 0) {
		return Step{}, false
	}
	// The standby may be shutting down for the same reason, and be the only member that returns. It must keep its right to lead,
	// unless a standby that stays takes its place.
	if s.Stopping && (none != "" || s.AllMayStop) {
		return Step{Why: fmt.Sprintf("the agent is shutting down, so commits keep waiting for %s", key)}, true
	}
	// Where one standby replaces another, the key says "any one of old and new", so that the leader always has a successor.
	keep := commonStandbys(key, want)
	hasQuorum := s.Any || key.mayLack() > 0
	if hasQuorum || keep.Need == 0 && s.allHeedQuorum(slices.Concat(key.Standbys, want.Standbys)) {
		keep = impliedByBoth(key, want)
	}
	why := fmt.Sprintf("%s takes the place of %s", want, key)
	if none != "" {
		why = "no member can be the synchronous standby: " + none
	}
	return s.write(keep, why,
		fmt.Sprintf("Updating synchronous privilege temporarily from %s to %s", list(key.Standbys), list(keep.Standbys))), true
}

// allHeedQuorum reports whether each of these standbys would collect votes under a sync key with a quorum, even outside quorum
// mode. A Patroni would not, and would lead without commits that only another standby has. An agent that publishes a DataID does.
// For a member without a key, the sync key's record shows that.
func (s *Situation) allHeedQuorum(standbys []events.NodeName) bool {
	return !slices.ContainsFunc(standbys, func(n events.NodeName) bool {
		if i := slices.IndexFunc(s.Members, func(m events.Member) bool { return Same(m.Name, n) }); i >= 0 {
			return s.Members[i].DataID == ""
		}
		return DataOf(s.Key.Data, n).ID == ""
	})
}

// commonStandbys returns the claim about the standbys that have every commit under both claims. It is empty if either is a quorum,
// because no single standby has every commit then.
func commonStandbys(a, b Claim) Claim {
	if a.mayLack() > 0 || b.mayLack() > 0 {
		return Claim{}
	}
	both, _ := among(a.Standbys, b.Standbys)
	return Claim{both, len(both)}
}

// impliedByBoth returns a claim that is true under the current key and under the wanted setting, so that the sync key may make it
// while the setting changes. For standbys S its Need is
//
//	min(key.certainAmong(S), want.Need)
//
// S is the wanted standbys if that is above 0. Otherwise it includes those that are leaving.
func impliedByBoth(key, want Claim) Claim {
	_, leaving := among(key.Standbys, want.Standbys)
	for _, standbys := range [][]events.NodeName{want.Standbys, slices.Concat(want.Standbys, leaving)} {
		if need := min(key.certainAmong(standbys), want.Need); need > 0 {
			return Claim{standbys, need}
		}
	}
	return Claim{}
}

// nameFirst writes the first standbys into the sync key while strict mode still blocks commits, as after a promotion. That way a
// primary that has acknowledged a commit always has a successor. If it can't be proven from which position commits are blocked,
// the usual order applies, so that commits resume.
func (s *Situation) nameFirst(want Claim, none string) (Step, bool) {
	key := OfKey(s.Key)
	// An inherited quorum may have members that are away, or that commits must not wait for because they are beyond the fork (S72).
	tooWide := key.mayLack() > 0 && (none != "" || !key.Implies(want))
	named := len(key.Standbys) > 0 && !tooWide
	switch {
	case !s.Strict || !s.commitsBlocked() || named:
		return Step{}, false
	case s.Failed:
		return s.strengthen(want, none), tooWide && none != ""
	case !s.settingProven():
		return Step{Set: &events.SyncNames{Hold: true}, Why: "strict mode: finding the WAL position from which commits are blocked"}, true
	default:
		return s.strengthen(want, none), want.Need > 0
	}
}

// assign sets synchronous_standby_names, once no write of a stronger claim can take effect any more.
func (s *Situation) assign(names events.SyncNames, none string) (Step, bool) {
	want, inForce := OfNames(names), s.InForce == names.Text()
	switch {
	case inForce && (s.settingProven() || OfKey(s.Key).Implies(want)):
		return Step{}, false
	case !inForce && s.InForce != "" && !s.Settled:
		return Step{
			Write: true, Standbys: s.Key.Standbys, Quorum: s.Key.Quorum,
			Why: "an earlier write of the sync key may still arrive; rewriting the key first, so that it fails",
		}, true
	case s.Paused != "":
		return Step{Why: s.Paused}, true
	}
	step := Step{
		Set: &names, Why: fmt.Sprint("making commits wait for ", want), Status: "Assigning synchronous standby status to " + list(want.Standbys),
	}
	if s.Any {
		step.Status = fmt.Sprintf("Setting synchronous replication to %d of %d (%s)", want.Need, len(want.Standbys), Join(want.Standbys, ", "))
	}
	switch {
	case inForce:
		step.Why = fmt.Sprintf("finding the WAL position from which commits wait for %s", want)
	case want.Need == 0 && s.Strict:
		step.Why, step.Status = "strict mode: commits wait until there is a standby: "+none, "No standbys available!"
	case want.Need == 0:
		step.Why = "commits wait for no standby: " + none
	}
	return step, true
}

// strengthen adds the synchronous standbys to the key, once they have all commits from before they became synchronous.
func (s *Situation) strengthen(want Claim, none string) Step {
	key := OfKey(s.Key)
	switch {
	case want.Need == 0:
		return Step{Why: "no standby is synchronous, so no other member may lead: " + none}
	case none != "":
		return Step{Why: fmt.Sprintf("strict mode: commits wait until %s is back, or another standby streams: %s", want, none)}
	case key.same(want):
		return Step{Why: fmt.Sprintf("commits wait for %s, which may lead", want)}
	}
	whole, lacking := s.standbysWithAllCommits(want.Standbys)
	for _, c := range []Claim{want, {whole, len(whole)}} { // or only those that have caught up
		progress := c.Need > 0 && !key.same(c) && want.Implies(c)
		if progress && s.Bears(c) {
			return s.write(c, fmt.Sprintf("%s has all commits, and each new commit waits for it: it may lead", c),
				"Synchronous standby status assigned to "+list(c.Standbys))
		}
	}
	return Step{Why: lacking}
}
