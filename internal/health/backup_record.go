package health

import (
	"cmp"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
)

// BackupRecord has the last good backup, the last failed one, and what is known of restores. The store and each member keep a copy.
type BackupRecord struct {
	Good   BackupRun `json:"good,omitzero"`
	Failed BackupRun `json:"failed,omitzero"`
	// Damaged has the last damage that was found on each member, sorted by the member.
	Damaged []Damage `json:"damaged,omitempty"`
	// Restorable is zero unless the tool is pgBackRest.
	Restorable    Restorable    `json:"restorable,omitzero"`
	Verifications Verifications `json:"verifications,omitempty"`
	Verifying     Claim         `json:"verifying,omitzero"`
}

// Damage is a run that has found damaged pages. Later backups of other members say nothing about it.
type Damage struct {
	BackupRun
	// Pages are some of them. It is empty if the tool's output doesn't tell.
	Pages []DamagedPage `json:"pages,omitempty"`
	// Over is set once the member's data is known not to have them any more.
	Over bool `json:"over,omitempty"`
}

// DamagedPage is a block of a file below the data directory, with a digest of its damaged content.
type DamagedPage struct {
	File  string `json:"file"`
	Block int64  `json:"block"`
	Sum   string `json:"sum"`
}

// DamageOf is zero if none was ever found on that member.
func (r BackupRecord) DamageOf(member events.NodeName) Damage {
	if i := slices.IndexFunc(r.Damaged, func(d Damage) bool { return d.Member == member }); i >= 0 {
		return r.Damaged[i]
	}
	return Damage{}
}

// latestDamage keeps one for each member.
func latestDamage(all []Damage, now time.Time) []Damage {
	all = slices.DeleteFunc(all, func(d Damage) bool { return d.Member == "" || d.Ended.Sub(now) >= clockSlack })
	if len(all) == 0 {
		return nil
	}
	open := map[bool]int{false: 1}
	slices.SortFunc(all, func(x, y Damage) int {
		return cmp.Or(cmp.Compare(x.Member, y.Member), y.Ended.Compare(x.Ended), open[x.Over]-open[y.Over])
	})
	return slices.CompactFunc(all, func(x, y Damage) bool { return x.Member == y.Member })
}

// BackupRun is one attempt to make a backup.
type BackupRun struct {
	// Ended is by the clock of Member's host. Member is empty for a host that is no member.
	Ended  time.Time       `json:"ended"`
	Member events.NodeName `json:"member,omitempty"`
	// System identifies the data. Timeline and LSN are where the primary was before the backup began, or 0 if unknown.
	System   events.SystemID `json:"system_id,omitempty"`
	Timeline events.Timeline `json:"timeline,omitempty"`
	LSN      events.LSN      `json:"lsn,omitempty"`
	// Repository tells apart the places to which backups go. It is empty if that is unknown.
	Repository string `json:"repository,omitempty"`
	// Cause is why it failed, without secrets.
	Cause string `json:"cause,omitempty"`
	// Damage is the first thing that the tool has said of damaged pages in Member's data.
	Damage string `json:"damage,omitempty"`
}

// clockSlack is how far in the future a run may be dated. One beyond that would hide all later runs, and every alarm.
const clockSlack = time.Hour

// Merge returns the later of each run. The order of merges doesn't matter, so the copies need no coordination.
func (r BackupRecord) Merge(other BackupRecord, now time.Time) BackupRecord {
	later := func(runs ...BackupRun) (last BackupRun) {
		for _, run := range runs {
			fuller := run.Ended.Equal(last.Ended) && run.Damage != "" // an earlier release passes a run on without that
			if (run.Ended.After(last.Ended) || fuller) && run.Ended.Sub(now) < clockSlack {
				last = run
				last.Ended = last.Ended.UTC() // so that equal records compare equal
			}
		}
		return last
	}
	merged := BackupRecord{
		Good: later(r.Good, other.Good), Failed: later(r.Failed, other.Failed),
		Damaged:       latestDamage(slices.Concat(r.Damaged, other.Damaged), now),
		Verifications: slices.Concat(r.Verifications, other.Verifications).condensed(now),
	}
	for _, one := range []BackupRecord{r, other} {
		if at := one.Restorable.Seen; at.After(merged.Restorable.Seen) && at.Sub(now) < clockSlack {
			merged.Restorable = one.Restorable
		}
		if at := one.Verifying.Began; at.After(merged.Verifying.Began) && at.Sub(now) < clockSlack {
			merged.Verifying = one.Verifying
		}
	}
	return merged
}

// Of reports whether the run was for the cluster's present data. That is not so after a major upgrade, or after a
// restore to a point before the run.
func (r BackupRun) Of(view events.ClusterView) bool {
	if r.Ended.IsZero() || !r.sameSystem(view) {
		return false
	}
	lines := view.History.Lines
	if i := slices.IndexFunc(lines, func(l events.HistoryLine) bool { return l.Timeline == r.Timeline }); i >= 0 {
		return lines[i].LSN >= r.LSN
	}
	// The history skips the run's timeline after a restore to an earlier one. Its beginning may have been cut off.
	leader, _ := view.Member(view.Leader.Name)
	return len(lines) == 0 || lines[0].Timeline > r.Timeline || leader.Timeline <= r.Timeline
}

// sameSystem is true unless the identifiers are known to differ.
func (r BackupRun) sameSystem(view events.ClusterView) bool {
	system := view.Initialize.SystemID
	return !r.System.Valid() || !system.Valid() || r.System == system
}
