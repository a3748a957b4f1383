package install

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"

	"github.com/pgregent/regent/internal/provision/plan"
)

// trialDir has the files while they are checked. It is in memory, and only root can create it.
const trialDir = "/run/regent-join"

// stage writes the files for a trial.
func (j *join) stage(facts plan.Facts) (tree, error) {
	t := tree{root: trialDir, postgres: j.host.postgres}
	files, err := plan.Render(j.Bundle, facts, trialDir)
	if err == nil {
		err = errors.Join(os.RemoveAll(trialDir), os.Mkdir(trialDir, 0o700), os.Chmod(trialDir, 0o755))
	}
	for _, f := range files {
		if err == nil {
			err = t.write(f)
		}
	}
	return t, err
}

// include is the option with which pgBackRest reads this tree's files.
func (t tree) include() string { return "--config-include-path=" + t.path(plan.PgBackRestDir) }

// running reports whether the host's unit is known to run.
func (j *join) running(ctx context.Context) bool {
	active, _ := isActive(ctx, j.unit())
	return active
}

// tryAgent runs `regent agent --check` as the agent's user. A running server is left to the agent's reload, because the
// check logs in, and so would refuse the renewal of an expired certificate.
func (j *join) tryAgent(ctx context.Context) error {
	if j.running(ctx) || exists(filepath.Join(j.facts.DataDir, "postmaster.pid")) || j.verdictOn(plan.MemberFile) >= edited {
		return nil
	}
	if (!j.facts.Restore || j.facts.Clones) && !exists(filepath.Join(j.facts.BinDir, "psql")) {
		return fmt.Errorf("%s lacks psql: install PostgreSQL's client package", j.facts.BinDir)
	}
	t, err := j.stage(j.facts)
	if err != nil {
		return err
	}
	if _, err := run(ctx, j.host.postgres, "regent", "agent", "--check", t.path(plan.MemberFile)); err != nil {
		said := strings.TrimPrefix(strings.ReplaceAll(err.Error(), trialDir, ""), "Error: ")
		return fmt.Errorf("the agent would not start on this host:\n%s\nOptions of `regent init` change the ports, "+
			"and --data-dir and --bin-dir the directories", said)
	}
	return nil
}

func (j *join) checkWitness(ctx context.Context) error {
	if j.running(ctx) {
		return nil
	}
	listener, err := net.Listen("tcp", j.Host().At(j.Cluster.Ports.Raft))
	if err != nil {
		return fmt.Errorf("the witness cannot use its port: %w", err)
	}
	return listener.Close()
}
