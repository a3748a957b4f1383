package dbimport

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// locale is how a database stores and sorts text, as pg_database has it in any version.
type locale struct {
	Encoding string `json:"encoding_name"`
	Collate  string `json:"datcollate"`
	CType    string `json:"datctype"`
	// Provider is i for ICU, b for the builtin one, and else libc. The first two have a Name.
	Provider string `json:"datlocprovider"`
	Name     string `json:"datlocale"`
	ICUName  string `json:"daticulocale"`
	Rules    string `json:"daticurules"`
}

func readLocale(ctx context.Context, c *conn, database string) (l locale, err error) {
	text, err := c.value(ctx, `SELECT to_jsonb(d) || jsonb_build_object('encoding_name', pg_encoding_to_char(encoding))
		FROM pg_database d WHERE datname = `+literal(database))
	if err == nil {
		err = json.Unmarshal([]byte(text), &l)
	}
	l.Name = cmp.Or(l.Name, l.ICUName)
	return l, err
}

func (l locale) String() string {
	return l.Encoding + ", " + map[string]string{"i": "ICU ", "b": "builtin "}[l.Provider] + cmp.Or(l.Name, l.Collate)
}

// forDatabase returns the options of CREATE DATABASE.
func (l locale) forDatabase(major int) string {
	options := fmt.Sprintf("ENCODING %s LC_COLLATE %s LC_CTYPE %s", literal(l.Encoding), literal(l.Collate), literal(l.CType))
	switch {
	case l.Provider == "i" && l.Rules != "":
		return options + " LOCALE_PROVIDER icu ICU_LOCALE " + literal(l.Name) + " ICU_RULES " + literal(l.Rules)
	case l.Provider == "i":
		return options + " LOCALE_PROVIDER icu ICU_LOCALE " + literal(l.Name)
	case l.Provider == "b":
		return options + " LOCALE_PROVIDER builtin BUILTIN_LOCALE " + literal(l.Name)
	case major >= 15:
		return options + " LOCALE_PROVIDER libc"
	}
	return options
}

// forCollation returns the options of CREATE COLLATION.
func (l locale) forCollation() string {
	switch {
	case l.Provider == "i" && l.Rules != "":
		return "provider = icu, locale = " + literal(l.Name) + ", rules = " + literal(l.Rules)
	case l.Provider == "i":
		return "provider = icu, locale = " + literal(l.Name)
	case l.Provider == "b":
		return "provider = builtin, locale = " + literal(l.Name)
	}
	return "lc_collate = " + literal(l.Collate) + ", lc_ctype = " + literal(l.CType)
}

// hasLibc reports whether a server can load the operating system's locales that l names. It works on a standby too.
func (l locale) hasLibc(ctx context.Context, c *conn) (bool, error) {
	err := c.exec(ctx, `SELECT set_config('lc_time', `+literal(l.Collate)+`, true), set_config('lc_time', `+literal(l.CType)+`, true)`)
	if code(err) == "22023" {
		return false, nil
	}
	return err == nil, err
}

const missingLocale = "%s lacks the locale %s. Install it on all members (on Debian: dpkg-reconfigure locales), and restart them. " +
	"Or give --accept-sort-order, for the cluster's own locale."

func (p *plan) checkLocaleOn(ctx context.Context, c *conn) error {
	has, err := p.locale.hasLibc(ctx, c)
	if err == nil && !has {
		p.refuse(missingLocale, c.where, p.locale.Collate)
	}
	return err
}

// checkLocale chooses the new database's locale. A locale of the same name may sort differently with another version of libc or
// ICU, so both servers sort a sample. checkMembers reports a missing locale.
func (j *job) checkLocale(ctx context.Context, p *plan) (err error) {
	if p.locale, err = readLocale(ctx, j.src, j.from.database()); err != nil {
		return err
	}
	has, err := p.locale.hasLibc(ctx, j.admin)
	if err != nil {
		return err
	}
	if !has && j.AcceptSortOrder {
		theirs := p.locale
		p.locale, err = readLocale(ctx, j.admin, "template0")
		p.locale.Encoding = theirs.Encoding
		p.warn("Text will sort by the cluster's locale (%s), and not by the source's (%s).", p.locale, theirs)
	} else if has {
		err = j.compareOrder(ctx, p, "The locale "+p.locale.String(), `"default"`, p.locale.forCollation())
	}
	if err != nil {
		return err
	}
	used, err := j.src.list(ctx, `SELECT DISTINCT collname FROM pg_collation l JOIN pg_attribute ON attcollation = l.oid
		WHERE collnamespace = 'pg_catalog'::regnamespace AND collname NOT IN ('default', 'C', 'POSIX')
		AND attrelid IN (SELECT c.oid`+ownRelations+`)`)
	for _, name := range used {
		if err := j.compareOrder(ctx, p, "The collation "+name, ident(name), ""); err != nil {
			return err
		}
	}
	return err
}

// compareOrder sorts the sample by a collation of the source. On the cluster it uses the one of that name, or else one with the
// options, which is rolled back.
func (j *job) compareOrder(ctx context.Context, p *plan, what, name, options string) error {
	unicode := j.src.pg.ParameterStatus("server_encoding") == "UTF8" && j.admin.pg.ParameterStatus("server_encoding") == "UTF8"
	sorted := `SELECT word FROM unnest(` + literals(sortSample(unicode)) + `) AS word ORDER BY word COLLATE `
	theirs, err := j.src.list(ctx, sorted+name)
	if err != nil {
		return err
	}
	if options != "" {
		sorted, name = "CREATE COLLATION pg_temp.probe ("+options+"); "+sorted, "pg_temp.probe"
	}
	ours, err := j.admin.list(ctx, "BEGIN; "+sorted+name)
	if err := j.admin.exec(ctx, "ROLLBACK"); err != nil {
		return err
	}
	report, advice := p.refuse, " If the application can live with that, give --accept-sort-order."
	if j.AcceptSortOrder {
		report, advice = p.warn, ""
	}
	switch {
	case code(err) == "42704":
		p.refuse("%s, which a column uses, is missing here. Install its locale on all members, and run "+
			"pg_import_system_collations('pg_catalog') in template0. Or change those columns.", what)
	case code(err) != "":
		report("%s can't be compared with the source's (%v), so text may sort differently.%s", what, err, advice)
	case err != nil:
		return err
	case !slices.Equal(theirs, ours):
		report("%s sorts differently here, because the library differs: %s.%s", what, firstSwap(theirs, ours), advice)
	}
	return nil
}

// sortSample has what versions of libc and ICU are known to disagree on: punctuation, case, accents and other scripts.
func sortSample(unicode bool) (words []string) {
	ranges := [][2]rune{{' ', '~'}}
	if unicode {
		ranges = append(ranges, [][2]rune{{0xa1, 0x17f}, {0x3b1, 0x3c9}, {0x410, 0x44f}, {0x3041, 0x3060}, {0x4e00, 0x4e20}, {0xac00, 0xac10}}...)
	}
	for _, r := range ranges {
		for c := r[0]; c <= r[1]; c++ {
			words = append(words, string(c), "a"+string(c)+"b")
		}
	}
	return append(words, strings.Fields("ab aB Ab aa ch cz ll lz 11 1-1 2 10")...)
}

// firstSwap describes the first difference between two orders of the same words.
func firstSwap(theirs, ours []string) string {
	for i := range min(len(theirs), len(ours)) {
		if theirs[i] != ours[i] {
			return fmt.Sprintf("the source has %q before %q", theirs[i], ours[i])
		}
	}
	return "the samples differ"
}
