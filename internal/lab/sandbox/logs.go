package sandbox

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Tail returns the last lines of the agent's log, for reports.
func (n *Node) Tail(lines int) string {
	all := logLines(n.LogFile())
	return strings.Join(all[max(0, len(all)-lines):], "\n")
}

// LastLogged returns the agent's last decision and the last line of PostgreSQL's log. They tell where a member is stuck.
func (n *Node) LastLogged() (agent, postgres string) {
	server := logLines(filepath.Join(n.RunDir(), "postgresql.log"))
	for _, line := range slices.Backward(logLines(n.LogFile())) {
		if strings.Contains(line, " phase=") {
			return line, server[len(server)-1]
		}
	}
	return n.Tail(1), server[len(server)-1]
}

// logLines returns at least one line. If the file can't be read, that is the error.
func logLines(file string) []string {
	content, err := os.ReadFile(file)
	if err != nil {
		return []string{err.Error()}
	}
	return strings.Split(strings.TrimSpace(string(content)), "\n")
}
