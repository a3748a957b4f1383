package store

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/pyjson"
	"github.com/pgregent/regent/internal/cli/session"
)

// ErrNothingLeft means that there was nothing to remove.
var ErrNothingLeft = errors.New("nothing is left of one of that name")

// remains is what a cluster still has of a member that is gone.
type remains struct {
	name    events.NodeName
	cluster session.Cluster
	seat    *embedded.Server // its entry in the embedded store, or nil
	// others are the members to notify, the leader first, because standbys keep a slot for as long as the leader does.
	others []session.Member
}

// RemoveMember removes what is left of a member that is gone for good: its vote, its key and its slots.
func RemoveMember(ctx context.Context, s *session.Session, name events.NodeName, force bool) error {
	caller, err := s.App.Env.Dial(s.Config.Ctl)
	if err != nil {
		return err
	}
	r, err := remainsOf(ctx, s, caller, name)
	if err != nil {
		return err
	}
	s.App.Printf("To be removed of %s:\n", name)
	if r.seat != nil {
		s.App.Printf("  its place in the store, at %s\n", r.seat.Addr)
	}
	if _, listed := r.cluster.Find(name); listed {
		s.App.Println("  its key")
	}
	s.App.Printf("  its slot and the WAL kept for it, on %s\n", session.JoinNames(r.others))
	if !force {
		question := "Is " + string(name) + " gone for good? To come back it may need a new copy of the data"
		if err := s.App.Insist(ctx, question, "Aborted remove"); err != nil {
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
	s.App.Printf("Success: %s is removed from cluster %s\n", name, s.Name)
	return nil
}

// remainsOf changes nothing, and refuses a member that isn't known or still answers.
func remainsOf(ctx context.Context, s *session.Session, caller session.Caller, name events.NodeName) (r remains, err error) {
	c, err := s.View(ctx)
	if err != nil {
		return r, err
	}
	switch _, led := c.Find(c.Leader.Name); {
	case c.Leader.Name == name:
		return r, session.Fail("%s is the leader. Switch over first; if it is dead, wait until another one leads", name)
	case !led:
		return r, session.Fail("This cluster has no leader, and %s may have what the others lack. Fail over first", name)
	case c.Paused():
		return r, session.Fail("Cluster is in maintenance mode, in which no slot is dropped. Resume first")
	}
	r = remains{name: name, cluster: c, others: slices.DeleteFunc(c.LeaderFirst(), func(m session.Member) bool { return m.Name == name })}
	m, listed := c.Find(name)
	if what, err := reachable(ctx, s, m); err != nil {
		return r, err
	} else if what != "" {
		return r, session.Fail("The %s of %s can be reached. Stop it first: systemctl disable --now regent", what, name)
	}
	if r.seat, err = seatOf(ctx, s, name); err != nil {
		return r, err
	}
	known := listed || r.seat != nil || slices.Contains(c.Status.RetainSlots, events.SlotName(name))
	for _, other := range r.others {
		if events.SlotName(other.Name) == events.SlotName(name) {
			return r, session.Fail("%s is not a member of cluster %s, but %s is", name, s.Name, other.Name)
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

func seatOf(ctx context.Context, s *session.Session, name events.NodeName) (*embedded.Server, error) {
	raft, ok := s.Store.(raftMembers)
	if !ok {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, session.ViewTimeout)
	defer cancel()
	all, err := raft.Members(ctx)
	i := slices.IndexFunc(all, func(m embedded.Member) bool { return m.Name == string(name) })
	switch {
	case i < 0:
		return nil, err
	case all[i].Status != nil:
		return nil, session.Fail("%s answers at %s. Stop it first; `regent raft member remove` takes the vote of one that runs",
			name, all[i].Addr)
	}
	return &all[i].Server, nil
}

// knowsMember asks a member whether it keeps anything for the removed member. It fails if that member would refuse the
// removal.
func knowsMember(ctx context.Context, s *session.Session, caller session.Caller, m session.Member, name events.NodeName) (bool, error) {
	st, r, ok := s.StatusOf(ctx, caller, m, session.ReplyTimeout)
	if !ok {
		return false, session.Fail("%s can't be asked (%s). Nothing was changed; if it is gone too, wait until `regent list` lacks it",
			m.Name, r.Text)
	}
	for _, standby := range st.Replication {
		if events.SlotName(standby.Name) == events.SlotName(name) {
			return false, session.Fail("%s still streams from %s. Stop its PostgreSQL; "+
				"the connection of a dead host ends within wal_sender_timeout", name, m.Name)
		}
	}
	r = askRemoval(ctx, s, caller, m, name, true)
	if r.Status != http.StatusOK && r.Status != http.StatusNotFound && r.Status != http.StatusNotImplemented {
		return false, session.Fail("%s refuses, status code=%d, (%s). Nothing was changed", m.Name, r.Status, r.Text)
	}
	return r.Status == http.StatusOK, nil
}

func askRemoval(
	ctx context.Context, s *session.Session, caller session.Caller, m session.Member, name events.NodeName, check bool,
) session.Reply {
	body := pyjson.Object()
	body.Set("name", pyjson.String(string(name)))
	body.Set("check", pyjson.Bool(check))
	return s.Call(ctx, caller, m, http.MethodPost, "remove-member", []byte(body.JSON()), 2*time.Minute)
}

// removeFromStore removes the vote first, because the store may refuse that.
func removeFromStore(ctx context.Context, s *session.Session, r remains) error {
	if raft, ok := s.Store.(raftMembers); ok && r.seat != nil {
		within, cancel := context.WithTimeout(ctx, changeTimeout)
		defer cancel()
		if _, err := raft.RemoveMember(within, r.seat.ID, false); err != nil {
			return raftFailure(err)
		}
		s.App.Printf("%s has no place in the store any more; `regent doctor` says what the rest survives\n", r.name)
	}
	key := dcs.MemberKey(r.name)
	kv, listed := r.cluster.Stored.Get(key)
	if !listed {
		return nil
	}
	err := commitRemoval(ctx, s, dcs.Txn{
		Guards: []dcs.Guard{sameLeader(r.cluster), {Key: key, Version: kv.Version}},
		Writes: []dcs.Write{{Key: key, Delete: true}},
	})
	if err != nil {
		now, unread := s.View(ctx) // its lease may have ended, or only the answer was lost
		if _, there := now.Find(r.name); there || unread != nil {
			return session.Fail("The key of %s may still be there: %v. Repeat the command", r.name, err)
		}
	}
	s.App.Println("Its key is deleted")
	return nil
}

func removeSlots(ctx context.Context, s *session.Session, caller session.Caller, r remains) error {
	var left []session.Member
	for _, m := range r.others {
		leads := m.Name == r.cluster.Leader.Name
		switch reply := askRemoval(ctx, s, caller, m, r.name, false); {
		case reply.Status == http.StatusOK, reply.Status == http.StatusNotFound:
			s.App.Printf("%s: %s\n", m.Name, reply.Text)
		case reply.Status == http.StatusNotImplemented && leads:
			s.App.Printf("The leader %s runs Patroni or an older Regent: "+
				"the slots are dropped within member_slots_ttl, there and then on the standbys\n", m.Name)
			return nil
		case reply.Status == http.StatusNotImplemented:
			s.App.Printf("%s runs Patroni or an older Regent, and drops the slot within member_slots_ttl\n", m.Name)
		case leads:
			return session.Fail("The slot of %s may be left on all members: %s: %s. Repeat the command", r.name, m.Name, reply.Text)
		default:
			s.Report(reply, m.Name, "drop slot")
			left = append(left, m)
		}
	}
	if len(left) > 0 {
		return session.Fail("The slot of %s may be left on %s. Repeat the command", r.name, session.JoinNames(left))
	}
	return nil
}
