package live

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pgregent/regent/internal/sandbox"
)

// dataVerbs replace a member's data directory behind its agent's back.
func dataVerbs() []Verb {
	return []Verb{
		{Form: "take a snapshot of NODE", do: takeSnapshot,
			Doc: "Freezes the member's PostgreSQL, copies the data directory, and thaws PostgreSQL."},
		{Form: "put the snapshot of NODE back", do: putSnapshotBack,
			Doc: "Replaces the data directory with the copy. The node must be down."},
		{Form: "remove the data of NODE", Doc: "Deletes the data directory, as if the disk were new. The node must be down.",
			do: func(c call) error { return removeData(c.node) }},
	}
}

func snapshotOf(n *sandbox.Node) string {
	return filepath.Join(filepath.Dir(n.ConfigFile()), "snapshot")
}

func takeSnapshot(c call) error {
	c.part = sandbox.Server
	if err := os.RemoveAll(snapshotOf(c.node)); err != nil {
		return fmt.Errorf("remove the last snapshot: %w", err)
	}
	if err := freeze(c); err != nil {
		return err
	}
	out, failed := exec.CommandContext(c.ctx, "cp", "-a", c.node.DataDir(), snapshotOf(c.node)).CombinedOutput()
	if err := thaw(c); err != nil {
		return err
	}
	if failed != nil {
		return fmt.Errorf("copy the data directory: %w: %s", failed, out)
	}
	return nil
}

func putSnapshotBack(c call) error {
	if _, err := os.Stat(snapshotOf(c.node)); err != nil {
		return fmt.Errorf("%s has no snapshot: %w", c.node.Name(), err)
	}
	if err := removeData(c.node); err != nil {
		return err
	}
	return os.Rename(snapshotOf(c.node), c.node.DataDir())
}

func removeData(n *sandbox.Node) error {
	if _, runs := n.AgentPID(); runs || len(n.Servers()) > 0 {
		return fmt.Errorf("%s is not down", n.Name())
	}
	return os.RemoveAll(n.DataDir())
}
