package store

import (
	"context"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/client/session"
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
		txn := dcs.Txn{Guards: []dcs.Guard{c.SameLeader()}}
		for _, key := range part {
			txn.Writes = append(txn.Writes, dcs.Write{Key: key, Delete: true})
		}
		if err := s.CommitRemoval(ctx, txn); err != nil {
			return session.Fail("Cluster %s may be removed in part: %v. Repeat the command", s.Name, err)
		}
	}
	if believed {
		s.Env.Log.Warn("The leader key of " + string(c.Leader.Name) +
			" and the members' keys end with their leases. Agents that run write the cluster back: stop them first")
	}
	return nil
}
