// Package changeover puts other data in the place of a whole cluster's: that of a major upgrade, or a restored backup.
//
// One key of the store, the [Record], names the generation of data that counts and the change that is under way. The
// operator's command only writes wishes into it; the agents do the work, so nothing depends on the command staying alive.
//
//	proposed ─▶ stopping ─▶ building ─▶ starting ─▶ serving ─▶ finished
//	               ▲ │         │           ▲ │         │
//	               │ └─────────┼─ back ────┘ │         │
//	               └───────────┴─────────────┴─────────┘ revert
//
// What a member has to do is a pure function of the record and of its own [Note] (duty.go). Each duty can be repeated,
// so an agent that was killed goes on where it was. These rules carry the safety:
//
//   - The machine is shown no view in which its member is barred: while the data is replaced, or when its own is of
//     another generation. Without a view it takes no leader key; a try that is on its way fails, because the write that
//     bars also gives the config key a new version.
//   - Replicas' machines end first and their servers last, so that they have all that the primary wrote.
//   - Nothing is built or started while a leader key or a member key is left.
//   - Agents that know of no record are kept out by the system identifier: nobody's during the outage, and another after an
//     upgrade. After a restore only check_timeline or synchronous mode do that.
//   - Data that has served is put on a shelf, and only an operator's word deletes it.
//   - Members keep the newest record on their disks, and write it back to a store that has an older one or none.
package changeover
