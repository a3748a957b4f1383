package config

import (
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// slotKeys are the dynamic configuration's settings for replication slots.
func slotKeys() []key {
	return []key{
		{path: "slots", typ: tFree, doc: "Permanent replication slots, which survive a failover, by name. " +
			"Each has a `type` (`physical` or `logical`). A logical one has `database` and `plugin`. " +
			"With `cluster_type` (`primary` or `standby`), only that kind of cluster has the slot."},
		{
			path: "ignore_slots", typ: tFree,
			doc: "Slots that are never dropped: a list of mappings with `name`, `type`, `database` or `plugin`, all of which must match.",
		},
		{path: "manage_synchronized_standby_slots", typ: tBool, def: "false", status: honoured,
			doc: "In synchronous mode, consumers of logical `slots` get a change only when all synchronous standbys have it. " +
				"Needs PostgreSQL 17.7, 18.1 or later."},
		{path: "member_slots_ttl", typ: tSeconds, def: "1800", limits: atLeast(0), status: honoured,
			doc: "How long WAL is retained for a member whose key is gone. With 0, only the server that it streams from has a slot for it. " +
				"A logical slot that nobody reads on a standby is reported at once, and dropped after this time, but not before a minute. " +
				"So is a physical slot that is left from the member's time as the leader."},
	}
}

var slotName = regexp.MustCompile(`^[a-z0-9_]{1,63}$`)

// PermanentSlots returns the slots for this kind of cluster, sorted by name. unclear matches the slots whose entries
// are invalid, so that a typo doesn't cost a consumer its slot.
func (d Dynamic) PermanentSlots() (slots []events.PermanentSlot, unclear []events.SlotMatch) {
	all := d.root.Get("slots")
	if all.IsNull() || !d.UseSlots {
		return nil, nil
	}
	if !all.IsMap() && hasContent(all) {
		return nil, []events.SlotMatch{{}}
	}
	cluster := "primary"
	if followsRemote(d.root) {
		cluster = "standby"
	}
	for _, e := range all.Keys {
		switch slot, only, wrong := readSlot(e, ""); {
		case wrong == nil && (only == "" || only == cluster):
			slots = append(slots, slot)
		case wrong != nil && e.Key != "":
			unclear = append(unclear, events.SlotMatch{Name: e.Key})
		}
	}
	slices.SortFunc(slots, func(a, b events.PermanentSlot) int { return strings.Compare(a.Name, b.Name) })
	return slots, unclear
}

// readSlot reads an entry of slots. only is the kind of cluster that has the slot, or "" for both.
func readSlot(e yamltree.Entry, path string) (slot events.PermanentSlot, only string, wrong *Problem) {
	refuse := func(at yamltree.Pos, field, message, hint string) (events.PermanentSlot, string, *Problem) {
		p := problemAt(at, Warning, path+field, message+", so the slot isn't kept", hint)
		p.kind = unwritable
		return events.PermanentSlot{}, "", &p
	}
	if !slotName.MatchString(e.Key) {
		return refuse(e.Pos, "", "is not a valid slot name", "use up to 63 lower-case letters, digits and underscores")
	}
	if !e.Value.IsNull() && !e.Value.IsMap() && hasContent(e.Value) {
		return refuse(e.Pos, "", "is "+e.Value.Kind.String()+", not a mapping",
			"write type: physical, or type: logical with database and plugin")
	}
	said := map[string]string{}
	for _, field := range slotFields() {
		switch v := e.Value.Get(field); {
		case v.IsNull():
		case !v.IsScalar():
			return refuse(v.Position(), "."+field, "is "+v.Kind.String(), "write one word")
		default:
			said[field] = v.PyString()
		}
	}
	slot, only = events.PermanentSlot{Name: e.Key, Database: said["database"], Plugin: said["plugin"]}, said["cluster_type"]
	switch typ := said["type"]; {
	case only != "" && only != "primary" && only != "standby":
		return refuse(e.Value.KeyPos("cluster_type"), ".cluster_type",
			"is neither primary nor standby", "leave it out for a slot that both kinds of cluster have")
	case typ == events.SlotPhysical, typ == "" && slot.Database+slot.Plugin == "":
		return events.PermanentSlot{Name: e.Key}, only, nil
	case typ != "" && typ != events.SlotLogical:
		return refuse(e.Value.KeyPos("type"), ".type", "is neither physical nor logical", "write one of the two")
	case slot.Database == "" || slot.Plugin == "":
		return refuse(e.Pos, "", "is logical and lacks database or plugin", "name both, such as database: shop and plugin: pgoutput")
	case only == "standby":
		return refuse(e.Value.KeyPos("cluster_type"), ".cluster_type",
			"names a standby cluster, which has no logical slots", "leave it out")
	}
	return slot, "primary", nil
}

func slotFields() []string { return []string{"type", "database", "plugin", "cluster_type"} }

// checkSlots reports problems of the permanent slots. Patroni runs with such entries, so they don't prevent a start. A
// change that introduces them is refused.
func checkSlots(t *yamltree.Node, prefix string) (problems []Problem) {
	all := t.Get("slots")
	if all.IsNull() || !hasContent(all) {
		return nil
	}
	if !all.IsMap() {
		p := problemAt(all.Position(), Warning, prefix+"slots", "is "+all.Kind.String()+", not a mapping, so no slot is kept or dropped",
			"write each slot's name, and below it type, database and plugin")
		p.kind = unwritable
		return []Problem{p}
	}
	if !decodeDynamic(t).UseSlots {
		p := problemAt(t.KeyPos("slots"), Warning, prefix+"slots",
			"are dropped while postgresql.use_slots is false", "set that to true, or remove the slots")
		p.kind = unwritable
		problems = append(problems, p)
	}
	level := t.At("postgresql.parameters.wal_level")
	for _, e := range all.Keys {
		path := prefix + "slots." + e.Key
		slot, _, wrong := readSlot(e, path)
		if wrong != nil {
			problems = append(problems, *wrong)
			continue
		}
		if slot.Logical() && (level.IsNull() || !strings.EqualFold(level.Text, "logical")) {
			problems = append(problems, problemAt(e.Pos, Warning, path, "can't be made before PostgreSQL 19 unless wal_level is logical",
				"set postgresql.parameters.wal_level to logical, and restart the members"))
		}
		if e.Value.IsNull() || len(problems) > mostNamed {
			continue
		}
		for _, field := range e.Value.Keys {
			if !slices.Contains(slotFields(), field.Key) || !slot.Logical() && (field.Key == "database" || field.Key == "plugin") {
				problems = append(problems, problemAt(field.Pos, Warning, path+"."+field.Key, "means nothing for this slot",
					"a slot has type and cluster_type, a logical one also database and plugin"))
			}
		}
	}
	return problems
}
