package install

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// A repository that the backups have left looks like that of a cluster that was lost at that moment. An older copy of the plan
// would restore it, without all later writes. So a file there says where they went.

func movedFile(c plan.Cluster) string { return c.Stanza() + ".moved" }

// markMoved writes that file to the former repository, and removes it from the present one, to which a move may have gone back.
func (j *join) markMoved(ctx context.Context) error {
	if _, err := j.pgbackrest(ctx, "--repo=1", "repo-rm", movedFile(j.Cluster)); err != nil {
		return err
	}
	if former, _ := nolink.Read(formerFile(j.Cluster)); len(former) == 0 { // it is given up, or EndMove has run
		return nil
	}
	text := fmt.Sprintf("The backups have moved to %s at %s", j.Cluster.Backups.To, time.Now().UTC().Format(time.DateTime+"-07"))
	_, err := run(ctx, j.host.postgres, "sh", "-c", `echo "$0" | pgbackrest "$@"`, text,
		"--stanza="+j.Cluster.Stanza(), "--io-timeout=10", "--repo=4", "--raw", "repo-put", movedFile(j.Cluster))
	if err != nil {
		return fmt.Errorf("note the move in the former repository: %w\nIf that is gone for good, empty %s on all members",
			err, formerFile(j.Cluster))
	}
	return nil
}

// checkNotMoved refuses to restore the end of such a repository. config is pgBackRest's option for the files to read.
func (j *join) checkNotMoved(ctx context.Context, config string) error {
	file := movedFile(j.Cluster)
	names, err := j.pgbackrest(ctx, config, "--repo=1", "repo-ls")
	if err != nil || !strings.Contains("\n"+names, "\n"+file+"\n") {
		return err
	}
	text, _ := j.pgbackrest(ctx, config, "--repo=1", "--raw", "repo-get", file) // it only adds to the message
	return fmt.Errorf("%s lacks the latest writes of %s, because this plan is outdated. %.300s.\nUse the plan from after the move. "+
		"To lose all writes since then, delete the file %s there", j.Cluster.Backups.To, j.Cluster.Stanza(), strings.TrimSpace(text), file)
}
