package health

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/events"
)

const (
	// muchRetained is the WAL that a slot without a consumer may retain before that is a warning. It is the default of max_wal_size.
	muchRetained = 1 << 30
	// veryMuchRetained is that limit for any other slot. A long transaction makes even a fast consumer retain much.
	veryMuchRetained = 4 << 30
)

// checkRetainingSlots reports the slots that fill the disk and are not reported as unread. A standby's copy of a slot
// follows the leader's, so it is reported only if the leader's is not.
func (a *assessor) checkRetainingSlots(r Report) {
	for _, s := range r.Retaining {
		same := func(other UnreadSlot) bool { return other.Name == s.Name }
		if slices.ContainsFunc(r.Unread, same) && !a.isMembersSlot(s.Name) ||
			r.Member != a.Leader && slices.ContainsFunc(a.leader.Retaining, same) {
			continue
		}
		a.record(s.retaining(r.Member))
	}
}

func (s UnreadSlot) retaining(member events.NodeName) Problem {
	return Problem{
		Code: SlotRetainsWAL, Severity: Warning, Member: member, Subject: s.Name, Cause: "its consumer is down, or doesn't keep up",
		Title:  fmt.Sprintf("The slot %s on %s retains %s of WAL.", s.Name, member, events.Size(s.Retains)),
		Remedy: "Find what holds up the consumer. max_slot_wal_keep_size limits what a slot retains.",
	}
}

func (a *assessor) isMembersSlot(slot string) bool {
	return slices.ContainsFunc(a.Reports, func(m Report) bool { return events.SlotName(m.Member) == slot })
}

// checkUnreadSlots reports slots without a consumer, or without a copy. It leaves out the slots of members, because a missing
// member is already reported.
func (a *assessor) checkUnreadSlots(r Report) {
	for _, name := range r.LocalSlots {
		if len(r.Successors) > 0 {
			a.addAbout(name, SlotWouldBeLost, Warning, r.Member, "A failover would lose the slot "+name+".", "it is not permanent",
				"Add it to `slots`, with its database and plugin. If its consumer may miss changes, add it to `ignore_slots`.")
		}
	}
	for _, s := range r.Unread {
		if a.isMembersSlot(s.Name) {
			continue
		}
		severity := Note
		if s.Retains > muchRetained || slices.ContainsFunc(r.Disks, func(d Disk) bool { return s.Retains > d.Free }) {
			severity = Warning
		}
		a.addAbout(s.Name, SlotUnread, severity, r.Member, "Nobody reads the slot "+s.Name+".",
			fmt.Sprintf("it retains %s of WAL", events.Size(s.Retains)),
			"Start its consumer, or drop the slot before the disk is full: `regent doctor` says how.")
	}
}

// SlotFacts are what doctor knows about a slot, besides what its server says.
type SlotFacts struct {
	ServerSlot
	// Member has the slot. OfMember is set if the slot is that of a member with a key.
	Member   events.NodeName
	OfMember bool
	// Disks are the member's, if doctor runs on its host.
	Disks []HostDisk
	// Release is the advice on how to get rid of the slot.
	Release string
}

// DiagnoseSlot reports a slot that is lost, holds vacuum back, or retains more WAL than max_wal_size. The disk must hold
// that much anyway.
func (s Server) DiagnoseSlot(f SlotFacts) (Diagnosis, bool) {
	slot := fmt.Sprintf("slot %s on %s", f.Name, f.Member)
	d := UnreadSlot{f.Name, f.Kept}.retaining(f.Member).Diagnosis()
	// The fault has no member: a standby's copy of a slot follows the leader's, so one finding does for all.
	d.Fault = Fault{Codes: []Code{SlotUnread, SlotRetainsWAL}, Subject: f.Name}
	if slices.ContainsFunc(f.Disks, func(disk HostDisk) bool { return disk.WAL && disk.Err == nil && f.Kept > disk.Free }) {
		d.Severity = Critical
	}
	spare := s.Standby && !f.Active && f.OfMember // kept in case this standby is promoted
	switch retains := f.Kept > s.maxWALSize() && !spare; {
	case f.Lost:
		return Diagnosis{Severity: Warning, Text: slot + " has lost the WAL that its reader needs",
			Advice: "set its reader up again (a member: `regent reinit`), and consider a higher max_slot_wal_keep_size"}, true
	case retains && f.Active:
	case retains:
		d.Advice = f.Release
	case f.Age > s.Number("autovacuum_freeze_max_age"):
		d = Diagnosis{Severity: Warning, Text: fmt.Sprintf("%s has held vacuum back for %d transactions", slot, f.Age), Advice: f.Release}
	default:
		return Diagnosis{}, false
	}
	return d, true
}
