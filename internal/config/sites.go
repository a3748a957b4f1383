package config

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// readSite takes any scalar as it was written, without the blanks around it. It refuses text that other members would
// read back differently from the store, or that would break a line of a log.
func readSite(t *yamltree.Node) (events.Site, bool) {
	text, ok := readText(t)
	if text = strings.TrimSpace(text); !ok || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return "", false
	}
	return events.Site(text), true
}

// site reports an unusable site. It is no Error, because a file that has such a key for another purpose must still start an agent.
func (v *validator) site() {
	t := v.root.Get("site")
	if _, ok := readSite(t); ok || t.IsNull() {
		return
	}
	what := "contains a control character or invalid UTF-8"
	if !t.IsScalar() {
		what = "is " + t.Kind.String() + ", not a single name"
	}
	v.drop("site")
	v.append(problemAt(t.Pos, Warning, "site", what+", so this member has no site", "write one name, for example `site: east`"))
}

// crossSite returns synchronous_cross_site, which is empty for any.
func (r reader) crossSite() events.CrossSite {
	if value := events.CrossSite(r.word("synchronous_cross_site")); value != events.CrossSiteAny {
		return value
	}
	return ""
}

// crossSiteIsSwitch reports whether synchronous_cross_site is a boolean. Releases without sites ran with that, and it names no
// policy that could be lost. So it gets a warning, and a former policy stays in effect.
func crossSiteIsSwitch(t *yamltree.Node) bool {
	_, is := readBool(t.At("synchronous_cross_site"))
	return is
}

// checkCrossSite refuses a misspelled synchronous_cross_site in synchronous mode, where the default would drop the requested
// protection. Otherwise the setting has no effect, and the table's warning is enough.
func checkCrossSite(t *yamltree.Node, prefix string) []Problem {
	const path = "synchronous_cross_site"
	row, _ := dynamicIndex.row(path)
	value := t.At(path)
	if value.IsNull() || crossSiteIsSwitch(t) || decodeDynamic(t).SynchronousMode == "off" {
		return nil
	}
	if _, ok := readEnum(row, value); ok {
		return nil
	}
	return []Problem{problemWith(value, Error, prefix+path,
		"is invalid: the synchronous standbys could be in any site", "use one of: "+strings.Join(row.enum, ", "))}
}
