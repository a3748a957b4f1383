// Package wire translates between the state machine and the other parties: it builds every transaction that an agent
// sends to the DCS, and it reads another member's answer to GET /patroni.
//
// The agent and the simulator in the tests of package fsm both call it, so the simulations check the guards that ship.
// It reads no clock, and opens no file or connection. The table in guards_test.go states every guard of every write.
package wire
