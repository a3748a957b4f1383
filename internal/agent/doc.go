// Package agent is the imperative shell around the state machine of package fsm.
//
//	sensors ──▶ mailbox ──▶ loop: journal ▶ Step ▶ journal ──▶ executors
//	 store watch   (coalesces        │                          store, PostgreSQL (one
//	 keeper         observations)    ▼                          lane), peers, timer
//	 PostgreSQL                  snapshots                          │
//	 operators ◀──── REST, logs ◀────┘              outcomes ───────┴──▶ mailbox
//
// One goroutine, the loop, owns the state machine's state, so the state needs no lock. Sensors turn what happens
// outside into events, and executors turn actions into calls. Packages dcs and pgmgr therefore never see an event, and
// fsm never sees a connection.
//
// Every call that leaves the process has a deadline. An action that is safe only under the lease gets a context that
// ends at the local lease deadline (fsm.Ordered.Until).
package agent
