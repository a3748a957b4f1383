package dbimport

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/session"
)

// The lists are in lower case.
const (
	// computing are the settings that can change a generated column, a constraint or an index through a function that claims
	// to be immutable. They hold while rows are written to the copy.
	computing = "timezone timezone_abbreviations datestyle intervalstyle default_text_search_config extra_float_digits bytea_output " +
		"xmlbinary lc_numeric lc_time lc_monetary"
	// answering are those that change a query's result. The new database gets them from the source's server.
	answering = computing + " search_path xmloption array_nulls standard_conforming_strings backslash_quote transform_null_equals " +
		"quote_all_identifiers default_transaction_isolation gin_fuzzy_search_limit"
	// unwanted are those that would weaken the cluster, or that name something of the source's host.
	unwanted = "synchronous_commit session_replication_role zero_damaged_pages ignore_checksum_failure default_tablespace " +
		"temp_tablespaces session_preload_libraries local_preload_libraries"
)

func listed(list, name string) bool { return slices.Contains(strings.Fields(list), name) }

// setting is one of the database, or of a role in it.
type setting struct{ role, name, value string }

func (s setting) String() string {
	if s.role != "" {
		return fmt.Sprintf("%s = %s (role %s)", s.name, s.value, s.role)
	}
	return s.name + " = " + s.value
}

func (s setting) statement(database string) string {
	whose := "DATABASE " + ident(database)
	if s.role != "" {
		whose = "ROLE " + ident(s.role) + " IN " + whose
	}
	return fmt.Sprintf("ALTER %s SET %s = %s", whose, ident(s.name), settingValue(s.name, s.value))
}

// answers reports whether it can change a query's result. Those of extensions and applications have a dot.
func (s setting) answers() bool { return listed(answering, s.name) || strings.Contains(s.name, ".") }

// essential reports whether the import must fail if the cluster can't have the setting. The check has asked about a missing locale.
func (s setting) essential(acceptLocale bool) bool {
	return listed(answering, s.name) && !(acceptLocale && strings.HasPrefix(s.name, "lc_"))
}

// atLogin selects the names and values of the listed settings, as a new session of the user has them.
func atLogin(list string) string {
	return `SELECT lower(name), reset_val FROM pg_settings WHERE lower(name) = ANY (` + literals(strings.Fields(list)) + `) `
}

// stored follows who. It lists the settings of the database and of roles, in the order in which they override each other.
const stored = `, stored AS (SELECT who.name AS role, who.rolname = session_user AS own, lower(split_part(s, '=', 1)) AS name,
	  substr(s, strpos(s, '=') + 1) AS value FROM pg_db_role_setting LEFT JOIN who ON who.oid = setrole, unnest(setconfig) AS s
	WHERE setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))
	ORDER BY setrole <> 0, owns_database DESC, setdatabase) `

// sourceSettings lists what makes sessions here behave as on the source. A later one overrides an earlier one. It leaves out the
// roles that the cluster lacks. A superuser gets only what changes answers, because Regent logs in as one.
func (j *job) sourceSettings(ctx context.Context) (all []setting, err error) {
	ours, err := j.admin.pairs(ctx, atLogin(answering))
	if err != nil {
		return nil, err
	}
	super, err := j.admin.pairs(ctx, `SELECT rolname, rolsuper FROM pg_roles`)
	if err != nil {
		return nil, err
	}
	overrides, err := j.admin.rows(ctx, `SELECT pg_get_userbyid(setrole), lower(split_part(s, '=', 1))
		FROM pg_db_role_setting, unnest(setconfig) AS s WHERE setdatabase = 0 AND setrole <> 0`)
	if err != nil {
		return nil, err
	}
	rows, err := j.src.rows(ctx, who(j.Owner)+stored+`SELECT '', *, true FROM (`+atLogin(answering)+`
		  AND lower(name) NOT IN (SELECT name FROM stored WHERE own OR role IS NULL)) AS server;`+
		who(j.Owner)+stored+`SELECT role, name, CASE name WHEN 'role' THEN coalesce((SELECT name FROM who WHERE rolname = value), value)
		  ELSE value END, false FROM stored`)
	database := map[string]string{"search_path": `"$user", public`}
	for _, r := range rows {
		s, ofServer := setting{r[0], r[1], r[2]}, r[3] == "t"
		if s.role == "" && s.name == "default_transaction_read_only" && j.rec != nil && j.rec.Before != nil { // closing has set it
			if s.value = j.rec.Before.ReadOnly; s.value == "" {
				continue
			}
		}
		if s.role == "" {
			database[s.name] = s.value
		}
		if s.role == "" && !(ofServer && ours[s.name] == s.value) || super[s.role] == "f" || super[s.role] == "t" && s.answers() {
			all = append(all, s)
		}
	}
	for _, r := range overrides { // what a role has for all of the cluster's databases would beat the new one's
		if value, known := database[r[1]]; known && (setting{name: r[1]}).answers() {
			all = slices.Insert(all, 0, setting{r[0], r[1], value})
		}
	}
	return all, err
}

func (j *job) checkSettings(ctx context.Context, p *plan) error {
	all, err := j.sourceSettings(ctx)
	if err != nil {
		return err
	}
	var left []string
	for _, s := range all {
		if listed(unwanted, s.name) {
			left = append(left, s.String())
			continue
		}
		refused := j.admin.exec(ctx, "BEGIN;"+setting{"", s.name, s.value}.statement(j.adminDatabase()))
		if err := j.admin.exec(ctx, "ROLLBACK"); err != nil {
			return err
		}
		if refused != nil && s.essential(j.AcceptSortOrder) {
			p.refuse("The source has %s, which changes the results of queries, and which the cluster refuses: %v. Install what is "+
				"missing on all members, or give the source database another value with ALTER DATABASE.", s, refused)
		} else if refused != nil {
			left = append(left, s.String())
		}
	}
	if len(left) > 0 {
		p.warn("These settings are left out, because they would weaken the cluster, or don't work here: %s.", strings.Join(left, ", "))
	}
	// A server's own search_path is the default almost everywhere.
	hidden, err := j.src.list(ctx, who("")+stored+`SELECT name FROM stored WHERE own AND name <> 'search_path'
		AND name = ANY (`+literals(strings.Fields(answering))+`) EXCEPT SELECT name FROM stored WHERE role IS NULL`)
	if len(hidden) > 0 && len(p.otherUsers) > 0 {
		p.refuse("The user has its own %s, so it can't see the server's, which holds for %s. On the source, give the database "+
			"the server's value with ALTER DATABASE … SET.", some(hidden), some(p.otherUsers))
	}
	return err
}

// checkCustomSettings finds settings of the source's server that pg_settings doesn't list, by the code that reads them. They are not
// copied, because they may be secrets, which every database could then read.
func (j *job) checkCustomSettings(ctx context.Context, p *plan) error {
	theirs, err := j.src.pairs(ctx, who("")+stored+`SELECT name, current_setting(name, true) FROM (SELECT lower(m[1]) FROM (
		    SELECT pg_get_functiondef(oid) FROM pg_proc WHERE oid >= 16384 AND prokind <> 'a' AND pronamespace IN (`+ownSchemas+`)
		      AND oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_proc'::regclass AND deptype = 'e')
		    UNION ALL SELECT concat(qual, with_check) FROM pg_policies
		    UNION ALL SELECT pg_get_viewdef(c.oid)`+ownRelations+`AND c.relkind IN ('v', 'm')
		    UNION ALL SELECT pg_get_expr(adbin, adrelid) FROM pg_attrdef WHERE adrelid IN (SELECT c.oid`+ownRelations+`))
		    AS code (text),
		  regexp_matches(text, 'current_setting[\s(]+\W(\w+\.[\w.]+)', 'gi') AS m
		  UNION SELECT 'pg_trgm.' || kind || 'similarity_threshold' FROM pg_extension, unnest('{"", word_, strict_word_}'::text[]) AS kind
		    WHERE extname = 'pg_trgm'
		  EXCEPT SELECT name FROM stored WHERE own OR role IS NULL EXCEPT SELECT name FROM pg_settings WHERE source = 'default') AS used (name)`)
	if err != nil {
		return err
	}
	ours, err := j.admin.pairs(ctx, `SELECT name, current_setting(name, true) FROM unnest(`+literals(slices.Collect(maps.Keys(theirs)))+`) AS name`)
	maps.DeleteFunc(theirs, func(name, value string) bool { return value == "" || value == ours[name] })
	if len(theirs) > 0 {
		p.refuse("The database uses these settings of the source's server: %s. Give the cluster's parameters the same values, or set "+
			"them on the source with ALTER DATABASE.", strings.Join(slices.Sorted(maps.Keys(theirs)), ", "))
	}
	return err
}

// computeAsOnSource gives the superuser's new sessions in the copy the computing settings of the source's owner, or else of the
// import's user. That includes the subscription's. The rename removes them.
func (j *job) computeAsOnSource(ctx context.Context) error {
	values, err := j.src.pairs(ctx, atLogin(computing)+`;`+who("")+stored+`SELECT name, value FROM stored
		WHERE role = (SELECT name FROM who WHERE owns_database) AND name = ANY (`+literals(strings.Fields(computing))+`)`)
	if err != nil {
		return err
	}
	var all []setting
	for name, value := range values {
		all = append(all, setting{j.superuser(), name, value})
	}
	return j.set(ctx, all)
}

// asApplication returns the statements that make a transaction use the computing settings instead of sessionSettings. Values of
// the type money travel in the format of the locale C.
func asApplication() (statements string) {
	for name := range strings.FieldsSeq(strings.TrimSuffix(computing, " lc_monetary")) {
		statements += "SET LOCAL " + name + " TO DEFAULT;"
	}
	return statements
}

// asOwner returns the statements that make a transaction in the copy give the same answers as the owner's.
func (j *job) asOwner(ctx context.Context) (statements string, err error) {
	for name := range strings.FieldsSeq(answering) {
		statements += "SET LOCAL " + name + " TO DEFAULT;"
	}
	own, err := j.admin.rows(ctx, `SELECT lower(split_part(s, '=', 1)), substr(s, strpos(s, '=') + 1) FROM pg_db_role_setting
		JOIN pg_database d ON d.oid = setdatabase AND datdba = setrole, unnest(setconfig) AS s WHERE datname = '`+staging+`'`)
	for _, s := range own {
		if (setting{name: s[0]}).answers() {
			statements += fmt.Sprintf("SELECT pg_catalog.set_config(%s, %s, true);", literal(s[0]), literal(s[1]))
		}
	}
	return statements, err
}

// copySettings gives the copy the settings that it is to open with.
func (j *job) copySettings(ctx context.Context) error {
	all, err := j.sourceSettings(ctx)
	if err != nil {
		return err
	}
	err = j.admin.runGenerated(ctx, `SELECT 'ALTER ' || CASE setrole WHEN 0 THEN '' ELSE 'ROLE ' || setrole::regrole || ' IN ' END
		|| 'DATABASE `+staging+` RESET ALL' FROM pg_db_role_setting JOIN pg_database d ON d.oid = setdatabase
		WHERE datname = '`+staging+`' AND pg_get_userbyid(setrole) <> session_user`)
	if err != nil {
		return err
	}
	j.ownSettings = "ALTER ROLE SESSION_USER IN DATABASE " + staging + " RESET ALL;"
	for _, s := range all {
		if s.role == j.superuser() {
			j.ownSettings += s.statement(staging) + ";"
		}
	}
	return j.set(ctx, slices.DeleteFunc(all, func(s setting) bool { return listed(unwanted, s.name) }))
}

// set passes over what the check has named as left out.
func (j *job) set(ctx context.Context, all []setting) error {
	for _, s := range all {
		err := j.admin.exec(ctx, "SET LOCAL synchronous_commit = off;"+s.statement(staging))
		if err != nil && (code(err) == "" || j.admin.pg.IsClosed()) {
			return err
		} else if err != nil && s.essential(true) {
			return session.Fail("The cluster refuses the source's setting %s: %v", session.Printable(s.String()), err)
		}
	}
	return nil
}

// settingValue writes a stored value for SET. The elements of search_path are stored as identifiers, and must be given one by one.
func settingValue(name, value string) string {
	if name != "search_path" {
		return literal(value)
	}
	var elements []string
	var element strings.Builder
	quoted := false
	for i := 0; i < len(value); i++ {
		switch c := value[i]; {
		case c == '"' && quoted && strings.HasPrefix(value[i+1:], `"`):
			element.WriteByte(c)
			i++
		case c == '"':
			quoted = !quoted
		case c == ',' && !quoted:
			elements = append(elements, literal(element.String()))
			element.Reset()
		case c != ' ' || quoted:
			element.WriteByte(c)
		}
	}
	return strings.Join(append(elements, literal(element.String())), ", ")
}
