package catalog

import (
	"context"
	"fmt"
	"strings"
)

// driftSQL finds what keeps a planned user from its database, or takes away the cluster's promise there. ways has a database and a
// user in each row, and whether the plan limits that user's connections.
const driftSQL = `SELECT DISTINCT fault FROM ways LEFT JOIN pg_database d ON datname = db LEFT JOIN pg_roles r ON rolname = who,
  LATERAL (VALUES
    (format('the database %s does not exist', db), d.oid IS NULL AND NOT listed),
    (format('the database %s accepts no connection', db), datconnlimit = 0 OR NOT datallowconn),
    (format('the user %s has CONNECTION LIMIT 0', who), rolconnlimit = 0 AND NOT limited),
    (format('the user %s is a superuser, and its password is on the applications'' hosts', who), rolsuper),
    (format('the user %s lacks CONNECT on its database %s', who, db), r.oid = datdba AND NOT has_database_privilege(r.oid, d.oid, 'CONNECT')),
    (format('synchronous_commit is off or local for the user %s in %s, by ALTER ROLE or ALTER DATABASE', who, db), EXISTS (
      SELECT FROM pg_db_role_setting, unnest(setconfig) AS s WHERE setdatabase IN (0, d.oid) AND setrole IN (0, r.oid)
        AND s ~* '^synchronous_commit=(off?|local|f.*|no?|0)$'))
  ) AS found (fault, applies) WHERE applies ORDER BY 1`

// findDrift undoes nothing, because somebody may have closed a database on purpose.
func (w *work) findDrift(ctx context.Context) (err error) {
	limited := map[string]bool{}
	for _, u := range w.plan.Users {
		limited[u.Name] = u.ConnectionLimit != nil
	}
	way := func(database, user string, listed bool) string {
		return fmt.Sprintf("(%s, %s, %t, %t)", literal(database), literal(user), listed, limited[user])
	}
	var ways []string
	first := w.plan.Creation
	listsFirst := false
	for _, d := range w.plan.Databases {
		listsFirst = listsFirst || d.Name == first.Database
		for _, user := range append([]string{w.plan.OwnerOf(d)}, d.Readers...) {
			ways = append(ways, way(d.Name, user, true))
		}
	}
	ways = append(ways, way(first.Database, first.User, listsFirst))
	w.Drift, err = w.list(ctx, home, "WITH ways (db, who, listed, limited) AS (VALUES "+strings.Join(ways, ", ")+") "+driftSQL)
	return err
}
