package pyfmt

import (
	"strings"
	"time"
)

// ISOTime formats a time as Python's isoformat does.
func ISOTime(t time.Time) string { return t.Format("2006-01-02T15:04:05.999999-07:00") }

// ParseTime reads the unambiguous forms of ISO 8601. zoned reports whether the text has a time zone. Without one, the
// time is in the given zone.
func ParseTime(text string, zone *time.Location) (at time.Time, zoned, ok bool) {
	text = strings.TrimSpace(text)
	if i := strings.IndexAny(text, "Tt"); i == len("2006-01-02") {
		text = text[:i] + " " + text[i+1:]
	}
	for _, utc := range []string{" UTC", " GMT", " Z", "z"} {
		if rest, found := strings.CutSuffix(text, utc); found {
			text = rest + "Z"
		}
	}
	for _, clock := range []string{"2006-01-02 15:04:05", "2006-01-02 15:04", "2006-01-02 15", "2006-01-02"} {
		for _, offset := range []string{"Z07:00", "Z0700", "-07", " -07:00", " -0700", " -07", ""} {
			if t, err := time.ParseInLocation(clock+offset, text, zone); err == nil {
				return t, offset != "", true
			}
		}
	}
	return time.Time{}, false, false
}
