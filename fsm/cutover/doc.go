// Package cutover decides the steps of a major upgrade or a restore, which replace the data of the whole cluster.
//
// One key in the store, the [Record], names the current generation of the data and the change that is under way. The
// operator's command only writes decisions into it. The agents do the work, so nothing depends on the command staying
// alive.
//
//	proposed ─▶ stopping ─▶ building ─▶ starting ─▶ serving ─▶ finished
//	               ▲ │         │           ▲ │         │
//	               │ └─────────┼─ back ────┘ │         │
//	               └───────────┴─────────────┴─────────┘ revert
//
// [Next] computes a member's next [Step] from its [Situation]: the record, the member's own [Note], and what it
// observes. Every step can be repeated, so an agent that was killed continues where it was. transitions.go has the
// changes that agents make to the record, and operator.go those that the commands make. internal/cutover carries the
// steps out and journals them.
//
// The package is pure. Its safety rules are S48 to S52.
package cutover
