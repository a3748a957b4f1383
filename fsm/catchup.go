package fsm

// catchUp streams from a member that is ahead and doesn't take the leader lock (S28).
func (e *effects) catchUp() {
	from, up := e.race().Source()
	if from == "" || from == e.Race.Source || e.Race.Kept || e.busy() {
		return
	}
	e.Race.streamFrom(from)
	up.NoSlot = true // a standby may have no slots for other members
	e.operate(Follow{Upstream: &up, Timeline: e.pg().Timeline})
}

// endRace ends a race that this member did not win. It detaches from a member that it was catching up from. If that
// member becomes the leader, it is followed again with a slot.
func (e *effects) endRace() {
	if e.Race.Source != "" {
		e.operate(Follow{})
	}
	e.Race.reset()
}

// caughtUpRule detaches from the member that this one has caught up from. A standby must have no upstream when it
// votes.
func caughtUpRule() rule {
	return rule{
		id: "caught-up", when: func(s *State) (bool, string) {
			return reasonFor(s.Race.Source != "", "the WAL that "+string(s.Race.Source)+" had has been received; detaching from it before the vote",
				"this member is not catching up from a peer")
		},
		do:     func(e *effects) { e.beginRace() },
		status: raceStatus,
	}
}
