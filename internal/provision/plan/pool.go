package plan

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// PoolAt is the pool's port. The default leaves 6432 to the PgBouncer that the distribution's package starts.
func (c Cluster) PoolAt() int { return cmp.Or(c.PoolPort, 6433) }

// PoolConnections is how many connections to the primary a pool opens for each pair of user and database.
func (c Cluster) PoolConnections() int { return cmp.Or(c.PoolSize, 20) }

func (c Cluster) checkPool() (err error) {
	switch port := c.PoolAt(); {
	case !c.Pool:
		return nil
	case port < 1024 || port > 65535:
		err = fmt.Errorf("pool_port %d is not between 1024 and 65535", port)
	case slices.Contains([]int{c.Ports.Postgres, c.Ports.REST, c.Ports.Raft}, port):
		err = fmt.Errorf("the pool's port %d is one of the members' too: set another pool_port in cluster.yml", port)
	}
	if c.PoolSize < 0 || c.PoolSize > 10000 {
		err = errors.Join(err, fmt.Errorf("pool_size %d is not between 1 and 10000", c.PoolSize))
	}
	if c.Creation.Database == "pgbouncer" {
		err = errors.Join(err, errors.New("a pool cannot serve the database pgbouncer, because its admin console has that name"))
	}
	return err
}

func (s Secrets) checkPoolUsers(c Cluster) (err error) {
	for _, name := range slices.Sorted(maps.Keys(s.PoolUsers)) {
		why := ""
		switch password := s.PoolUsers[name]; {
		case name == Superuser || name == Replication:
			why = "is a role of the agents, which no application's host may have"
		case name == c.Creation.User:
			why = "is the application's own user, whose password is `application`"
		case name == "" || len(name) > 63 || !isSetting(name):
			why = "is not the name of a role"
		case password == "" || !isSetting(password):
			why = "needs a password, without a control character or a space at its ends"
		default:
			continue
		}
		err = errors.Join(err, fmt.Errorf("pool_users: %.70q %s", name, why))
	}
	return err
}
