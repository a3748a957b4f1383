package apply

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
)

// step prints a heading, and has a host do a request.
func (r *run) step(ctx context.Context, heading string, h *host, request onhost.Request) (onhost.Reply, error) {
	r.app.Println(heading)
	return r.do(ctx, h, request)
}

// converge commits one cluster's draft, and takes the cluster to it. The passwords change first: so no file ever
// has one that the role lacks, and a repeat finds the rest by the files.
func (r *run) converge(ctx context.Context, c *cluster) error {
	for _, h := range c.hosts {
		h.expectsRestart = h.expectsRestart || len(h.restart) > 0
	}
	if err := c.commit(); err != nil {
		return err
	}
	if c.Cluster.CloneOf != nil && !c.exists() {
		if err := plan.UpdatePending(c.dir, func(p *plan.Pending) { p.Cloning = true }); err != nil {
			return err
		}
	}
	if err := r.share(ctx, c); err != nil {
		return err
	}
	if len(c.roles)+len(c.catalog.Steps)+len(c.inOrder()) > 0 {
		c.look(ctx) // the user may have taken time to answer
	}
	if err := r.setPasswords(ctx, c); err != nil {
		return err
	}
	if err := r.convergeCatalog(ctx, c); err != nil {
		return err
	}
	if err := r.joinAll(ctx, c); err != nil {
		return err
	}
	if err := r.afterJoins(ctx, c); err != nil {
		return err
	}
	if err := r.removeAll(ctx, c); err != nil {
		return err
	}
	return r.finishMove(ctx, c)
}

func (r *run) joinAll(ctx context.Context, c *cluster) error {
	due := c.inOrder()
	var waiting []*host
	for i, wasNew := 0, false; i < len(due); i++ {
		h := due[i]
		alike := func(other *host) bool {
			return other.isQuick() && other.isClient() == h.isClient() && other.New == h.New
		}
		// The first application's host shows that the change works.
		if h.isQuick() && (!h.isClient() || i > 0 && due[i-1].isClient() && h.New == wasNew) {
			together := due[i:]
			if end := slices.IndexFunc(together, func(other *host) bool { return !alike(other) }); end > 0 {
				together = together[:end]
			}
			if err := r.joinTogether(ctx, c, together, i, len(due)); err != nil {
				return err
			}
			i += len(together) - 1
			continue
		}
		wasNew = h.New
		if h.New && !h.isClient() {
			if err := r.makeRoom(ctx, c, h); err != nil {
				return err
			}
		}
		if h.New && h.isClient() { // its router should find a primary
			if err := r.finishWaiting(ctx, c, &waiting); err != nil {
				return err
			}
		}
		finished, err := r.join(ctx, c, h, fmt.Sprintf("[%d/%d] %s", i+1, len(due), h.Name))
		if err != nil {
			return err
		}
		if !finished {
			waiting = append(waiting, h)
		}
	}
	return r.finishWaiting(ctx, c, &waiting)
}

// isQuick reports whether a join restarts no agent.
func (h *host) isQuick() bool {
	return h.isClient() || slices.Equal(h.Changes, []string{plan.LoginsFile})
}

// joinTogether joins on several hosts at once, and prints each one's output when all have ended.
func (r *run) joinTogether(ctx context.Context, c *cluster, hosts []*host, done, total int) error {
	outs, errs := make([]bytes.Buffer, len(hosts)), make([]bytes.Buffer, len(hosts))
	err := all(hosts, func(h *host) error {
		i := slices.Index(hosts, h)
		_, err := h.call(ctx, onhost.Request{Verb: onhost.Join, Bundle: c.bundleOf(h), Options: r.optionsFor(c, h)}, &outs[i], &errs[i])
		h.New, h.Changes = false, nil
		return err
	})
	for i, h := range hosts {
		r.app.Printf("[%d/%d] %s\n", done+i+1, total, h.Name)
		_, _ = outs[i].WriteTo(&indented{print: r.app.Printf}) // it never fails
		_, _ = errs[i].WriteTo(&indented{print: r.app.Errorf})
	}
	return err
}

// moving returns the members that have yet to give up the former place of the backups.
func (c *cluster) moving() []*host { return those(c.hosts, func(h *host) bool { return h.Moves }) }

// finishMove begins the backup only now. Until all members archive to the new repository, a failover could leave a gap there.
func (r *run) finishMove(ctx context.Context, c *cluster) (err error) {
	if len(c.moving()) == 0 {
		return nil
	}
	var made onhost.Reply
	c.look(ctx)
	switch {
	case c.leader() == nil:
		return errors.Join(errors.New("this run has no connection to the primary, which has to make a backup"), c.unknown)
	case !c.state.Standby:
		heading := "Making a full backup in " + c.Cluster.Backups.To + "."
		if made, err = r.step(ctx, heading, c.leader(), onhost.Request{Verb: onhost.BackUpMoved}); err != nil {
			return err
		}
	}
	for _, h := range c.moving() {
		if _, err := r.do(ctx, h, onhost.Request{Verb: onhost.EndMove, Name: made.Label}); err != nil {
			return err
		}
		h.Moves = false
	}
	r.app.Println("The backups have moved. The former repository gets nothing more, and nothing is deleted from it.")
	return nil
}

func (r *run) setPasswords(ctx context.Context, c *cluster) error {
	if len(c.roles) == 0 {
		return nil
	}
	leader := c.leader()
	if leader == nil {
		return errors.Join(errors.New("this run has no connection to the primary, on which the passwords have to change"), c.unknown)
	}
	_, err := r.step(ctx, "Changing the password of "+join(c.roles)+" on "+leader.Name+".", leader, c.passwordRequest(onhost.SetPasswords))
	if err == nil {
		c.roles, c.Pending.ApplicationPassword = nil, false
	}
	return err
}

// inOrder returns the hosts that have to join.
func (c *cluster) inOrder() []*host {
	due := those(c.hosts, func(h *host) bool { return len(h.Changes) > 0 })
	slices.SortStableFunc(due, func(a, b *host) int {
		return cmp.Or(cmp.Compare(c.turnOf(a), c.turnOf(b)), cmp.Compare(a.kind, b.kind))
	})
	return due
}

// turnOf puts the leader after the standbys, so that a change that PostgreSQL refuses stops the run on one of those.
func (c *cluster) turnOf(h *host) int {
	leads := h.kind == member && h.Name == c.state.Leader
	return slices.Index([]bool{
		h.isClient() && !h.New, // applications need a new password at once, and a new authority before any member has it
		leads && !h.New && (h.Expired || len(c.state.Streaming) == 0), // each standby would wait for it in vain
		h.Stopped, // the store may need its vote
		!h.New && !leads,
		!h.New,
		!h.isClient(),
		true,
	}, true)
}

func (r *run) join(ctx context.Context, c *cluster, h *host, heading string) (finished bool, err error) {
	reply, err := r.step(ctx, heading, h, onhost.Request{Verb: onhost.Join, Bundle: c.bundleOf(h), Options: r.optionsFor(c, h)})
	if err != nil {
		return false, err
	}
	if !h.isClient() {
		h.id.Host, h.id.ClusterID = h.Host, c.Cluster.ID
	}
	h.New, h.Changes, h.HasData = false, nil, h.HasData || h.kind == member && !reply.Unfinished
	return !reply.Unfinished, nil
}

// finishWaiting joins again where the other voters were missing.
func (r *run) finishWaiting(ctx context.Context, c *cluster, waiting *[]*host) error {
	for _, h := range *waiting {
		finished, err := r.join(ctx, c, h, "Waiting for "+h.Name+".")
		if err != nil {
			return err
		}
		if !finished && c.state.Paused {
			return fmt.Errorf("%s has its files, but in maintenance mode its PostgreSQL is not started: run `regent resume`", h.Name)
		}
		if !finished {
			return fmt.Errorf("%s has its files, but not its role. If it waits for hosts that run, open the port %d between them",
				h.Name, c.Cluster.Ports.Raft)
		}
	}
	*waiting = nil
	return nil
}

// makeRoom removes what the cluster has under the name or the address of a new host.
func (r *run) makeRoom(ctx context.Context, c *cluster, heir *host) error {
	for _, old := range c.replaced() {
		if c.successorOf(old.Host) == heir {
			if err := r.remove(ctx, c, old); err != nil {
				return err
			}
		}
	}
	return nil
}

// removeAll takes a leader last, so that it hands over to a member that stays.
func (r *run) removeAll(ctx context.Context, c *cluster) error {
	leads := func(h *host) bool { return h.Name == c.state.Leader }
	for _, old := range slices.Concat(those(c.removed(), func(h *host) bool { return !leads(h) }), those(c.removed(), leads)) {
		if err := r.remove(ctx, c, old); err != nil {
			return err
		}
	}
	return r.forgetReplaced(c)
}

// forgetReplaced drops the hosts whose successors have joined. What has their names now must never be removed for them.
func (r *run) forgetReplaced(c *cluster) error {
	for _, old := range slices.Clone(c.leaving) {
		if heir := c.successorOf(old.Host); heir != nil && heir.hasJoined(c) {
			if err := c.forget(old); err != nil {
				return err
			}
		}
	}
	return nil
}

func (c *cluster) forget(old *host) error {
	old.hangUp()
	c.leaving = slices.DeleteFunc(c.leaving, func(h *host) bool { return h == old })
	return plan.UpdatePending(c.dir, func(p *plan.Pending) { p.Removed = slices.DeleteFunc(p.Removed, old.Is) })
}

// remove takes the vote before it stops the host, because the store refuses that if too few voters would be left.
func (r *run) remove(ctx context.Context, c *cluster, old *host) error {
	if !c.exists() {
		return c.forget(old)
	}
	c.look(ctx)
	if c.unknown != nil {
		return fmt.Errorf("remove %s: %w", old.Name, c.unknown)
	}
	helper, staying := c.asked, names(those(c.helpers(), func(h *host) bool { return h.Name != old.Name }))
	r.app.Printf("Removing %s.\n", old.Name)
	requests := []onhost.Request{{Verb: onhost.StepDown, Name: old.Name, Names: staying}, {Verb: onhost.TakeVote, Name: old.Name}}
	for _, request := range requests {
		if _, err := r.do(ctx, helper, request); err != nil {
			return err
		}
	}
	switch {
	case c.outOfReach(old):
		r.warn(old.Name + " still runs, and this run has no connection to it. It keeps its files and its data.")
		return c.forget(old)
	case c.canRetire(old):
		if _, err := r.do(ctx, old, onhost.Request{Verb: onhost.Retire}); err != nil {
			return err
		}
	case old.unreachable != nil:
		r.warn(fmt.Sprintf("%v\nIt keeps its files and its data. If it comes back, disable its units regent and regent-backup.timer.",
			old.unreachable))
	}
	if _, err := r.do(ctx, helper, onhost.Request{Verb: onhost.Remove, Name: old.Name}); err != nil {
		return err
	}
	return c.forget(old)
}

// noticeWait is how long an agent may take to report that a parameter waits for a restart.
const noticeWait = 15 * time.Second

// restart first waits until the members know of the need. One whose parameter has got its running value back never does.
func (r *run) restart(ctx context.Context, c *cluster) error {
	expected := names(those(c.hosts, func(h *host) bool { return h.expectsRestart }))
	for begun := time.Now(); r.Restart || len(expected) > 0; {
		c.look(ctx)
		if len(plan.Without(expected, c.state.PendingRestart)) == 0 || time.Since(begun) > noticeWait {
			break
		}
		if err := routines.Wait(ctx, 300*time.Millisecond); err != nil {
			return err
		}
	}
	if !r.Restart || r.Patch != "" || c.unknown == nil && len(c.state.PendingRestart) == 0 {
		return nil
	}
	var requests []onhost.Request
	if len(c.members()) == 1 || c.state.LoweredLimit != "" {
		requests = append(requests, onhost.Request{Verb: onhost.RestartInPlace, Name: cmp.Or(c.state.Leader, c.members()[0].Name)})
	}
	if len(c.members()) > 1 {
		requests = append(requests, onhost.Request{Verb: onhost.Restart})
	}
	r.app.Println("Restarting PostgreSQL.")
	for _, request := range requests {
		if _, err := r.do(ctx, c.helpers()[0], request); err != nil {
			return err
		}
	}
	c.look(ctx)
	if leader := c.leader(); leader != nil && c.Cluster.Backups.To != "" { // it may only now have begun to archive
		_, err := r.do(ctx, leader, onhost.Request{Verb: onhost.FirstBackup})
		return err
	}
	return nil
}
