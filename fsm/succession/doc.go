// Package succession decides who may lead, and who goes first. It is pure: the state machine, the REST API and the command line
// pass in what they know.
//
// The decisions are ordered tables. The first row that applies decides, so the order is part of the safety argument. Each row
// names its rules in docs/dev/SAFETY.md. A row that makes a member wait also says how that ends (ending.go).
//
//	eligible.go  May this member lead at all? ways.go lists the ways to leadership, which all pass this table.
//	race.go      The peers have answered. Must it leave the lock to another member, or wait?
//	rank.go      Among equals, who goes first?
//	handover.go  To whom can a leader hand over?
//	rolling.go   To whom does a rolling restart switch over?
//
// The longer conditions of the rows are in sync.go (the sync key and votes), unreachable.go (members whose position isn't known),
// restored.go (replaced data that has all commits), rogue_timeline.go (a standby that was promoted by hand),
// store_loss.go (a store that has lost its keys) and catchup.go (members that are ahead and don't lead). request.go checks a
// switchover or failover request, and remote.go the promotion of a standby cluster.
//
// None of this takes the lock. That is a guarded write to the store (S14), which only one member can win.
package succession
