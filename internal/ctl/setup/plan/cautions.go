package plan

import (
	"fmt"
	"slices"

	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// safeTakeover is the lowest takeover_after that has ridden out every brief disturbance of docs/reference/disturbances.md.
const safeTakeover = 4

// Cautions warn of changes that do something else than a user would expect.
func (r Result) Cautions() (all []string) {
	c, was := r.Cluster, r.Before
	timed := func(h spec.Host) bool {
		s := c.SettingsOf(h)
		return s.Timer.Has("OnCalendar") && len(s.Regent.Backup) == 0
	}
	if len(r.Changes) > 0 && slices.ContainsFunc(c.Members(), timed) {
		all = append(all, "a backup is also made when the last one is 26 hours old. "+
			"For a longer interval, set regent.backup.max_age in cluster.yml.")
	}
	if was != nil && was.Creation != c.Creation {
		all = append(all, "--database, --user, --locale and --async take effect only when the cluster is created. "+
			"If it exists, give the former values again, and use SQL or `regent edit-config`.")
	}
	if was != nil && !was.AcrossSites() && c.AcrossSites() && !c.Creation.Async {
		all = append(all, "if the cluster exists, make its commits wait for another site after all hosts have joined: "+
			"regent edit-config -s synchronous_cross_site=remote_only")
	}
	if after := c.TakeoverAfter; after != 0 && after < safeTakeover && (was == nil || was.TakeoverAfter != after) {
		all = append(all, fmt.Sprintf("with takeover_after %d, a network failure of 2.5 s can stop a healthy primary. "+
			"Use %d or more to ride that out.", after, safeTakeover))
	}
	return append(all, r.backupCautions()...)
}
