package live

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/pgregent/regent/internal/sandbox"
)

// dataVerbs replace a member's data directory behind its agent's back.
func dataVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "take a snapshot of NODE", do: takeSnapshot,
			Doc: "Freezes the member's PostgreSQL, copies the data directory, and thaws PostgreSQL."},
		{Kinds: on, Form: "put the snapshot of NODE back", do: putSnapshotBack,
			Doc: "Replaces the data directory with the copy. The node must be down."},
		{Kinds: on, Form: "remove the data of NODE", Doc: "Deletes the data directory, as if the disk were new. The node must be down.",
			do: func(_ context.Context, r *run, a []string) error { return r.at(a[0], removeData) }},
	}
}

func snapshotOf(n *sandbox.Node) string {
	return filepath.Join(filepath.Dir(n.ConfigFile()), "snapshot")
}

func takeSnapshot(ctx context.Context, r *run, a []string) error {
	server := []string{string(sandbox.Server), a[0]}
	return r.at(a[0], func(n *sandbox.Node) error {
		if err := os.RemoveAll(snapshotOf(n)); err != nil {
			return fmt.Errorf("remove the last snapshot: %w", err)
		}
		if err := freeze(ctx, r, server); err != nil {
			return err
		}
		out, failed := exec.CommandContext(ctx, "cp", "-a", n.DataDir(), snapshotOf(n)).CombinedOutput()
		if err := thaw(ctx, r, server); err != nil {
			return err
		}
		if failed != nil {
			return fmt.Errorf("copy the data directory: %w: %s", failed, out)
		}
		return nil
	})
}

func putSnapshotBack(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		if _, err := os.Stat(snapshotOf(n)); err != nil {
			return fmt.Errorf("%s has no snapshot: %w", n.Name(), err)
		}
		if err := removeData(n); err != nil {
			return err
		}
		return os.Rename(snapshotOf(n), n.DataDir())
	})
}

func removeData(n *sandbox.Node) error {
	if _, runs := n.AgentPID(); runs || len(n.Servers()) > 0 {
		return fmt.Errorf("%s is not down", n.Name())
	}
	return os.RemoveAll(n.DataDir())
}
