package events

import (
	"encoding/hex"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MaxStandbyName is how many bytes of an application_name PostgreSQL keeps.
const MaxStandbyName = 63

// StandbyName returns the application_name under which a member streams, and by which commits wait for it. PostgreSQL
// replaces non-ASCII bytes with question marks, so these are percent-encoded as in a URL.
func StandbyName(n NodeName) string {
	var b strings.Builder
	for i := range len(n) {
		if _, read := escaped(string(n[i:])); n[i] >= utf8.RuneSelf || read {
			fmt.Fprintf(&b, "%%%02X", n[i])
		} else {
			b.WriteByte(n[i])
		}
	}
	return b.String()
}

// WhyNeverSync says why a member of that name can't be a synchronous standby, as in "its name …"; empty: it can.
// Such a name would come back as another one from the sync key, synchronous_standby_names or pg_stat_replication.
func WhyNeverSync(n NodeName) string {
	switch name := string(n); {
	case !utf8.ValidString(name):
		return "is not valid UTF-8, which the DCS needs"
	case strings.ContainsFunc(name, unicode.IsControl):
		return "contains a control character, which PostgreSQL replaces in application_name"
	case strings.Contains(name, ","):
		return "contains a comma, which separates the names in the sync key"
	case strings.TrimSpace(name) != name:
		return "begins or ends with a space, which the sync key drops"
	case name == "*":
		return "stands for any standby in synchronous_standby_names"
	case strings.EqualFold(name, SyncHolder):
		return "is reserved for strict synchronous mode"
	case len(StandbyName(n)) > MaxStandbyName:
		return fmt.Sprintf("is too long: it makes %d bytes, and PostgreSQL takes %d", len(StandbyName(n)), MaxStandbyName)
	}
	return ""
}

// MemberOfStandby is the inverse of StandbyName.
func MemberOfStandby(name string) NodeName {
	var b strings.Builder
	for i := 0; i < len(name); i++ {
		c, read := escaped(name[i:])
		if read {
			i += 2
		} else {
			c = name[i]
		}
		b.WriteByte(c)
	}
	return NodeName(b.String())
}

// escaped reads a byte that StandbyName has written, at the beginning of text. Other names may
// have percent signs too, and stay as they are.
func escaped(text string) (c byte, ok bool) {
	if len(text) < 3 || text[0] != '%' {
		return 0, false
	}
	b, err := hex.DecodeString(text[1:3])
	if err != nil || b[0] < utf8.RuneSelf && b[0] != '%' {
		return 0, false
	}
	return b[0], true
}
