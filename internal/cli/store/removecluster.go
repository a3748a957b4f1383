package store

import (
	"context"
	"errors"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/cli/session"
)

// DeleteKeys deletes a cluster's keys, in several transactions. After the first, members see a store that has lost the
// cluster, and use the settings that they remember (S29). If only the configuration were missing, they would use the
// defaults.
func DeleteKeys(ctx context.Context, s *session.Session, c session.Cluster) error {
	holder, published := c.Find(c.Leader.Name)
	believed := c.Leader.Lease != "" && (holder.Regent != "" || !published)
	keys := []string{dcs.KeyInitialize, dcs.KeyConfig, dcs.KeySync}
	for _, kv := range c.Stored.KVs {
		if !slices.Contains(keys, kv.Key) && kv.Key != dcs.KeyLeader && !(believed && kv.Lease != "") {
			keys = append(keys, kv.Key)
		}
	}
	if !believed {
		keys = append(keys, dcs.KeyLeader)
	}
	for part := range slices.Chunk(keys, dcs.MaxTxnKeys) {
		txn := dcs.Txn{Guards: []dcs.Guard{sameLeader(c)}}
		for _, key := range part {
			txn.Writes = append(txn.Writes, dcs.Write{Key: key, Delete: true})
		}
		if err := commitRemoval(ctx, s, txn); err != nil {
			return session.Fail("Cluster %s may be removed in part: %v. Repeat the command", s.Name, err)
		}
	}
	if believed {
		s.App.Env.Log.Warn("The leader key of " + string(c.Leader.Name) +
			" and the members' keys end with their leases. Agents that run write the cluster back: stop them first")
	}
	return nil
}

// sameLeader returns a guard that the leader key is unchanged since that view.
func sameLeader(c session.Cluster) dcs.Guard {
	kv, there := c.Stored.Get(dcs.KeyLeader)
	return dcs.Guard{Key: dcs.KeyLeader, Absent: !there, Version: kv.Version}
}

func commitRemoval(ctx context.Context, s *session.Session, txn dcs.Txn) error {
	err := s.Commit(ctx, txn)
	if errors.Is(err, dcs.ErrRefused) {
		return errors.New("the cluster has changed meanwhile")
	}
	return err
}
