// Package patronictl has the commands that Patroni's patronictl has too: list, switchover, edit-config, restart and so on.
// Their names, prompts, tables and exit codes are patronictl's, because scripts answer its prompts and read its tables.
package patronictl
