// Package migration has a member's state while a running cluster migrates to another store, the "target", and chooses the
// leader's next step. Stored names call a DCS migration a "move". ADR 0024 has the protocol, and its rules M1 to M3.
package migration

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/events"
)

// The steps. Each is the kind of the action that carries it out.
const (
	Open    = "open-target"
	Claim   = "claim-move"
	Grant   = "grant-target"
	Renew   = "renew-target"
	Copy    = "copy-target"
	Acquire = "acquire-target"
	Switch  = "switch-store"
)

// Situation is what a migration depends on. What it points to is only read.
type Situation struct {
	Self     events.NodeName
	Run      string
	Now      events.Instant
	Settings *events.Settings
	View     *events.ClusterView
	// Holds is set if this member has the leader lock of the old store, and StoreDown if that store doesn't answer.
	Holds, StoreDown, ChangesTTL bool
	// Copying and Acquiring are set while those steps have no outcome yet.
	Copying, Acquiring bool
	// KeeperUntil is the keeper's deadline, or 0 if it has none.
	KeeperUntil events.Instant
}

// Work is this member's state in a DCS migration.
type Work struct {
	// Epoch identifies the migration, and is empty if there is none.
	Epoch string `json:"epoch,omitempty"`
	// Reached is set once the target has been opened and read.
	Reached bool `json:"reached,omitempty"`
	// Lease, TTL and Sent are this member's lease in the target.
	Lease events.LeaseID `json:"lease,omitempty"`
	TTL   time.Duration  `json:"ttl,omitempty"`
	Sent  events.Instant `json:"sent,omitempty"`
	Tried events.Instant `json:"tried,omitempty"`
	// Copied is the version of the target's config key as copied; Config and Sync are those
	// of the keys that it was copied from.
	Copied events.Revision `json:"copied,omitempty"`
	Config events.Revision `json:"config,omitempty"`
	Sync   events.Revision `json:"sync,omitempty"`
	// Leads is set while the target's leader key is attached to the lease there. The local lease deadline is then the
	// Limit of the two leases' ends (M2).
	Leads bool `json:"leads,omitempty"`
	// Switch is the version of the config key at which SwitchStore was sent. It is 0 if none was sent, or it is known to
	// have failed. Unsure is set if it may still take effect.
	Switch events.Revision `json:"switch,omitempty"`
	Unsure bool            `json:"unsure,omitempty"`
	// Switched is set once the target is authoritative. Changed is set once ChangeStore has been ordered.
	Switched bool `json:"switched,omitempty"`
	Changed  bool `json:"changed,omitempty"`
	// Missed is set if the target has shown a migration that ended while this member was away.
	Missed bool `json:"missed,omitempty"`
	// RetryAt delays the next attempt after a failure, and Why is the cause.
	RetryAt events.Instant `json:"retry_at,omitempty"`
	Why     string         `json:"why,omitempty"`
}

// end returns the local deadline of the lease in the target.
func (m *Work) end() events.Instant { return m.Sent.Add(events.Belief(m.TTL)) }

// FreshUntil returns until when that lease has enough time left to be relied on: twice the stop budget.
func (m *Work) FreshUntil() events.Instant { return m.end().Add(-2 * events.StopBudget(m.TTL)) }

func (m *Work) fresh(now events.Instant) bool { return m.Lease != "" && now < m.FreshUntil() }

// MayHaveSwitched reports whether the target is authoritative or may be by now, whatever the last view says.
func (m *Work) MayHaveSwitched() bool { return m.Switch != 0 || m.Switched }

// Limit limits the lease deadline to the end of the lease in the target (M2). A lease that is about to end counts
// only if the target may be authoritative by now. Otherwise it is abandoned, and the leader is not demoted.
func (m *Work) Limit(now, end events.Instant) events.Instant {
	if m.MayHaveSwitched() || m.Leads && m.fresh(now) {
		return min(end, m.end())
	}
	return end
}

// RenewAt is when the lease in the target is to be renewed; 0: there is none.
func (m *Work) RenewAt() events.Instant {
	switch {
	case m.Lease == "":
		return 0
	case m.Tried > m.Sent:
		return m.Tried.Add(events.Belief(m.TTL) / 16)
	default:
		return m.Sent.Add(events.Belief(m.TTL) / 4)
	}
}

// Abandon stops relying on a lease in the target that is about to end, rather than lose the leadership over it. It reports
// whether it did. That is no longer possible once Switch has been sent.
func (m *Work) Abandon(now events.Instant) bool {
	if !m.Leads || m.MayHaveSwitched() || m.fresh(now) {
		return false
	}
	m.Leads, m.Why = false, "the target didn't confirm its lease in time"
	return true
}

// Review applies a view in the phase "both". If a key that guards the switch has changed, the switch can no longer happen.
func (m *Work) Review(v *events.ClusterView) {
	if v.Move.Epoch != m.Epoch {
		*m = Work{Epoch: v.Move.Epoch}
	}
	if m.Switch != 0 && (v.Config.Stored() > m.Switch || v.Sync.Version != m.Sync) {
		m.Switch, m.Unsure = 0, false
	}
}

// Next returns the leader's next step, or "" if it has to wait. For Copy it records the versions to copy.
func (m *Work) Next(s Situation) string {
	v := s.View
	switch {
	case v.Move.By != s.Self || v.Move.Run != s.Run:
		return Claim
	case m.Switch != 0:
		return Switch
	case s.Waits() != "":
	case m.Lease == "":
		return Grant
	case m.Copied == 0 || m.Config != v.Config.Stored() || m.Sync != v.Sync.Version:
		if !s.Acquiring {
			m.Config, m.Sync, m.Copied = v.Config.Stored(), v.Sync.Version, 0
			return Copy
		}
	case !m.fresh(s.Now):
	case !m.Leads:
		return Acquire
	case !s.Copying && s.KeeperUntil <= m.end(): // the keeper's deadline can't be moved back
		return Switch
	}
	return ""
}

// Waits returns what the leader waits for before it continues the migration, or "".
func (s Situation) Waits() string {
	v := s.View
	switch {
	case s.Settings.Pause:
		return "maintenance mode is on"
	case v.Failover.Pending():
		return "an operator asked for another leader"
	case s.ChangesTTL:
		return "the ttl is being changed"
	}
	for _, n := range v.Move.Members {
		if _, ok := v.Member(n); !ok {
			return fmt.Sprintf("%s has no key in the DCS", n)
		}
	}
	for _, m := range v.Members {
		switch {
		case m.Regent == "":
			return fmt.Sprintf("%s is a Patroni, which can't be migrated", m.Name)
		case m.Move != v.Move.Epoch:
			return fmt.Sprintf("%s has not reached the target yet", m.Name)
		}
	}
	return ""
}

// Finish applies the outcome of any action of a migration. It reports whether the old store is to be read again, and
// whether the lease in the target has ceased to limit the deadline.
func (m *Work) Finish(s Situation, ev events.ActionFinished) (reread, freed bool) {
	done, retry := ev.Class == events.Done, s.Now.Add(s.Settings.LoopWait/2)
	m.Why = ""
	if !done {
		m.Why = ev.Why
	}
	if !done && ev.Action != Renew {
		m.RetryAt = retry
	}
	switch ev.Action {
	case Open:
		if done && ev.Result.Held {
			m.Switched = true
		} else if done {
			m.Reached = true
			if s.StoreDown {
				m.RetryAt = retry
			}
		}
	case Grant:
		if done {
			m.Lease, m.TTL = ev.Result.Lease, min(ev.Result.TTL, s.Settings.TTL)
			m.Sent, m.Tried = ev.Result.SentAt, ev.Result.SentAt
		}
	case Renew:
		return false, m.renewed(s, ev)
	case Copy:
		if done {
			m.Copied = ev.Result.Revision
		}
		return !done, false
	case Acquire:
		if done {
			m.Leads = m.fresh(s.Now) && s.Holds
		} else {
			m.Copied = 0 // the copy is another member's, or the key is already held: the next renewal shows which
		}
	case Switch:
		switch {
		case done:
			m.Switched = true
		case ev.Class == events.Unknown:
			m.Unsure = true
		case !m.Unsure: // a refusal proves nothing about an earlier attempt with an unknown outcome
			m.Switch, m.Copied = 0, 0
		}
		return !done, false
	default:
		return true, false
	}
	return false, false
}

// renewed applies a renewal in the target. A lease that is gone no longer limits the deadline, unless the switch may have
// happened. In that case other members may lead now.
func (m *Work) renewed(s Situation, ev events.ActionFinished) (freed bool) {
	switch {
	case ev.Class == events.Done:
		m.Sent = max(m.Sent, ev.Result.SentAt)
		m.Leads = ev.Result.Held && m.fresh(s.Now) && s.Holds
	case ev.Class != events.Refused:
	case m.MayHaveSwitched():
		m.Sent = 1
	default:
		m.Lease, m.Leads, m.Copied = "", false, 0
		return true
	}
	return false
}
