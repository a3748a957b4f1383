package health

import (
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
)

const (
	// wrapsAt is the age at which IDs would wrap around. PostgreSQL stops assigning them shortly before.
	wrapsAt = 1<<31 - 1
	// fewLeft is critical, unless a high freeze_max_age lets a healthy server get that near.
	fewLeft = 200_000_000
	// heldTooLong is the age from which a holder is a problem by itself. It is far beyond a long report or a dump.
	heldTooLong = 500_000_000
	// openTooLong is how many seconds a transaction must have lasted to be named as the holder of multixacts.
	openTooLong = 3600
)

// counter is the transaction IDs or the multixact IDs of a server.
type counter struct {
	events.Age
	code Code
	// what names the IDs, and fails the statements that need one.
	what, fails string
	// reserve is how many of them PostgreSQL doesn't assign.
	reserve int64
	holder  events.VacuumHolder
}

func countersOf(ages events.Ages) []counter {
	xids := counter{Age: ages.XIDs, code: XIDWraparound, what: "transaction ID", fails: "writes", reserve: 3_000_000}
	multi := counter{Age: ages.Multixacts, code: MultixactWraparound, what: "multixact ID", fails: "shared row locks", reserve: 3_000_000}
	if ages.Version < 14_00_00 {
		xids.reserve, multi.reserve = 1_000_000, 100
	}
	xids.holder = holderOf(ages, func(h events.VacuumHolder) bool { return h.Age > heldTooLong })
	multi.holder = holderOf(ages, func(h events.VacuumHolder) bool { return h.Seconds > openTooLong })
	return []counter{xids, multi}
}

// holderOf prefers a cause to its effects: an open transaction also holds back all slots, standbys and snapshots.
func holderOf(ages events.Ages, old func(events.VacuumHolder) bool) events.VacuumHolder {
	for _, kind := range []events.HolderKind{
		events.HeldByPrepared, events.HeldByTransaction, events.HeldBySlot, events.HeldByFeedback, events.HeldBySnapshot,
	} {
		if i := slices.IndexFunc(ages.Holders, func(h events.VacuumHolder) bool { return h.Kind == kind && old(h) }); i >= 0 {
			return ages.Holders[i]
		}
	}
	return events.VacuumHolder{}
}

func (c counter) left() int64 { return wrapsAt - c.reserve - c.Age.Age }

// severity gives autovacuum a third of the way from freeze_max_age to the wraparound. A healthy server reaches that
// setting all the time, and a large table then takes long.
func (c counter) severity() Severity {
	switch third := (wrapsAt - c.FreezeAt) / 3; {
	case c.left() < min(fewLeft, third):
		return Critical
	case c.Age.Age > c.FreezeAt+third, c.code == XIDWraparound && c.holder.Kind != "":
		return Warning
	default:
		return OK
	}
}

// WraparoundOf returns the problems of a primary with these ages, as far as it can explain them alone.
func WraparoundOf(primary events.NodeName, ages events.Ages) []Problem {
	a := assessor{leader: Report{Member: primary, Primary: true, Readiness: &Readiness{Ages: &ages}}}
	a.checkWraparound()
	return a.Problems
}

// WraparoundHolder returns what keeps vacuum from ending such a problem. Its Kind is empty if nothing does.
func WraparoundHolder(p Problem, ages events.Ages) events.VacuumHolder {
	all := countersOf(ages)
	return all[slices.IndexFunc(all, func(c counter) bool { return c.code == p.Code })].holder
}

// primaryAges returns the primary's ages. Patroni reports none, but a standby has the same IDs. Only the
// holders are then unknown.
func (a *assessor) primaryAges() (ages *events.Ages, own bool) {
	if r := a.leader.Readiness; r != nil && r.Ages != nil {
		return r.Ages, true
	}
	for _, r := range a.Reports {
		// A standby that is behind may not have replayed the last vacuum, so the lowest age counts.
		if r.Streaming && r.Readiness != nil && r.Readiness.Ages != nil && (ages == nil || r.Readiness.Ages.XIDs.Age < ages.XIDs.Age) {
			ages = new(*r.Readiness.Ages)
			ages.Holders = nil
		}
	}
	return ages, false
}

// checkWraparound comes after checkWrites, whose answer it corrects.
func (a *assessor) checkWraparound() {
	l := a.leader
	ages, own := a.primaryAges()
	if !l.Primary || ages == nil {
		return
	}
	for _, c := range countersOf(*ages) {
		if c.severity() == OK {
			continue
		}
		title := fmt.Sprintf("%s is heading for %s wraparound: %s fail after %s more.", l.Member, c.what, c.fails, count(c.left()))
		if c.left() <= 0 {
			title = fmt.Sprintf("%s refuses %s, to prevent %s wraparound.", l.Member, c.fails, c.what)
			if c.code == XIDWraparound && own {
				a.Writable = No
			} else if a.Writable == Yes {
				a.Writable = Unknown
			}
		}
		cause, remedy := c.explainAge()
		switch {
		case c.holder.Kind != "":
			holder, removal := a.explainHolder(l, c.holder, len(a.Reports))
			cause, remedy = holder+" holds vacuum back; "+cause, removal+" Then run `vacuumdb --all` on the primary."
		case own:
			cause = "vacuum doesn't keep up: " + cause
		default:
			remedy = "Look on the primary for an old slot, and for an open or prepared transaction. " + remedy
		}
		a.add(c.code, c.severity(), l.Member, title, cause, remedy+" A failover doesn't help.")
	}
}

// explainAge says where the oldest ID is, and what to do if nothing holds vacuum back.
func (c counter) explainAge() (cause, remedy string) {
	cause = fmt.Sprintf("the oldest %s has the age %s, in the database %q", c.what, count(c.Age.Age), c.Database)
	if c.Closed {
		return cause, "That database allows no connections, so only autovacuum can vacuum it. Look for its errors in the primary's log."
	}
	return cause, "Run `VACUUM` in that database as a superuser, then `vacuumdb --all`. Look for errors of autovacuum in the primary's log."
}

// explainHolder names a holder on a member, and says how to remove it. It follows the feedback of up to hops standbys.
func (a *assessor) explainHolder(on Report, h events.VacuumHolder, hops int) (holder, remedy string) {
	quoted := "'" + strings.ReplaceAll(h.Name, "'", "''") + "'"
	var standby Report
	for _, r := range a.Reports {
		if events.SlotName(r.Member) == h.Name || string(r.Member) == h.Name {
			standby = r
		}
	}
	switch h.Kind {
	case events.HeldByPrepared:
		return "the prepared transaction with the ID " + h.Name,
			"`regent top` names it. Run `COMMIT PREPARED` or `ROLLBACK PREPARED` in its database."
	case events.HeldBySlot:
		holder = fmt.Sprintf("the slot %s on %s", h.Name, on.Member)
		if standby.Member != "" {
			return holder, fmt.Sprintf("Make %s stream again. If it is gone for good: `regent remove --member %[1]s`.", standby.Member)
		}
		return holder, fmt.Sprintf("Let its consumer catch up, or run `SELECT pg_catalog.pg_drop_replication_slot(%s)` there. "+
			"Remove a permanent slot with `regent edit-config` instead.", quoted)
	case events.HeldByFeedback:
		if standby.Readiness != nil && standby.Readiness.Ages != nil && hops > 0 {
			if there := countersOf(*standby.Readiness.Ages)[0].holder; there.Kind != "" {
				holder, remedy = a.explainHolder(standby, there, hops-1)
				return holder + ", through hot_standby_feedback,", remedy
			}
		}
		return "the hot_standby_feedback of the standby " + h.Name,
			"If you have just ended a holder, wait a minute. " +
				"On that standby, end the oldest query, drop unused slots, and check that replay advances."
	default:
		return fmt.Sprintf("a long transaction of process %s on %s", h.Name, on.Member),
			fmt.Sprintf("End it, or run `SELECT pg_catalog.pg_terminate_backend(%s)` there.", h.Name)
	}
}

// count rounds a number of IDs down.
func count(n int64) string {
	if n < 2_000_000 {
		return fmt.Sprint(n)
	}
	return fmt.Sprintf("%d million", n/1_000_000)
}
