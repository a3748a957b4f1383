package metrics

import "github.com/pgregent/regent/internal/health"

func writePoolers(p *Page, all []health.PoolerState) {
	const name = "regent_cluster_pooler_follows"
	p.Family(Gauge, name, "Value is 1 for each PgBouncer or router that follows the primary, 0 if it is missing or failing.")
	for _, pooler := range all {
		p.Sample(name, Flag(pooler.Follows), Label{"pooler", pooler.Name})
	}
}
