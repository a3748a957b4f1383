package dbimport

import "context"

// completeFormer takes up an import that release 0.7.0 has begun. That has the subscription copy the large tables, and keeps the
// definitions of their indexes in a table until then.
func (j *job) completeFormer(ctx context.Context) error {
	if former, err := j.dst.value(ctx, `SELECT to_regclass('`+staging+`.indexes')`); former == "" {
		return err
	}
	unknown, err := j.dst.value(ctx, `SELECT (SELECT count(*) FROM pg_subscription_rel) < (SELECT count(*) FROM `+staging+`.stamps)`)
	if unknown == "t" {
		err = j.dst.exec(ctx, "ALTER SUBSCRIPTION "+ident(j.slotName())+" REFRESH PUBLICATION")
	}
	if err != nil {
		return err
	}
	build := func(ctx context.Context) error {
		j.say("Building the indexes.")
		return j.dst.runGenerated(ctx, `SELECT definition FROM `+staging+`.indexes UNION ALL SELECT 'DROP TABLE `+staging+`.indexes'`)
	}
	return steps(ctx, j.catchUp, build)
}
