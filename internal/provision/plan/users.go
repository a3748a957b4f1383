package plan

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
)

// completeUsers generates the passwords of new users, and forgets those that the request names. Any other stays, because a
// user may be missing by a slip. One who comes from pool_users brings its password along.
func completeUsers(out *Result, r Request, stored *Secrets) error {
	former := stored.Users
	stored.Users = map[string]string{}
	for name, password := range former {
		if !slices.Contains(r.FormerUsers, name) && stored.PoolUsers[name] == "" {
			stored.Users[name] = password
		}
	}
	for _, name := range out.Cluster.FurtherUsers() {
		if former[name]+stored.PoolUsers[name] == "" && out.Before != nil && slices.Contains(out.Before.FurtherUsers(), name) {
			return fmt.Errorf("%s has no password for %s under `users`, and a generated one would lock out its applications. "+
				"Write the present one there, or a new one", secretsFile, name)
		}
		stored.Users[name] = cmp.Or(former[name], stored.PoolUsers[name], rand.Text())
		if stored.Users[name] == stored.PoolUsers[name] {
			delete(stored.PoolUsers, name)
		}
	}
	return nil
}

// ofPlanned leaves out the users that the description lacks, and names them.
func ofPlanned(c Cluster, s Secrets) (_ Secrets, others []string) {
	others = Without(slices.Sorted(maps.Keys(s.Users)), c.FurtherUsers())
	s.Users = maps.Clone(s.Users)
	for _, name := range others {
		delete(s.Users, name)
	}
	return s, others
}

func secretsFor(b Bundle, all Secrets) Secrets {
	switch {
	case b.IsMember():
		if !b.Cluster.Backups.Encrypted {
			all.BackupKey = ""
		}
		return all
	case b.For == Clients && b.Cluster.Pool:
		return Secrets{Application: all.Application, Users: all.Users, PoolUsers: all.PoolUsers, Sidecar: all.Sidecar}
	case b.For == Clients:
		return Secrets{Application: all.Application, Users: all.Users}
	default:
		return Secrets{Raft: all.Raft, RaftAccepted: all.RaftAccepted}
	}
}
