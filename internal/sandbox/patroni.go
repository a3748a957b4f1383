package sandbox

import (
	"fmt"
	"os/exec"
	"path/filepath"
)

// Program is what runs as a node's agent.
type Program string

// The programs that a node can run. All read the same file.
const (
	Regent  Program = "regent"
	Patroni Program = "patroni"
	// Former is the Regent of an earlier release.
	Former Program = "former"
)

// RunAs selects the program for the next start of the node's agent.
func (n *Node) RunAs(p Program) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.program = p
}

// Program returns what the node's agent is, or will be when it is started.
func (n *Node) Program() Program {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.program
}

// command builds the agent's command. The caller holds mu.
func (n *Node) command() *exec.Cmd {
	switch n.program {
	case Patroni:
		return exec.Command(n.c.opt.Patroni, n.ConfigFile())
	case Former:
		return exec.Command(filepath.Join(n.c.opt.Former, "regent"), "agent", n.ConfigFile())
	default:
		return exec.Command(filepath.Join(n.c.opt.Bin, "regent"), "agent", n.ConfigFile())
	}
}

// patroniSettings returns lines for the postgresql section that give each Patroni its own password file. By default all
// would share one in the home directory.
func (n *Node) patroniSettings() string {
	if n.c.opt.Patroni == "" {
		return ""
	}
	return fmt.Sprintf("  pgpass: %s/pgpass\n", n.dir)
}
