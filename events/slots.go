package events

// SlotState is a replication slot.
type SlotState struct {
	Name       string `json:"name"`
	Type       string `json:"type"`
	Active     bool   `json:"active,omitempty"`
	RestartLSN LSN    `json:"restart_lsn,omitempty"`
	// Lost: the server has given it up, and WAL that it stood for is gone.
	Lost bool `json:"lost,omitempty"`
	// Database and Plugin of a logical slot.
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
	// Synced: PostgreSQL itself keeps it like the primary's slot of that name (since 17).
	Synced bool `json:"synced,omitempty"`
}

// SlotMatch names slots by their properties. An empty one matches any.
type SlotMatch struct {
	Name     string `json:"name,omitempty"`
	Type     string `json:"type,omitempty"`
	Database string `json:"database,omitempty"`
	Plugin   string `json:"plugin,omitempty"`
}

// Matches reports whether all properties that are given are the slot's.
func (m SlotMatch) Matches(s SlotState) bool {
	is := func(want, have string) bool { return want == "" || want == have }
	return is(m.Name, s.Name) && is(m.Type, s.Type) && is(m.Database, s.Database) && is(m.Plugin, s.Plugin)
}

// PermanentSlot is an entry of the setting "slots": one that outlives a fail-over.
type PermanentSlot struct {
	Name string `json:"name"`
}
