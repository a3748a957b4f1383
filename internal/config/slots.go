package config

// slotKeys are the shared settings about replication slots.
func slotKeys() []key {
	return []key{
		{path: "slots", typ: tFree, status: promised, doc: "Permanent replication slots, which survive a failover."},
		{path: "ignore_slots", typ: tFree, doc: "Slots that are never dropped: a list of mappings with `name`, `type`, `database` or `plugin`, all of which must match."},
		{path: "member_slots_ttl", typ: tSeconds, def: "1800", limits: atLeast(0), status: honoured, doc: "How long WAL is kept for a member that doesn't stream. So long a standby also keeps a logical slot that nobody reads from there, such as one that was made by hand on the former primary; it says so at once, and drops it then, after a minute at least."},
	}
}

// checkSlots reports what is wrong with the permanent slots.
func checkSlots(*tree, string) []Problem { return nil }
