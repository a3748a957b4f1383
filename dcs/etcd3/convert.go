package etcd3

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// leaseNumber converts a lease id into etcd's number. An id of 16 hexadecimal digits, as etcd's tools print it, is
// parsed. Any other string is hashed, so that it always names the same lease.
func leaseNumber(id events.LeaseID) int64 {
	n, err := strconv.ParseUint(string(id), 16, 64)
	if err != nil || len(id) != 16 {
		sum := sha256.Sum256([]byte(id))
		n = binary.BigEndian.Uint64(sum[:8])
	}
	return max(1, int64(n&math.MaxInt64)) // etcd's tools accept only positive ids
}

func leaseID(n int64) events.LeaseID {
	if n == 0 {
		return ""
	}
	return events.LeaseID(fmt.Sprintf("%016x", uint64(n)))
}

// wholeSeconds rounds up: etcd counts in seconds, and a lease may not end too early.
func wholeSeconds(d time.Duration) int64 { return int64((d + time.Second - 1) / time.Second) }

func (s *Store) key(name string) string { return s.cfg.Prefix + name }

// entry translates one key; its name is relative to the prefix.
func (s *Store) entry(kv *mvccpb.KeyValue) dcs.KV {
	return dcs.KV{
		Key: strings.TrimPrefix(string(kv.Key), s.cfg.Prefix), Value: kv.Value, Lease: leaseID(kv.Lease),
		Created: events.Revision(kv.CreateRevision), Version: events.Revision(kv.ModRevision),
	}
}

func (s *Store) entries(r *pb.RangeResponse) []dcs.KV {
	kvs := make([]dcs.KV, len(r.Kvs))
	for i, kv := range r.Kvs {
		kvs[i] = s.entry(kv)
	}
	return kvs
}

// transaction translates a transaction into etcd's comparisons and operations, which happen at one revision.
func (s *Store) transaction(t dcs.Txn) (guards []clientv3.Cmp, writes []clientv3.Op) {
	for _, g := range t.Guards {
		guards = append(guards, s.compares(g)...)
	}
	for _, w := range t.Writes {
		switch {
		case w.Delete:
			writes = append(writes, clientv3.OpDelete(s.key(w.Key)))
		case w.Lease != "":
			writes = append(writes, clientv3.OpPut(s.key(w.Key), string(w.Value), clientv3.WithLease(clientv3.LeaseID(leaseNumber(w.Lease)))))
		default:
			writes = append(writes, clientv3.OpPut(s.key(w.Key), string(w.Value)))
		}
	}
	return guards, writes
}

// compares translates a guard. etcd compares an absent key as if its revision and lease were zero.
func (s *Store) compares(g dcs.Guard) []clientv3.Cmp {
	key := s.key(g.Key)
	var out []clientv3.Cmp
	switch {
	case g.Absent:
		return []clientv3.Cmp{clientv3.Compare(clientv3.CreateRevision(key), "=", 0)}
	case g.Version != 0:
		out = append(out, clientv3.Compare(clientv3.ModRevision(key), "=", int64(g.Version)))
	case g.Value != nil:
		out = append(out, clientv3.Compare(clientv3.Value(key), "=", *g.Value))
	}
	if g.Lease != "" {
		out = append(out, clientv3.Compare(clientv3.LeaseValue(key), "=", leaseNumber(g.Lease)))
	}
	return out
}
