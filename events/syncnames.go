package events

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
)

// SyncNames is a value for synchronous_standby_names. With the zero value, commits wait for no standby.
type SyncNames struct {
	// Names are the standbys. Each commit waits for Any of them, or for all if Any is 0.
	Names []NodeName `json:"names,omitempty"`
	Any   int        `json:"any,omitempty"`
	// Hold makes commits block while Names is empty (strict mode).
	Hold bool `json:"hold,omitempty"`
	// Own is set if synchronous mode is off, so that the configured value applies.
	Own bool `json:"own,omitempty"`
}

// SyncHolder is the placeholder that strict mode waits for while there is no standby. No member may have this name. It
// is the same as Patroni's, so that Patroni's tools recognize it.
const SyncHolder = "__patroni_strict_sync_replica_placeholder__"

// Text returns the value of synchronous_standby_names. It does not cover Own.
func (n SyncNames) Text() string {
	names := slices.Clone(n.Names)
	if len(names) == 0 && n.Hold {
		names = []NodeName{SyncHolder}
	}
	slices.Sort(names)
	quoted := make([]string, len(names))
	for i, name := range names {
		quoted[i] = quoteSyncName(StandbyName(name))
	}
	switch {
	case len(quoted) == 0:
		return ""
	case n.Any > 0:
		return "ANY " + strconv.Itoa(n.Any) + " (" + strings.Join(quoted, ",") + ")"
	case len(quoted) == 1:
		return quoted[0]
	default:
		return strconv.Itoa(len(quoted)) + " (" + strings.Join(quoted, ",") + ")"
	}
}

// quoteSyncName quotes a name unless the setting's grammar takes it as it is.
func quoteSyncName(name string) string {
	plain := name != "" && !strings.EqualFold(name, "first") && !strings.EqualFold(name, "any")
	for i, r := range name {
		letter := r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r == '_'
		plain = plain && (letter || i > 0 && (r >= '0' && r <= '9' || r == '$'))
	}
	if plain {
		return name
	}
	return `"` + strings.ReplaceAll(name, `"`, `""`) + `"`
}

// ParseSyncNames parses synchronous_standby_names. names are the standbys that every commit waits for, and holds says
// whether commits wait at all. names is empty if any of several standbys will do, or the text can't be parsed.
func ParseSyncNames(text string) (names []NodeName, holds bool) {
	if n := ReadSyncNames(text); n.Any == 0 {
		names = n.Names
	}
	return names, strings.TrimSpace(text) != ""
}

// ReadSyncNames returns what a value of synchronous_standby_names guarantees. That is nothing if the text can't be
// parsed, or matches any standby. FIRST 2 of three standbys guarantees only as much as ANY 2.
func ReadSyncNames(text string) (out SyncNames) {
	all, numbered, rest := syncList(text)
	n, err := strconv.Atoi(cmp.Or(numbered, "1"))
	if err != nil || rest != "" || n < 1 || n > len(all) || slices.Contains(all, "*") {
		return out
	}
	for _, name := range all {
		if name != SyncHolder {
			out.Names = append(out.Names, MemberOfStandby(name))
		}
	}
	if n < len(all) {
		out.Any = n
	}
	return out
}

// syncList splits the value into the names, the number of synchronous standbys ("" if it is not given), and the rest
// that could not be parsed.
func syncList(text string) (all []string, number, rest string) {
	words, rest := syncWords(text)
	if len(words) > 0 && (strings.EqualFold(words[0], "first") || strings.EqualFold(words[0], "any")) {
		words = words[1:]
	}
	if len(words) > 1 && words[1] == "(" {
		if words[len(words)-1] != ")" {
			return nil, "", text
		}
		number, words = words[0], words[2:len(words)-1]
	}
	for i, w := range words {
		switch {
		case i%2 == 1 && w != ",", i%2 == 0 && strings.Contains(",()", w):
			return nil, "", text
		case i%2 == 0:
			all = append(all, strings.TrimPrefix(w, `"`))
		}
	}
	if len(words)%2 == 0 && len(words) > 0 {
		rest = text
	}
	return all, number, rest
}

// syncWords are the setting's words. A quoted one keeps its first quote, so that it isn't
// taken for a keyword.
func syncWords(text string) (words []string, rest string) {
	for text = strings.TrimSpace(text); text != ""; text = strings.TrimSpace(text) {
		switch end := strings.IndexAny(text, " \t\n,()\""); {
		case text[0] == '"':
			word, tail, ok := unquoteSyncName(text[1:])
			if !ok {
				return words, text
			}
			words, text = append(words, `"`+word), tail
		case end == 0:
			words, text = append(words, text[:1]), text[1:]
		case end < 0:
			words, text = append(words, text), ""
		default:
			words, text = append(words, text[:end]), text[end:]
		}
	}
	return words, ""
}

func unquoteSyncName(text string) (word, tail string, ok bool) {
	for {
		end := strings.IndexByte(text, '"')
		switch {
		case end < 0:
			return "", "", false
		case strings.HasPrefix(text[end:], `""`):
			word, text = word+text[:end+1], text[end+2:]
		default:
			return word + text[:end], text[end+1:], true
		}
	}
}
