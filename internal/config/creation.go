package config

import (
	"strconv"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config/yamltree"
)

// Creation is the section regent.bootstrap. Its keys can't be in Patroni's section, which passes them on to a method.
type Creation struct {
	// Check is a command line that may forbid the creation of the cluster.
	Check string
	// Restore is the target of the bootstrap method. It is nil if the method has its own.
	Restore *events.RestoreOptions
	// DiscardWrites lets a recovery end at a gap in the archive.
	DiscardWrites bool
}

const creationSection = "regent.bootstrap"

func creationKeys() []key {
	return []key{
		{path: creationSection, typ: tSection, doc: "Additions to the section `bootstrap`. They apply only when the cluster is created."},
		{path: "regent.bootstrap.check", typ: tString, doc: "A command that runs before initdb or `bootstrap.method`. If it fails, " +
			"so does the bootstrap. Use it to make sure that no other cluster has used the WAL archive."},
		{path: "regent.bootstrap.restore_to", typ: tString, doc: "`latest`, or a time with its offset, such as `\"2026-12-24 10:00:00+01\"`. " +
			"`bootstrap.method` then restores another cluster's backup as [`regent restore`](../restore.md) would: Regent chooses the " +
			"backup and the timeline, and fails at a gap in the archive. A later `regent restore` does not use that method."},
		{path: "regent.bootstrap.restore_timeline", typ: tInt, doc: "The timeline that `restore_to` follows, if the archive has two histories."},
		{path: "regent.bootstrap.detach_subscriptions", typ: tBool, def: "false", doc: "With `restore_to`, disables all subscriptions and " +
			"clears their `slot_name`, so that a copy takes no changes away from the original."},
		{path: "regent.bootstrap.discard_writes", typ: tBool, def: "false", doc: "Creates the cluster even if the archive has a gap, " +
			"**without all later writes**."},
	}
}

func decodeCreation(root *yamltree.Node, wrong func(key, message, hint string)) Creation {
	r := reader{localIndex, root.At(creationSection), creationSection}
	c, to := Creation{Check: r.text("check"), DiscardWrites: r.boolean("discard_writes")}, r.text("restore_to")
	timeline := r.text("restore_timeline")
	if n, err := strconv.ParseUint(timeline, 10, 32); timeline != "" && (to == "" || err != nil || n == 0) {
		wrong("restore_timeline", "must be the number of a timeline, and needs restore_to", "correct it, or remove this key")
	}
	if to == "" && r.boolean("detach_subscriptions") {
		wrong("detach_subscriptions", "needs restore_to", "add that, or remove this key")
	}
	if to == "" {
		return c
	}
	if str(root.At("bootstrap.method"), "initdb") == "initdb" {
		wrong("restore_to", "needs a bootstrap.method that restores a backup", "add one, or remove this key")
	}
	c.Restore = &events.RestoreOptions{Timeline: timeline, Detach: r.boolean("detach_subscriptions")}
	if to == "latest" {
		return c
	}
	c.Restore.By = "time"
	if at, ok := ParseRestoreTime(to); ok {
		c.Restore.Target = at.UTC().Format(events.TargetTimeLayout)
	} else {
		wrong("restore_to", "is neither `latest` nor a time with its offset", `write it like "2026-12-24 10:00:00+01"`)
	}
	return c
}

// ParseRestoreTime reads a time as regent.bootstrap.restore_to takes it.
func ParseRestoreTime(text string) (at time.Time, ok bool) {
	for _, day := range []string{"2006-01-02 ", "2006-01-02T"} {
		for _, offset := range []string{"Z07", "Z07:00", "Z0700"} {
			if at, err := time.Parse(day+time.TimeOnly+offset, text); err == nil {
				return at, true
			}
		}
	}
	return at, false
}
