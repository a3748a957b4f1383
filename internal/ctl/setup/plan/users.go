package plan

import (
	"cmp"
	"crypto/rand"

	"github.com/pgregent/regent/internal/ctl/setup/bundle"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// completeUsers generates the passwords of new users, and forgets those of former ones. A user who comes from pool_users brings
// its password along. f is nil unless the plan is a standby cluster's, which gets them from there.
func completeUsers(c *spec.Cluster, f *first, stored *spec.Secrets) {
	if f != nil {
		return
	}
	former := stored.Users
	stored.Users = map[string]string{}
	for _, name := range c.FurtherUsers() {
		stored.Users[name] = cmp.Or(former[name], stored.PoolUsers[name], rand.Text())
		if stored.Users[name] == stored.PoolUsers[name] {
			delete(stored.PoolUsers, name)
		}
	}
}

func secretsFor(b bundle.Bundle, all spec.Secrets) spec.Secrets {
	switch {
	case b.IsMember():
		if !b.Cluster.Backups.Encrypted {
			all.BackupKey = ""
		}
		return all
	case b.For == spec.Clients && b.Cluster.Pool:
		return spec.Secrets{Application: all.Application, Users: all.Users, PoolUsers: all.PoolUsers, Sidecar: all.Sidecar}
	case b.For == spec.Clients:
		return spec.Secrets{Application: all.Application, Users: all.Users}
	default:
		return spec.Secrets{Raft: all.Raft, RaftAccepted: all.RaftAccepted}
	}
}
