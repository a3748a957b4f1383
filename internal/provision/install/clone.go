package install

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// clones reports whether the cluster has yet to be created from another one's backups. --restore is for its own.
func (j *join) clones() bool {
	return j.Original != nil && !j.Restore && !j.hasData() && !j.peers.created
}

// readOriginal checks that the user postgres can read the backups of a clone's original.
func (j *join) readOriginal(ctx context.Context) error {
	if !j.clones() {
		return nil
	}
	t, err := j.stage(plan.Facts{DataDir: "/nonexistent", SocketDir: "/tmp", Creates: true, Clones: true})
	if err != nil {
		return err
	}
	o, file := &join{Bundle: j.OfOriginal(), host: j.host}, "--config="+t.path(plan.OriginalFile)
	if o.repository, err = o.askRepository(ctx, file); err != nil {
		return err
	}
	if o.repository.backups == 0 {
		return fmt.Errorf("%s has no backup of the cluster %s: check that this host can read it", o.Cluster.Backups.To, o.Cluster.Stanza())
	}
	if j.Cluster.CloneOf.ToTime == "" {
		if err := o.checkNotMoved(ctx, file); err != nil {
			return err
		}
	}
	if err := o.readDynamic(ctx, file); err != nil {
		j.app.Errorf("Warning: the original's dynamic configuration cannot be read (%v). The clone gets the default max_connections.\n", err)
	}
	j.original = o.repository
	return nil
}

// limitsIn returns those parameters of a dynamic configuration that the data may depend on, such as max_prepared_transactions.
// Any other setting could name a server, a command or a library with workers of its own.
func limitsIn(dynamic string) map[string]string {
	var original struct {
		PostgreSQL struct{ Parameters map[string]json.RawMessage }
	}
	_ = json.Unmarshal([]byte(dynamic), &original) // then there are none
	limits := map[string]string{}
	for name, value := range original.PostgreSQL.Parameters {
		if config.WhoSets(name) == config.SetByAll && string(value) != "null" {
			limits[strings.ToLower(name)] = strings.Trim(string(value), `"`)
		}
	}
	return limits
}

// leaveOriginal removes the original's keys from the host. The restart ends the settings that have kept the clone to itself.
func (j *join) leaveOriginal(ctx context.Context) error {
	if _, err := run(ctx, nil, "regent", "--config-file", plan.MemberFile, "restart", j.Cluster.Name, j.For, "--force"); err != nil {
		return fmt.Errorf("restart the clone: %w", err)
	}
	return errors.Join(nolink.Remove(plan.OriginalFile), nolink.Remove(plan.DetachFile))
}
