package config

import (
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// longest is the maximum for ttl, loop_wait and retry_timeout. With a ttl that was meant in milliseconds, a dead
// primary would go unnoticed for hours.
const longest = time.Hour

// Meaningless returns an error if a change introduces invalid values into the dynamic configuration. An agent would
// replace such a value with another, while the operator believes that it applies. Values that were already invalid
// don't block a change.
func Meaningless(before, after json.RawMessage) error {
	if yamltree.CheckSize(after, before) != nil {
		return nil // Introduced reports that
	}
	var found Problems
	was, now := readShared(before), readShared(after)
	harmless := crossSiteIsSwitch(now) && decodeDynamic(was).CrossSite == ""
	for _, p := range Introduced(before, after) {
		if (p.kind == wrongKind || p.kind == replaced) && !(harmless && p.Path == "synchronous_cross_site") {
			p.Hint, _, _ = strings.Cut(p.Hint, "; until then") // no default is used, because nothing is written
			found = append(found, p)
		}
	}
	for _, path := range []string{"ttl", "loop_wait", "retry_timeout"} {
		v := now.Get(path)
		old, had := readSeconds(was.Get(path))
		d, ok := readSeconds(v)
		if !ok || had && old == d || d > 0 && d <= longest {
			continue
		}
		p := problemAt(yamltree.Pos{}, Error, path,
			fmt.Sprintf("is out of bounds, it must be more than 0 and at most %v", longest), "write a number of seconds")
		p.Value = v.Display()
		found = append(found, p)
	}
	old := map[string]bool{}
	unprintableKeys(was, nil, func(path string) { old[path] = true })
	unprintableKeys(now, nil, func(path string) {
		if !old[path] {
			found = append(found,
				problemAt(yamltree.Pos{}, Error, strconv.Quote(path), "has a control character in its name", "write the name on one line"))
		}
	})
	if len(found) == 0 {
		return nil
	}
	return fmt.Errorf("nothing was changed:\n%w", found)
}

func readShared(raw json.RawMessage) *yamltree.Node {
	t, err := parseMapping(raw)
	if err != nil {
		return yamltree.NewMap(yamltree.Pos{})
	}
	return t
}

// unprintableKeys finds the keys that would break a line of a log.
func unprintableKeys(t *yamltree.Node, path []string, found func(path string)) {
	if t == nil {
		return
	}
	for _, item := range t.List {
		unprintableKeys(item, path, found)
	}
	for _, e := range t.Keys {
		full := append(path, e.Key[:min(len(e.Key), 100)]) // the name is repeated for each key below it
		if strings.ContainsFunc(e.Key, unicode.IsControl) {
			found(strings.Join(full[max(len(full)-5, 0):], "."))
			continue
		}
		unprintableKeys(e.Value, full, found)
	}
}
