package chronicle

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/explain/story"
)

// discarded begins the loss of a synchronous failover whose former primary had more WAL.
const discarded = story.NoneAcknowledged + ". Discarded: "

// promotion returns the entry with which the successor's promotion began, or the zero value.
func (h History) promotion(o Outage) (found Entry) {
	for _, e := range h.Account(o.To).Entries {
		if e.Phase == fsm.Promoting && e.Time.After(o.Began.Add(-skew)) && e.Time.Before(o.Ended.Add(skew)) &&
			(e.Succession == nil || e.Succession.From == o.From) {
			found = e
		}
	}
	return found
}

// copied returns when the former primary was first seen with other data, or zero if it has not been since the outage. Its
// agent may have made a new copy, or an operator has replaced the data before the first comparison.
func (h History) copied(o Outage) time.Time {
	var cloning, compared bool
	for _, e := range h.Account(o.From).Entries {
		switch {
		case e.Time.Before(o.Began):
		case e.Verdict != "" && !compared:
			if _, other := h.identify(o, e); other {
				return e.Time
			}
			compared = true
		case e.Phase == "":
		case cloning && e.Phase == fsm.Starting:
			return e.Time
		default:
			cloning = cloning || e.Phase == fsm.Cloning
		}
	}
	return time.Time{}
}

// identify reports whether a comparison is known to be of the data on which the former primary led, or known not to be.
func (h History) identify(o Outage, e Entry) (own, other bool) {
	s := h.promotion(o).Succession
	if e.Compared == nil {
		return false, false
	}
	named := s != nil && s.Data != ""
	other = e.Compared.Behind || named && s.Data != e.Compared.ID
	return named && !other, other
}

// committedLocally reports whether the former primary has found that its commits had waited for no standby.
func (h History) committedLocally(o Outage) bool {
	entries := h.Account(o.From).Entries
	i := slices.IndexFunc(entries, func(e Entry) bool { return e.GivenUp != nil && !e.Time.Before(o.Began) })
	return i >= 0 && entries[i].GivenUp.LocalCommit
}

// explain finds an outage's cause, its loss, and the remedy.
func (h History) explain(o *Outage) {
	promotion := h.promotion(*o)
	s, left := promotion.Succession, h.leaving(*o)
	o.Cause = h.cause(*o)
	var compared bool
	o.Loss, o.Lost, compared = h.loss(*o)
	gone := !compared && !h.copied(*o).IsZero() && (s == nil || !s.Commits.Safe())
	switch {
	case gone:
		o.Loss = fmt.Sprintf("not known: the data of %s was replaced before it was compared, so its last commits may be lost", o.From)
	case o.Lost && promotion.Synchronous && !h.committedLocally(*o):
		o.Loss, o.Lost = discarded+o.Loss, false
	case !compared && s != nil:
		o.Loss = s.Loss(o.To)
	}
	if !compared && s != nil && !s.Commits.Safe() && o.Basis == byWrites {
		o.Loss += fmt.Sprintf(". %s has the commits up to %s", o.To, o.Began.In(h.Until.Location()).Format("15:04:05.000"))
	}
	if o.To == "" || o.To == o.From {
		return
	}
	if s == nil && !compared && h.unwitnessed(*o) {
		o.Loss = "not known while neither of them can be asked"
		return
	}
	if s == nil { // the successor runs Patroni, or its journal doesn't reach back
		s = &story.Succession{From: o.From, Planned: left.Phase != ""}
	}
	if o.Failover = !s.Planned || isFailure(left); !o.Failover {
		return
	}
	switch former := h.Account(o.From); {
	case o.Lost:
		o.Remedy = fmt.Sprintf("Review what %s discarded, and repeat those writes if you need them.", o.From)
	case gone:
		o.Remedy = fmt.Sprintf("Check that %s has your application's last writes from before the failover.", o.To)
	case former.Silent == ErrNone.Error():
		o.Remedy = fmt.Sprintf("Check with `regent list` that %s follows %s.", o.From, o.To)
	case former.Present == nil && !compared:
		o.Remedy = s.Remedy()
	case former.Present == nil:
		o.Remedy = story.Succession{From: o.From, Commits: story.CommitsComplete}.Remedy()
	case former.Present != nil && former.Present.Phase != fsm.Following && former.Present.Phase != fsm.Leading:
		o.Remedy = fmt.Sprintf("Check that %s rejoins: `regent why --member %s` says what it is doing.", o.From, o.From)
	default:
		o.Remedy = fmt.Sprintf("%s has rejoined. Look in the logs of its host for why it failed.", o.From)
	}
}

// unwitnessed reports whether nothing tells a change of the primary from a switchover: both parties are down, and nobody else
// has missed the former one.
func (h History) unwitnessed(o Outage) bool {
	down := func(name events.NodeName) bool {
		return !slices.Contains([]string{"", ErrNone.Error()}, h.Account(name).Silent)
	}
	return down(o.From) && down(o.To) && h.leaving(o).Phase == "" && !h.missedAt(o.From, o.Began) &&
		!slices.ContainsFunc(h.Entries, func(e Entry) bool {
			return e.Phase == fsm.Racing && e.Time.After(o.Began.Add(-skew)) && !e.Time.After(o.Ended)
		})
}

// isFailure reports whether a leader left its role because something failed.
func isFailure(left Entry) bool {
	return !slices.Contains([]fsm.Trigger{"", fsm.SwitchoverAccepted, fsm.ShutdownAsked, fsm.ClusterDemoted}, left.Trigger) &&
		left.Phase != fsm.Restarting
}

// LastFailover returns the latest failover, or nil. With current set, it does so only while no other member has led since.
func (h History) LastFailover(current bool) *story.Failover {
	for _, o := range slices.Backward(h.changes) {
		if o.Failover && o.Change == "" {
			if strings.HasPrefix(o.Loss, discarded) { // the outage itself has the details
				o.Loss = story.NoneAcknowledged
			}
			whole := h.outageOf(o)
			if !whole.Ongoing {
				o.Ended = whole.Ended
			}
			return &story.Failover{Time: o.Ended, From: o.From, To: o.To, Outage: whole.Length(), AtLeast: whole.AtLeast, Ongoing: whole.Ongoing,
				Cause: whole.Cause, Loss: o.Loss, Lost: o.Lost, Do: o.Remedy}
		}
		if current && (o.To != o.From || o.Change != "") {
			break
		}
	}
	return nil
}

// LastChange returns when this member last saw the leader lock go to another member. It is zero if it has not.
func (a Account) LastChange() (at time.Time) {
	var leader Sighting
	for _, s := range a.Sightings {
		if s.Leader == "" {
			continue
		}
		if leader.Leader != "" && s.Leader != leader.Leader {
			at = s.Time
		}
		leader = s
	}
	return at
}
