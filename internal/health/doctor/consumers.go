package doctor

import (
	"slices"

	"github.com/pgregent/regent/events"
)

// consumersAhead checks whether the primary sends consumers changes that no standby has yet.
func (e *exam) consumersAhead(m *member) {
	if m.server.Standby || !slices.ContainsFunc(m.Slots, func(r events.SlotReport) bool { return r.Logical }) {
		return
	}
	const risk = "a logical consumer can be ahead of the standbys: " +
		"after a failover it has rows that the cluster lacks, and a subscription skips others"
	level := Note
	if e.shared.HoldConsumers {
		level = Warning // it was asked for, and has no effect
	}
	switch {
	case !events.CanHoldConsumers(int(m.server.Number("server_version_num"))):
		e.say(Note, risk).then("compare its data with the cluster's after a failover; PostgreSQL 17.7 and 18.1 can prevent it (docs/slots.md)")
	case e.shared.SynchronousMode == "off" || !e.shared.HoldConsumers:
		e.say(level, risk).then("regent edit-config -s synchronous_mode=on -s manage_synchronized_standby_slots=true")
	}
}

// slotSync checks what sync_replication_slots and the feedback that it needs cost on a standby.
func (e *exam) slotSync(m *member) {
	if !m.server.Standby || m.server.Settings["sync_replication_slots"] != "on" {
		return
	}
	if m.server.Number("recovery_min_apply_delay") > 0 {
		e.say(Warning, "%s is delayed and synchronizes slots: its feedback holds up vacuum on the primary for as long as its delay", m.Name).
			then("set sync_replication_slots: off in its own file, then: regent reinit, which removes its synchronized slots")
	}
	if v := m.server.Number("server_version_num"); v < 170010 || v >= 180000 && v < 180004 {
		e.say(Warning, "slot synchronization can block the promotion of %s while it waits for a dead primary", m.Name).
			then("update PostgreSQL to 17.10, 18.4 or later")
	}
}

// subscriptions checks logical replication into this cluster. The publisher forgets what a subscription has confirmed, so
// commits that no standby has are lost for good in a failover.
func (e *exam) subscriptions(m *member) {
	if m.server.Standby || e.shared.SynchronousMode == "off" {
		return
	}
	for _, name := range m.server.Unwaited {
		e.say(Warning, "the subscription %s doesn't wait for synchronous standbys: a failover loses rows that the publisher won't send again",
			name).
			then("ALTER SUBSCRIPTION %s SET (synchronous_commit = on)", name)
	}
}
