package metrics

import (
	"time"

	"github.com/pgregent/regent/internal/health"
)

// writeBackups leaves out a sample whose value is not known.
func writeBackups(p *Page, b *health.Backups) {
	const age, limit = "regent_cluster_backup_age_seconds", "regent_cluster_backup_max_age_seconds"
	p.Family(Gauge, age, "Time since the end of the last good backup, whichever member made it. Absent if none is recorded.")
	if b != nil && !b.Last.IsZero() {
		p.Sample(age, Whole(uint64(b.Age.Seconds())))
	}
	p.Family(Gauge, limit, "The age at which a backup is overdue. Absent if no backups are expected.")
	if b != nil && b.MaxAge > 0 {
		p.Sample(limit, Whole(uint64(b.MaxAge.Seconds())))
	}
	const verified, verifyLimit = "regent_cluster_verification_age_seconds", "regent_cluster_verification_max_age_seconds"
	p.Family(Gauge, verified, "Time since the end of the last verification of the backups that has passed. Absent if none is recorded.")
	if b != nil && !b.Verified.IsZero() {
		p.Sample(verified, Whole(uint64(b.VerifiedAge.Seconds())))
	}
	p.Family(Gauge, verifyLimit, "The age at which a verification is overdue. Absent if none is expected.")
	if b != nil && b.VerifyMaxAge > 0 {
		p.Sample(verifyLimit, Whole(uint64(b.VerifyMaxAge.Seconds())))
	}
	var r health.Restorable
	if b != nil && b.Restorable != nil {
		r = *b.Restorable
	}
	writeRestorable(p, r)
}

func writeRestorable(p *Page, r health.Restorable) {
	const count = "regent_cluster_backups"
	p.Family(Gauge, count, "Backups of the present data in pgBackRest's repository. The type is full, or else partial.")
	if !r.Seen.IsZero() {
		p.Sample(count, Whole(uint64(r.Full)), Label{"type", "full"})
		p.Sample(count, Whole(uint64(r.Partial)), Label{"type", "partial"})
	}
	for _, moment := range []struct {
		name, help string
		at         time.Time
	}{
		{"from", "The first moment of the latest period to which the cluster can be restored. Absent if there is none.", r.Latest().From},
		{"to", "The last moment of that period, when the repository was looked into.", r.Latest().To},
		{"checked", "When the repository was looked into. That happens after each backup, and every hour.", r.Seen},
	} {
		name := "regent_cluster_restorable_" + moment.name + "_timestamp_seconds"
		p.Family(Gauge, name, moment.help)
		if !moment.at.IsZero() {
			p.Sample(name, Whole(uint64(moment.at.Unix())))
		}
	}
}
