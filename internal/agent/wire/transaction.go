package wire

import (
	"errors"
	"fmt"
	"slices"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
)

var errNoExecutor = errors.New("no executor for the action")

// Transaction returns the transaction that carries out the action of a member in state s. status is the last value of
// the status key, whose other fields a write must preserve.
func Transaction(s *fsm.State, status []byte, action fsm.Action) (dcs.Txn, error) {
	w := writer{s, status}
	switch act := action.(type) {
	case fsm.AcquireLeader:
		return w.acquire(act), nil
	case fsm.SeizeLeader:
		return dcs.SeizeInFailsafe(act.From, act.Lease, act.Sync, act.Config, act.Failsafe), nil
	case fsm.RetakeLeader:
		return guarded(leaderKey(s.Self, act.Lease), w.holdsLock(act.Lease, act.Version)), nil
	case fsm.ReleaseLeader:
		return w.release(act), nil
	case fsm.ClearLeader:
		return guarded(remove(dcs.KeyLeader), w.holdsLock("", act.Version)), nil
	case fsm.HandOver:
		return dcs.Txn{
			Guards: []dcs.Guard{w.holdsLock(act.Lease, act.Version), dcs.Unchanged(dcs.KeyConfig, act.Config)},
			Writes: append(w.statusWrites(dcs.StatusData{Optime: act.Optime}), leaderKey(act.To, act.ToLease)),
		}, nil
	case fsm.PublishMember:
		return guarded(dcs.Write{Key: dcs.MemberKey(s.Self), Value: encodeMember(act.Member), Lease: act.Member.HandOff}), nil
	case fsm.ClaimInitialize:
		return dcs.ClaimInitialize(string(s.Self)), nil
	case fsm.ClearInitialize:
		return endBootstrapClaim(remove(dcs.KeyInitialize), act.Version), nil
	case fsm.WriteInitialize:
		return endBootstrapClaim(dcs.Put(dcs.KeyInitialize, dcs.EncodeInitialize(act.SystemID)), act.Version), nil
	case fsm.WriteConfig:
		return replace(dcs.KeyConfig, act.Version, []byte(act.JSON)), nil
	case fsm.WriteTerm:
		return dcs.BeginTerm(dcs.Txn{}, act.Term, act.Version), nil
	case fsm.WriteBack:
		return dcs.WriteBack(act.Term, act.Initialize, act.JSON, act.Config, act.Leader), nil
	case fsm.WriteStatus:
		return w.writeStatus(act), nil
	case fsm.WriteSync:
		return w.writeSync(act), nil
	case fsm.WriteFailsafe:
		return w.writeFailsafe(act), nil
	case fsm.ClearFailover:
		return replace(dcs.KeyFailover, act.Version, dcs.EncodeFailover(events.FailoverRequest{})), nil
	case fsm.RequestFailover:
		return guarded(dcs.Put(dcs.KeyFailover, dcs.EncodeFailover(events.FailoverRequest{
			Leader: act.From, Candidate: act.To, Site: act.Site, ScheduledAt: act.At, DropSlots: act.DropSlots,
		}))), nil
	case fsm.ClaimMove:
		return w.markMigration(action, act.Config, w.holdsLock(act.Lease, 0))
	case fsm.SwitchStore:
		return w.markMigration(action, act.Config, w.holdsLock(act.Lease, 0), dcs.Unchanged(dcs.KeySync, act.Sync))
	case fsm.WithdrawMove:
		return w.markMigration(action, act.Config, absent(dcs.KeyLeader))
	case fsm.SettleMove:
		return w.markMigration(action, act.Config)
	default:
		return dcs.Txn{}, errNoExecutor
	}
}

// writer is the member that writes.
type writer struct {
	*fsm.State
	status []byte
}

func guarded(write dcs.Write, guards ...dcs.Guard) dcs.Txn {
	return dcs.Txn{Guards: guards, Writes: []dcs.Write{write}}
}

// replace is a compare-and-swap of one key.
func replace(key string, version events.Revision, value []byte) dcs.Txn {
	return guarded(dcs.Put(key, value), dcs.Unchanged(key, version))
}

func remove(key string) dcs.Write { return dcs.Write{Key: key, Delete: true} }

func leaderKey(leader events.NodeName, lease events.LeaseID) dcs.Write {
	return dcs.Write{Key: dcs.KeyLeader, Value: []byte(leader), Lease: lease}
}

func absent(key string) dcs.Guard { return dcs.Unchanged(key, 0) }

// holdsLock requires that this member has the leader key under the lease. Unless version is 0, the key must also have
// that version. A request that arrives late then can't act on a lock that the member has taken again since (S33).
func (w writer) holdsLock(lease events.LeaseID, version events.Revision) dcs.Guard {
	if version != 0 {
		return dcs.Guard{Key: dcs.KeyLeader, Version: version, Lease: lease}
	}
	return dcs.Guard{Key: dcs.KeyLeader, Value: new(string(w.Self)), Lease: lease}
}

// acquire takes the free leader key. The member found itself eligible by the sync, config and failsafe keys, so it must
// not win if one of them has changed since (S14).
func (w writer) acquire(act fsm.AcquireLeader) dcs.Txn {
	t := guarded(leaderKey(w.Self, act.Lease), absent(dcs.KeyLeader),
		dcs.Unchanged(dcs.KeySync, act.Sync), dcs.Unchanged(dcs.KeyConfig, act.Config), dcs.Unchanged(dcs.KeyFailsafe, act.Failsafe))
	return w.withPosition(t, act.Optime, nil)
}

// release deletes the leader key. If the store has lost that key, it only publishes the final LSN, and only if no other
// member has led since.
func (w writer) release(act fsm.ReleaseLeader) dcs.Txn {
	t := guarded(remove(dcs.KeyLeader), w.holdsLock(act.Lease, act.Version))
	if act.Forgotten {
		t = dcs.Txn{Guards: []dcs.Guard{absent(dcs.KeyLeader), absent(dcs.KeyStatus)}}
	}
	return w.withPosition(t, act.Optime, act.Final)
}

// endBootstrapClaim writes or deletes the initialize key, and deletes the record of which member was bootstrapping.
func endBootstrapClaim(initialize dcs.Write, version events.Revision) dcs.Txn {
	t := guarded(initialize, dcs.Unchanged(dcs.KeyInitialize, version))
	t.Writes = append(t.Writes, remove(dcs.KeyBootstrap))
	return t
}

// writeSync writes or deletes the sync key. A former leader must not name synchronous standbys, nor may a late request
// undo a newer one (S30).
func (w writer) writeSync(act fsm.WriteSync) dcs.Txn {
	write := remove(dcs.KeySync)
	if !act.Delete {
		write = dcs.Put(dcs.KeySync, dcs.EncodeSyncKey(act.Key(w.Self)))
	}
	t := guarded(write, w.holdsLock(act.Lease, 0), dcs.Unchanged(dcs.KeySync, act.Version))
	if act.Term.Term != 0 {
		t = dcs.BeginTerm(t, act.Term.Term, act.Term.Version)
	}
	return t
}

// writeFailsafe writes or deletes the failsafe key, under the same conditions as the sync key (S12).
func (w writer) writeFailsafe(act fsm.WriteFailsafe) dcs.Txn {
	write := remove(dcs.KeyFailsafe)
	if len(act.Members) > 0 {
		urls := map[events.NodeName]string{}
		for _, m := range act.Members {
			urls[m.Name] = m.APIURL
		}
		write = dcs.Put(dcs.KeyFailsafe, dcs.EncodeFailsafe(urls))
	}
	return guarded(write, w.holdsLock(act.Lease, 0), dcs.Unchanged(dcs.KeyFailsafe, act.Version))
}

// writeStatus sets all of Regent's fields in the status key. An empty list removes its field; nil would keep it.
func (w writer) writeStatus(act fsm.WriteStatus) dcs.Txn {
	t := dcs.Txn{Guards: []dcs.Guard{w.holdsLock(act.Lease, 0)}, Writes: w.statusWrites(dcs.StatusData{
		Optime: act.Optime, Slots: PositionsByName(act.Slots), RetainSlots: act.RetainSlots, CurrentSite: &act.Site,
		SyncData: append([]events.SyncData{}, act.SyncData...), SlotLosses: append([]events.SlotLoss{}, act.SlotLosses...),
	})}
	if act.Version != 0 {
		t.Guards = append(t.Guards, dcs.Unchanged(dcs.KeyStatus, act.Version))
	}
	return t
}

// withPosition adds the write of the leader's WAL position to a transaction, unless that position is 0.
func (w writer) withPosition(t dcs.Txn, optime events.LSN, final *events.FinalPosition) dcs.Txn {
	if optime != 0 {
		t.Writes = append(t.Writes, w.statusWrites(dcs.StatusData{Optime: optime, Final: final})...)
	}
	return t
}

// statusWrites updates the status key, and preserves its other fields. Patroni before 2.1 has no status key. If a member
// runs such a version, the WAL position is written to the optime key too.
func (w writer) statusWrites(data dcs.StatusData) []dcs.Write {
	writes := []dcs.Write{dcs.Put(dcs.KeyStatus, dcs.EncodeStatus(w.status, data))}
	if slices.ContainsFunc(w.Store.View.Members, readsOptimeKey) {
		writes = append(writes, dcs.Put(dcs.KeyOptime, dcs.EncodeOptime(data.Optime)))
	}
	return writes
}

// readsOptimeKey reports whether the member runs Patroni before 2.1. An unparsable version counts as newer.
func readsOptimeKey(m events.Member) bool {
	var major, minor int
	_, err := fmt.Sscanf(m.Version, "%d.%d", &major, &minor)
	return err == nil && (major < 2 || major == 2 && minor < 1)
}

// PositionsByName returns the positions of slots in the form that the status key and POST /failsafe have.
func PositionsByName(slots []events.SlotAt) map[string]events.LSN {
	out := map[string]events.LSN{}
	for _, s := range slots {
		out[s.Name] = s.LSN
	}
	return out
}
