// Package cli is the operator's command tree. Root joins the groups of commands, and Execute runs one call and turns its
// error into an exit code. Shell completion, examples and the generated reference are here too.
//
//	patronictl   the commands that Patroni's patronictl has too
//	cutover      pg-upgrade, restore
//	store        raft, dcs, end-lease
//	inspect      why, top, journal, incident, support-bundle, fsm, doctor, slots
//	setup        init, apply, join
//	configfile   config validate, explain, generate
//	cmdline      what they share
//
// Names, prompts, tables, channels and exit codes are those of Patroni's patronictl,
// because scripts answer its prompts and read its tables. Prompts, tables and results
// go to stdout, errors and warnings to stderr; 0 is success, 1 an error, 2 wrong usage.
// A refused request is an error for regent, and none under the name patronictl.
//
// The scripts in testdata/scripts test the commands through this tree.
package cli
