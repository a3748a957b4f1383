// Package reworded keeps the scripts of earlier releases working after Regent's messages were reworded.
package reworded

import "strings"

// present maps the texts that the scripts of a release wait for to what Regent says in their place today.
var present = map[string]string{
	"our history forked off":              "the local history has diverged: ",
	"the disk of the raft folder is full": "the disk of the raft directory is full",
	"for nobody: by_hand":                 ": by_hand",

	"dropped logical slots that held WAL on this standby for nobody": "dropped unused logical slots that retained WAL on this standby",
	"Unused logical slots that retain WAL on the standby":            "Unused slots that retain WAL on the standby",
}

// Mentions reports whether Regent's output has a script's text, in the script's words or in today's.
func Mentions(output, text string) bool {
	today, was := present[text]
	return strings.Contains(output, text) || was && strings.Contains(output, today)
}
