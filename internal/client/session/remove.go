package session

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
)

// ErrNothingLeft means that there was nothing to remove.
var ErrNothingLeft = errors.New("nothing is left of one of that name")

// remains is what a cluster still has of a member that is gone.
type remains struct {
	name    events.NodeName
	cluster Cluster
	seat    *embedded.Server // its entry in the embedded store, or nil
	// others are the members to notify, the leader first, because standbys keep a slot for as long as the leader does.
	others []Member
}

// RemoveMember removes what is left of a member that is gone for good: its vote, its key and its slots.
func (s *Session) RemoveMember(ctx context.Context, name events.NodeName, force bool) error {
	caller, err := s.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	r, err := remainsOf(ctx, s, caller, name)
	if err != nil {
		return err
	}
	s.Printf("To be removed of %s:\n", name)
	if r.seat != nil {
		s.Printf("  its place in the store, at %s\n", r.seat.Addr)
	}
	if _, listed := r.cluster.Find(name); listed {
		s.Println("  its key")
	}
	s.Printf("  its slot and the WAL kept for it, on %s\n", JoinNames(r.others))
	if !force {
		question := "Is " + string(name) + " gone for good? To come back it may need a new copy of the data"
		if err := s.Insist(ctx, question, "Aborted remove"); err != nil {
			return err
		}
		if r, err = remainsOf(ctx, s, caller, name); err != nil { // the prompt may have been open for long
			return err
		}
	}
	if err := removeFromStore(ctx, s, r); err != nil {
		return err
	}
	if err := removeSlots(ctx, s, caller, r); err != nil {
		return err
	}
	s.Printf("Success: %s is removed from cluster %s\n", name, s.Name)
	return nil
}

// remainsOf changes nothing, and refuses a member that isn't known or still answers.
func remainsOf(ctx context.Context, s *Session, caller Caller, name events.NodeName) (r remains, err error) {
	c, err := s.View(ctx)
	if err != nil {
		return r, err
	}
	switch _, led := c.Find(c.Leader.Name); {
	case c.Leader.Name == name:
		return r, Fail("%s is the leader. Switch over first; if it is dead, wait until another one leads", name)
	case !led:
		return r, Fail("This cluster has no leader, and %s may have what the others lack. Fail over first", name)
	case c.Paused():
		return r, Fail("Cluster is in maintenance mode, in which no slot is dropped. Resume first")
	}
	r = remains{name: name, cluster: c, others: slices.DeleteFunc(c.LeaderFirst(), func(m Member) bool { return m.Name == name })}
	m, listed := c.Find(name)
	if what, err := s.Reachable(ctx, m); err != nil {
		return r, err
	} else if what != "" {
		return r, Fail("The %s of %s can be reached. Stop it first: systemctl disable --now regent", what, name)
	}
	if r.seat, err = seatOf(ctx, s, name); err != nil {
		return r, err
	}
	known := listed || r.seat != nil || slices.Contains(c.Status.RetainSlots, events.SlotName(name))
	for _, other := range r.others {
		if events.SlotName(other.Name) == events.SlotName(name) {
			return r, Fail("%s is not a member of cluster %s, but %s is", name, s.Name, other.Name)
		}
		knows, err := knowsMember(ctx, s, caller, other, name)
		if err != nil {
			return r, err
		}
		known = known || knows
	}
	if !known {
		return r, fmt.Errorf("%s is not a member of cluster %s, and %w", name, s.Name, ErrNothingLeft)
	}
	return r, nil
}

func seatOf(ctx context.Context, s *Session, name events.NodeName) (*embedded.Server, error) {
	raft, ok := s.Store.(RaftMembers)
	if !ok {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, ViewTimeout)
	defer cancel()
	all, err := raft.Members(ctx)
	i := slices.IndexFunc(all, func(m embedded.Member) bool { return m.Name == string(name) })
	switch {
	case i < 0:
		return nil, err
	case all[i].Status != nil:
		return nil, Fail("%s answers at %s. Stop it first; `regent raft member remove` takes the vote of one that runs",
			name, all[i].Addr)
	}
	return &all[i].Server, nil
}

// knowsMember asks a member whether it keeps anything for the removed member. It fails if that member would refuse the
// removal.
func knowsMember(ctx context.Context, s *Session, caller Caller, m Member, name events.NodeName) (bool, error) {
	st, r, ok := s.StatusOf(ctx, caller, m, ReplyTimeout)
	if !ok {
		return false, Fail("%s can't be asked (%s). Nothing was changed; if it is gone too, wait until `regent list` lacks it",
			m.Name, r.Text)
	}
	for _, standby := range st.Replication {
		if events.SlotName(standby.Name) == events.SlotName(name) {
			return false, Fail("%s still streams from %s. Stop its PostgreSQL; "+
				"the connection of a dead host ends within wal_sender_timeout", name, m.Name)
		}
	}
	r = askRemoval(ctx, s, caller, m, name, true)
	if r.Status != http.StatusOK && r.Status != http.StatusNotFound && r.Status != http.StatusNotImplemented {
		return false, Fail("%s refuses, status code=%d, (%s). Nothing was changed", m.Name, r.Status, r.Text)
	}
	return r.Status == http.StatusOK, nil
}

func askRemoval(
	ctx context.Context, s *Session, caller Caller, m Member, name events.NodeName, check bool,
) Reply {
	body := pyjson.Object()
	body.Set("name", pyjson.String(string(name)))
	body.Set("check", pyjson.Bool(check))
	return s.Call(ctx, caller, m, http.MethodPost, "remove-member", []byte(body.JSON()), 2*time.Minute)
}

// removeFromStore removes the vote first, because the store may refuse that.
func removeFromStore(ctx context.Context, s *Session, r remains) error {
	if raft, ok := s.Store.(RaftMembers); ok && r.seat != nil {
		within, cancel := context.WithTimeout(ctx, RaftTimeout)
		defer cancel()
		if _, err := raft.RemoveMember(within, r.seat.ID, false); err != nil {
			return RaftFailure(err)
		}
		s.Printf("%s has no place in the store any more; `regent doctor` says what the rest survives\n", r.name)
	}
	key := dcs.MemberKey(r.name)
	kv, listed := r.cluster.Stored.Get(key)
	if !listed {
		return nil
	}
	err := s.CommitRemoval(ctx, dcs.Txn{
		Guards: []dcs.Guard{r.cluster.SameLeader(), {Key: key, Version: kv.Version}},
		Writes: []dcs.Write{{Key: key, Delete: true}},
	})
	if err != nil {
		now, unread := s.View(ctx) // its lease may have ended, or only the answer was lost
		if _, there := now.Find(r.name); there || unread != nil {
			return Fail("The key of %s may still be there: %v. Repeat the command", r.name, err)
		}
	}
	s.Println("Its key is deleted")
	return nil
}

func removeSlots(ctx context.Context, s *Session, caller Caller, r remains) error {
	var left []Member
	for _, m := range r.others {
		leads := m.Name == r.cluster.Leader.Name
		switch reply := askRemoval(ctx, s, caller, m, r.name, false); {
		case reply.Status == http.StatusOK, reply.Status == http.StatusNotFound:
			s.Printf("%s: %s\n", m.Name, reply.Text)
		case reply.Status == http.StatusNotImplemented && leads:
			s.Printf("The leader %s runs Patroni or an older Regent: "+
				"the slots are dropped within member_slots_ttl, there and then on the standbys\n", m.Name)
			return nil
		case reply.Status == http.StatusNotImplemented:
			s.Printf("%s runs Patroni or an older Regent, and drops the slot within member_slots_ttl\n", m.Name)
		case leads:
			return Fail("The slot of %s may be left on all members: %s: %s. Repeat the command", r.name, m.Name, reply.Text)
		default:
			s.Report(reply, m.Name, "drop slot")
			left = append(left, m)
		}
	}
	if len(left) > 0 {
		return Fail("The slot of %s may be left on %s. Repeat the command", r.name, JoinNames(left))
	}
	return nil
}

// Reachable names a part of the member that takes connections; empty: none does.
func (s *Session) Reachable(ctx context.Context, m Member) (string, error) {
	targets := map[string]string{}
	if at, ok := m.Upstream(); ok {
		targets["PostgreSQL"] = net.JoinHostPort(at.Host, strconv.Itoa(at.Port))
	}
	if u, err := url.Parse(m.APIURL); err == nil && u.Host != "" {
		targets["agent"] = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), u.Scheme))
	}
	for _, what := range slices.Sorted(maps.Keys(targets)) {
		within, cancel := context.WithTimeout(ctx, 2*time.Second)
		err := s.Env.Connect(within, targets[what])
		cancel()
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		if err == nil {
			return what, nil
		}
	}
	return "", nil
}

// SameLeader returns a guard that the leader key is unchanged since that view.
func (c Cluster) SameLeader() dcs.Guard {
	kv, there := c.Stored.Get(dcs.KeyLeader)
	return dcs.Guard{Key: dcs.KeyLeader, Absent: !there, Version: kv.Version}
}

// CommitRemoval is Commit, with an error that tells the operator if a guard has failed.
func (s *Session) CommitRemoval(ctx context.Context, txn dcs.Txn) error {
	err := s.Commit(ctx, txn)
	if errors.Is(err, dcs.ErrRefused) {
		return errors.New("the cluster has changed meanwhile")
	}
	return err
}

// RaftMembers is what these commands need of the embedded store's client.
type RaftMembers interface {
	Members(ctx context.Context) ([]embedded.Member, error)
	AddMember(ctx context.Context, addr string, voter bool) (embedded.Server, error)
	RemoveMember(ctx context.Context, which string, force bool) (embedded.Server, error)
}

// RaftTimeout limits a change of the store's members. A new member must catch up within it.
const RaftTimeout = 30 * time.Second

// RaftFailure says what to do about a change whose outcome isn't known.
func RaftFailure(err error) error {
	if errors.Is(err, dcs.ErrUnknown) {
		return fmt.Errorf("%w\nIt may have happened: look with `regent raft member list`, or repeat the command, which is harmless", err)
	}
	return err
}
