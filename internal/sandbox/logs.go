package sandbox

import (
	"os"
	"path/filepath"
	"regexp"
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

// bug matches what a Go program prints when it crashes, and what the agent logs about a bug of its own.
var bug = regexp.MustCompile(`(?m)^(panic: |fatal error: |WARNING: DATA RACE)|panicked|invariant violated`)

// Printed returns a command's output as a string, and keeps it for Bugs if the command has crashed. A caller that polls,
// or that expects a refusal, would not notice.
func (c *Cluster) Printed(out []byte) string {
	if at := bug.FindIndex(out); at != nil {
		c.crashedCommand.CompareAndSwap(nil, new("a command: "+string(out[at[0]:])))
	}
	return string(out)
}

// Bugs returns the first panic, data race or violated invariant in each log of an agent, keeper or witness. A process
// that crashes is restarted, so nothing else may show it.
func (c *Cluster) Bugs() (found []string) {
	if crash := c.crashedCommand.Load(); crash != nil {
		found = append(found, *crash)
	}
	var files []string
	for _, n := range c.nodes {
		files = append(files, n.LogFile(), filepath.Join(n.RunDir(), "keeper.log"))
	}
	for _, w := range c.witnesses {
		files = append(files, filepath.Join(w.dir, "witness.log"))
	}
	for _, file := range files {
		lines := logLines(file)
		if i := slices.IndexFunc(lines, bug.MatchString); i >= 0 {
			found = append(found, strings.TrimPrefix(file, c.opt.Dir+"/")+": "+lines[i])
		}
	}
	return found
}

// logLines returns at least one line. If the file can't be read, that is the error.
func logLines(file string) []string {
	content, err := os.ReadFile(file)
	if err != nil {
		return []string{err.Error()}
	}
	return strings.Split(strings.TrimSpace(string(content)), "\n")
}
