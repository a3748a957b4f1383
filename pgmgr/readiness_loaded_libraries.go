package pgmgr

import (
	"context"
	"encoding/json"
	"errors"
)

// LibraryUse is a use of a library. Symbol may be empty.
type LibraryUse struct{ Library, Symbol, User string }

// These queries find the libraries that a cluster needs.
const (
	FunctionsSQL = `SELECT pg_catalog.json_build_object('Library', probin, 'Symbol', prosrc, 'User', 'function ' || min(proname::text))
		FROM pg_catalog.pg_proc WHERE prolang = 13 AND probin IS NOT NULL AND oid >= 16384 GROUP BY probin, prosrc ORDER BY probin, prosrc`
	// ClusterLibrariesSQL selects output plugins, and the libraries that ALTER ROLE and ALTER DATABASE make sessions load.
	ClusterLibrariesSQL = `SELECT pg_catalog.json_build_object('Library', plugin, 'User', 'the logical slot ' || slot_name)
		FROM pg_catalog.pg_replication_slots WHERE plugin IS NOT NULL AND NOT temporary
		UNION ALL SELECT pg_catalog.json_build_object('User', split_part(s, '=', 1) || ' of a role or database',
			'Library', CASE WHEN s LIKE 'local%' AND l !~ '/' THEN '$libdir/plugins/' ELSE '' END || btrim(l, ' "'))
		FROM pg_catalog.pg_db_role_setting, unnest(setconfig) s, unnest(string_to_array(substr(s, strpos(s, '=') + 1), ',')) l
		WHERE s ~ '^(session|local)_preload_libraries=' AND btrim(l, ' "') <> ''`
)

// LibrariesIn runs a query for libraries in a database. where is appended to each user's description.
func (m *Manager) LibrariesIn(ctx context.Context, database, sql, where string) ([]LibraryUse, error) {
	rows, err := m.AskIn(ctx, database, sql)
	found := make([]LibraryUse, len(rows))
	for i, row := range rows {
		err = errors.Join(err, json.Unmarshal([]byte(row), &found[i]))
		found[i].User += where
	}
	return found, err
}
