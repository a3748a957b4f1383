package metrics

import "github.com/pgregent/regent/internal/health"

// WriteHealth writes this member's assessment of the cluster.
func WriteHealth(p *Page, a health.Assessment) {
	p.Add(Gauge, "regent_cluster_health", "Severity of the cluster's worst problem: 0 none, 1 note, 2 warning, 3 critical.",
		Whole(uint32(a.Severity)))
	p.Add(Gauge, "regent_cluster_writable", "Value is 1 if clients are known to be able to write, 0 otherwise.",
		Flag(a.Writable == health.Yes))
	p.Add(Gauge, "regent_cluster_has_successor",
		"Value is 1 if a member is known to be ready to take over when the leader fails, 0 otherwise.",
		Flag(a.Failover.Successor != ""))
	writeBackups(p, a.Backups)
	writePoolers(p, a.Poolers)
	const lag = "regent_cluster_import_lag_bytes"
	p.Family(Gauge, lag, "WAL of its source that an open import has yet to confirm. Absent if none is open, or the lag is not known.")
	if a.Import != nil && a.Import.Lag != nil {
		p.Sample(lag, Whole(uint64(*a.Import.Lag)))
	}
	const problem = "regent_cluster_problem"
	p.Family(Gauge, problem, "Value is 1 for each problem of the cluster, by code, severity and member.")
	seen := map[[3]Label]bool{}
	for _, found := range a.Problems {
		labels := [3]Label{{"code", string(found.Code)}, {"severity", found.Severity.String()}, {"member", string(found.Member)}}
		if !seen[labels] {
			p.Sample(problem, "1", labels[:]...)
		}
		seen[labels] = true
	}
}
