package plan

import (
	"fmt"
	"slices"
	"strings"
)

// safeTakeover is the lowest takeover_after that has ridden out every brief disturbance of docs/reference/disturbances.md.
const safeTakeover = 4

// Cautions warn of changes that do something else than a user would expect.
func (r Result) Cautions() (all []string) {
	c, was := r.Cluster, r.Before
	timed := func(h Host) bool {
		s := c.SettingsOf(h)
		return s.Timer.Has("OnCalendar") && len(s.Regent.Backup) == 0
	}
	if len(r.Changes) > 0 && slices.ContainsFunc(c.Members(), timed) {
		all = append(all, "a backup is also made when the last one is 26 hours old. "+
			"For a longer interval, set regent.backup.max_age in cluster.yml.")
	}
	if was != nil && (was.Creation.Database != c.Creation.Database || was.Creation.User != c.Creation.User ||
		was.Creation.Locale != c.Creation.Locale) {
		all = append(all, "--database, --user and --locale take effect only when the cluster is created. "+
			"If it exists, give the former values again, and add to `databases` in cluster.yml.")
	}
	if len(r.UnplannedUsers) > 0 && c.StandbyOf == nil {
		all = append(all, "secrets.yml has a password for "+strings.Join(r.UnplannedUsers, ", ")+", but cluster.yml has no such user.")
	}
	if after := c.TakeoverAfter; after != 0 && after < safeTakeover && (was == nil || was.TakeoverAfter != after) {
		all = append(all, fmt.Sprintf("with takeover_after %d, a network failure of 2.5 s can stop a healthy primary. "+
			"Use %d or more to ride that out.", after, safeTakeover))
	}
	return append(all, r.backupCautions()...)
}
