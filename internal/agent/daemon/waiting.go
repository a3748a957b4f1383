package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// Some settings are read only when the agent starts. A reload names those that have changed, and `regent upgrade --rolling`
// applies them, because an agent that re-executes itself reads its file again.

// waitingSettings returns the settings of next that a process does not use if it has started with started.
func waitingSettings(started, next *config.Config) (paths []string) {
	for _, c := range config.Diff(started, next) {
		if c.NeedsRestart {
			paths = append(paths, c.Path)
		}
	}
	if started.Store == "raft" && (started.Site == "") != (next.Site == "") { // Raft's leader lease depends on having a site
		paths = append(paths, "site")
	}
	return paths
}

// stateLocations are the settings of a store that say who this member is there, or where the cluster's state is.
var stateLocations = []string{
	"raft.self_addr", "raft.data_dir", "consul.dc",
	"kubernetes.namespace", "kubernetes.labels", "kubernetes.scope_label", "kubernetes.use_endpoints",
}

var errNotInPlace = errors.New("cannot be applied while PostgreSQL runs")

// appliesInPlace refuses changes that agents must not apply one by one while PostgreSQL keeps running. After those, the agent
// would not find its server, its lease or the other voters.
func appliesInPlace(started, next *config.Config) error {
	changed := changedIdentity(started, next)
	switch {
	case started.Store != next.Store:
		changed = append(changed, "the kind of DCS")
	case started.Store == "raft" && usesTLS(started.Raft) != usesTLS(next.Raft):
		changed = append(changed, "the use of TLS by the embedded store")
	default:
		for _, path := range waitingSettings(started, next) {
			if slices.ContainsFunc(stateLocations, func(key string) bool { return strings.HasPrefix(path, key) }) {
				changed = append(changed, path)
			}
		}
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("%s changed, which %w: stop the agent and start it again, or undo the change",
		strings.Join(changed, ", "), errNotInPlace)
}

func usesTLS(r config.Raft) bool {
	s := stores.RaftSecurity(r)
	return s.Secret != "" || s.Files.Cert != ""
}

// waitingInFile returns the settings that the agent would apply if it re-executed itself now. It reads the file, because a
// reload refuses some of them.
func (d *daemon) waitingInFile() ([]string, error) {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	_, next, err := d.load()
	if err != nil {
		return nil, d.logs.Secrets().Error(err)
	}
	return waitingSettings(d.started, next), appliesInPlace(d.started, next)
}

// waitingSinceReload returns the settings that reloads have accepted, but could not apply.
func (d *daemon) waitingSinceReload() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return waitingSettings(d.started, d.local)
}
