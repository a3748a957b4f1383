// Package story explains an agent's journal: what happened, what the agent decided, and why.
//
//	journal records ─▶ Read ─▶ Chapter: event + decision (journaled, and recomputed)
//	                                │
//	                                └─▶ Line, Why: text
//
// The journal is authoritative. Recomputing a decision only adds the rejected alternatives, which a journal doesn't
// keep. If the two differ, because another version wrote the journal, the journal's text is shown. The package only
// reads, and may do so while an agent writes.
//
// In its names, a "fact" is a journaled event, and a "turn" is a change of phase.
package story
