package daemon

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// restartAdvice says how to apply the settings that are read only at the start.
const restartAdvice = "run `regent upgrade --rolling`, which leaves PostgreSQL running"

// reload rereads the file. If the file is unusable, the current settings stay, and the log and the error say why.
func (d *daemon) reload(a *agent.Agent) error {
	d.reloading.Lock()
	defer d.reloading.Unlock()
	file, local, err := d.load()
	if err == nil {
		if err = sameMember(d.local, local); err != nil && appliesInPlace(d.started, local) == nil {
			err = fmt.Errorf("%w: %s", err, restartAdvice)
		}
	}
	if err == nil {
		err = d.reconnect(local)
	}
	if err != nil {
		d.log.Error("the configuration can't be reloaded; the current one stays", "err", err)
		return err
	}
	changes := config.Diff(d.file, file)
	d.reloadPools(d.file, file)
	d.mu.Lock()
	d.local, d.file = local, file
	d.mu.Unlock()
	d.logs.Reload(local.Log)
	d.logChanges(changes)
	d.plan.Load(local.Source, d.log)
	a.Reload()
	return nil
}

// load reads and validates the file. It returns it as written, and as the active configuration.
func (d *daemon) load() (file, local *config.Config, err error) {
	if file, err = config.Load(d.path, d.environ); err != nil {
		return nil, nil, err
	}
	d.learnSecrets(file)
	file, problems, err := validate(file, clusterExists)
	d.warn(problems)
	if err != nil {
		return nil, nil, err
	}
	local, err = d.activeConfig(file)
	return file, local, err
}

// learnSecrets adds a file's secrets to those that the log, the journal and the REST API hide. Former ones stay hidden.
func (d *daemon) learnSecrets(local *config.Config) {
	local.Teach(d.logs.Secrets())
	d.logs.Secrets().StudyEnvironment(d.environ)
}

// reconnect applies new settings to the store, the REST API and the client for other members. It changes all of them or
// none, because this member must not publish an address where it doesn't answer.
func (d *daemon) reconnect(next *config.Config) error {
	loaded := d.certs.Loading(next)
	secure, err := peerTLS(next)
	if err != nil {
		return err
	}
	if err := stores.Reload(d.store, next); err != nil {
		return err
	}
	if err := d.server.Reload(next.REST); err != nil {
		return errors.Join(err, stores.Reload(d.store, d.local))
	}
	d.peers.use(secure)
	loaded()
	return nil
}

// logChanges logs the changed settings, grouped by when they take effect. Every reload names those that still wait.
func (d *daemon) logChanges(changes []config.Change) {
	var now, never []string
	later := d.waitingSinceReload()
	for _, c := range changes {
		section, _, _ := strings.Cut(c.Path, ".")
		switch {
		case section == "bootstrap":
			never = append(never, c.Path)
		case !c.NeedsRestart || !slices.Contains(later, c.Path):
			now = append(now, c.Path)
		}
	}
	if len(changes) == 0 {
		d.log.Info("No local configuration items changed.")
	}
	if len(now) > 0 {
		d.log.Info("the configuration was reloaded", "changed", strings.Join(now, ", "))
	}
	if len(later) > 0 {
		d.log.Warn("changed settings wait for a restart of the agent", "settings", strings.Join(later, ", "), "advice", restartAdvice)
	}
	if len(never) > 0 {
		d.log.Warn("changed settings only apply when a cluster is created; change the dynamic configuration with "+
			"`regent edit-config`", "settings", strings.Join(never, ", "))
	}
}

// sameMember refuses a file that changes the member's identity, directories or store. These are fixed while the agent
// runs.
func sameMember(now, next *config.Config) error {
	changed := changedIdentity(now, next)
	if !stores.Same(now, next) {
		changed = append(changed, now.Store)
	}
	if len(changed) == 0 {
		return nil
	}
	return fmt.Errorf("%s changed, which takes a restart of the agent", strings.Join(changed, ", "))
}

// changedIdentity returns the changed settings that name the member or its directories.
func changedIdentity(now, next *config.Config) (changed []string) {
	for _, c := range []struct {
		key  string
		same bool
	}{
		{"scope", now.Scope == next.Scope},
		{"namespace", now.Namespace == next.Namespace},
		{"name", now.Name == next.Name},
		{"postgresql.data_dir", now.Postgres.DataDir == next.Postgres.DataDir},
		{"postgresql.config_dir", now.Postgres.ConfigDir == next.Postgres.ConfigDir},
		{"postgresql.config_base_name", now.Postgres.ConfigBaseName == next.Postgres.ConfigBaseName},
		{"regent.run_dir", now.Regent.RunDir == next.Regent.RunDir},
		{"regent.journal.dir", now.Regent.JournalDir == next.Regent.JournalDir},
	} {
		if !c.same {
			changed = append(changed, c.key)
		}
	}
	return changed
}
