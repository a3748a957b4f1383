package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr"
)

// rolesTimeout bounds one attempt to change the roles' passwords.
const rolesTimeout = 30 * time.Second

// declare applies regent.container.dynamic. If the store has just failed to answer, the start does not wait for it again.
func (d *daemon) declare(ctx context.Context, storeAnswers bool) {
	if values := d.local.Regent.Container.Dynamic; values != "" {
		d.declared = &mountedDeclaration{Values: []byte(values), Store: d.store, Log: d.log}
		if storeAnswers {
			d.declared.Try(ctx)
		}
	}
}

// followContainer starts the parts that the section regent.container asks for.
func (d *daemon) followContainer(ctx context.Context, parts *sync.WaitGroup, a *agent.Agent) {
	d.mu.Lock()
	dir := d.local.Regent.Container.PasswordsDir
	d.mu.Unlock()
	reload := func() error { return d.reload(a) }
	if d.mounted != nil {
		parts.Go(func() { d.mounted.Follow(ctx, reload) })
	}
	if d.declared != nil {
		parts.Go(func() { d.declared.Finish(ctx) })
	}
	if dir != "" {
		passwords := mountedPasswords{Dir: dir, Log: d.log, Reload: reload, SetRoles: d.setRoles, InUse: d.usesPasswords}
		passwords.Term = func() (uint64, bool) {
			s := a.Snapshot()
			return s.Term(), s.Serves(mono.Now()) && !s.Postgres.State.Data.Standby
		}
		parts.Go(func() { passwords.Follow(ctx) })
	}
}

func (d *daemon) usesPasswords(mounted map[string]string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.file.HasPasswords(mounted)
}

// setRoles gives the superuser and the replication role the passwords that the configuration has now.
func (d *daemon) setRoles(ctx context.Context) (changed []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	file, err := config.Load(d.path, d.environ)
	if err != nil {
		return nil, err
	}
	d.learnSecrets(file)
	var logins []pgmgr.Credentials
	for _, login := range []config.Credentials{file.Postgres.Superuser, file.Postgres.Replication} {
		if login.Password.Reveal() != "" {
			logins = append(logins, login.Login())
		}
	}
	return d.pg.SetPasswords(ctx, logins...)
}
