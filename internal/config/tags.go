package config

import (
	"sort"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// decodeTags reads the tags and their published form. It resolves NoFailover and NoSync: an explicit nofailover
// overrides failover_priority, and otherwise a priority of 0 or less means nofailover. A flag that is neither true nor
// false counts as set, as it does for the members that read it from the store. Raw is nil if nothing is published.
func decodeTags(t *yamltree.Node) events.Tags {
	tags := events.Tags{
		NoFailover:       truthy(t.Get("nofailover")),
		FailoverPriority: 1,
		NoLoadBalance:    truthy(t.Get("noloadbalance")),
		CloneFrom:        truthy(t.Get("clonefrom")),
		NoSync:           truthy(t.Get("nosync")),
		NoStream:         truthy(t.Get("nostream")),
		ReplicateFrom:    events.NodeName(str(t.Get("replicatefrom"), "")),
	}
	if n, ok := readInt(t.Get("failover_priority")); ok {
		tags.FailoverPriority = int(max(min(n, 1<<30), -1<<30))
		if t.Get("nofailover").IsNull() && n <= 0 {
			tags.NoFailover = true
		}
	}
	if n, ok := readInt(t.Get("sync_priority")); ok {
		tags.SyncPriority = int(max(min(n, 1<<30), 0))
		if t.Get("nosync").IsNull() && n <= 0 {
			tags.NoSync = true
		}
	}
	tags.Raw = publishedTags(t)
	return tags
}

// publishedTags filters as Patroni does: known tags at a false value are hidden, unless
// the priority that they contradict is there too. Values keep their type.
func publishedTags(t *yamltree.Node) []byte {
	out := yamltree.NewMap(t.Position())
	for _, e := range t.Entries() {
		switch e.Key {
		case "clonefrom", "noloadbalance", "nostream", "nofailover", "nosync":
			partner := map[string]string{"nofailover": "failover_priority", "nosync": "sync_priority"}[e.Key]
			if !truthy(e.Value) && (partner == "" || t.Get(partner) == nil) {
				continue
			}
		}
		out.Set(e.Key, e.Pos, e.Value)
	}
	if len(out.Keys) == 0 {
		return nil
	}
	sort.Slice(out.Keys, func(i, j int) bool { return out.Keys[i].Key < out.Keys[j].Key })
	return out.JSON()
}

// truthy is Python's truth test, except that the words for false count as false.
func truthy(t *yamltree.Node) bool {
	if t.IsNull() {
		return false
	}
	if b, ok := readBool(t); ok {
		return b
	}
	n, isNumber := readNumber(t)
	return hasContent(t) && !(isNumber && n == 0)
}

// checkTags warns of tags that contradict each other.
func checkTags(t *yamltree.Node) []Problem {
	var problems []Problem
	for _, pair := range []struct{ flag, priority string }{{"nofailover", "failover_priority"}, {"nosync", "sync_priority"}} {
		flag, okFlag := readBool(t.Get(pair.flag))
		n, okPriority := readInt(t.Get(pair.priority))
		if !okFlag || !okPriority || flag == (n <= 0) {
			continue
		}
		p := problemAt(t.Get(pair.flag).Pos, Warning, "tags."+pair.flag,
			"contradicts "+pair.priority+": "+strconv.FormatInt(n, 10)+"; "+pair.flag+" counts", "remove one of the two")
		p.Value = strings.ToLower(t.Get(pair.flag).PyString())
		problems = append(problems, p)
	}
	return problems
}
