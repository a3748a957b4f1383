package metrics

import "github.com/pgregent/regent/internal/health"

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
}
