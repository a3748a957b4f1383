package config

import "strings"

// Closest returns the name that a misspelt word probably stands for, or "". Case, dashes and underscores don't count.
func Closest(word string, names []string) (best string) {
	word, fewest := bare(word), 3
	for _, name := range names {
		if other := bare(name); max(len(word)-len(other), len(other)-len(word)) < fewest {
			if d := distance(word, other); d < fewest && d*3 <= len(other) {
				best, fewest = name, d
			}
		}
	}
	return best
}

var noSeparators = strings.NewReplacer("-", "", "_", "", ".", "", " ", "")

func bare(name string) string { return noSeparators.Replace(strings.ToLower(name)) }

// MeantTag returns the tag with a meaning that a name is, or is a misspelling of, or else "". Any other name is a valid
// custom tag, so this is stricter than Closest: async, upstream and failover are not taken for nosync, nostream and nofailover.
func MeantTag(name string) string {
	tag := Closest(name, localIndex.children("tags"))
	if tag == "" || distance(bare(name), bare(tag)) > 1 && (len(tag) < 10 || "no"+bare(name) == tag) {
		return ""
	}
	return tag
}

// IsParameter reports whether some version of PostgreSQL has a parameter of this name.
func IsParameter(name string) bool { return isServerSetting(name) }
