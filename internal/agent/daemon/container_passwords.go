package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"maps"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
)

// mountedPasswords makes a member follow a directory of mounted passwords. The directory is the truth: the agent uses what it has,
// and a primary gives that to the roles. So the members agree again once all of them see the same files.
type mountedPasswords struct {
	Dir string
	Log *slog.Logger
	// Term is the term in which this member runs the writable primary, if it does.
	Term func() (term uint64, primary bool)
	// SetRoles gives the roles the directory's passwords, and returns those that had others.
	SetRoles func(context.Context) (changed []string, err error)
	// InUse reports whether the agent uses these passwords.
	InUse func(mounted map[string]string) bool
	// Reload makes the agent use the directory's passwords.
	Reload func() error

	// set is what the roles got in the term setIn.
	set       map[string]string
	setIn     uint64
	complaint string
}

// Follow runs until ctx ends.
func (p *mountedPasswords) Follow(ctx context.Context) {
	for routines.Tick(ctx, routines.Period) {
		err := p.follow(ctx)
		if err != nil && err.Error() != p.complaint && ctx.Err() == nil {
			p.Log.Error("the mounted passwords are not in use yet", "dir", p.Dir, "err", err)
		}
		p.complaint = fmt.Sprint(err)
	}
}

// follow changes the roles first, because the agent may need the former password to log in.
func (p *mountedPasswords) follow(ctx context.Context) error {
	mounted, err := config.MountedPasswords(p.Dir)
	if err != nil {
		return err
	}
	// In another term, a primary that saw other files may have changed the roles.
	if term, primary := p.Term(); primary && (term != p.setIn || !maps.Equal(mounted, p.set)) {
		changed, err := p.SetRoles(ctx)
		if len(changed) > 0 {
			p.Log.Warn("roles got the mounted passwords, and their former ones no longer work", "roles", changed, "dir", p.Dir)
		}
		if err != nil {
			return err
		}
		p.set, p.setIn = mounted, term
	}
	if p.InUse(mounted) {
		return nil
	}
	return p.Reload()
}
