package session

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/fsm/quorum"
	"github.com/pgregent/regent/internal/base/pyfmt"
	"github.com/pgregent/regent/internal/base/pyjson"
	agents "github.com/pgregent/regent/internal/cutover"
)

// Cluster is a view of the store as operators see it.
type Cluster struct {
	events.ClusterView
	Name    string
	All     []Member
	Dynamic pyjson.Value
	Stored  dcs.View
	Record  cutover.Record
}

// Member is a member with the parts of its key that only people read.
type Member struct {
	events.Member
	Doc  pyjson.Value // the key's value; null when it is no mapping
	Host string
	Port int
}

// ReadCluster decodes a view of the store. Keys that can't be parsed count as empty.
func ReadCluster(name string, v dcs.View) Cluster {
	c := Cluster{ClusterView: dcs.Decode(v), Name: name, Stored: v}
	if config, err := pyfmt.Parse(c.Config.Raw); err == nil {
		c.Dynamic = config
	}
	c.Record, _ = agents.Read(v) // commands that change the record report this error
	if r := c.Record; r.Change.Halts() && r.Generation.System.Valid() {
		c.Initialize.SystemID = r.Generation.System // the initialize key has no valid identifier meanwhile
	}
	for _, m := range c.Members {
		out := Member{Member: m}
		if kv, ok := v.Get(dcs.MemberKey(m.Name)); ok {
			if doc, err := pyfmt.Parse(kv.Value); err == nil && doc.IsObject() {
				out.Doc = doc
			}
		}
		if up, ok := m.Upstream(); ok {
			out.Host, out.Port = up.Host, up.Port
		}
		c.All = append(c.All, out)
	}
	return c
}

// Find returns the member of that name.
func (c Cluster) Find(name events.NodeName) (Member, bool) {
	for _, m := range c.All {
		if m.Name == name {
			return m, true
		}
	}
	return Member{}, false
}

// StandbyCluster reports whether the cluster follows another one.
func (c Cluster) StandbyCluster() bool {
	s := c.Dynamic.Get("standby_cluster")
	return s.Get("host").Truthy() || s.Get("port").Truthy() || s.Get("restore_command").Truthy()
}

// Paused reports whether maintenance mode is on.
func (c Cluster) Paused() bool { return c.Dynamic.Get("pause").IsOn() }

// PauseRemembered reports whether the store has lost the configuration, and the members remember that maintenance mode
// is on.
func (c Cluster) PauseRemembered() bool {
	return c.Config.Stored() == 0 && slices.ContainsFunc(c.All, func(m Member) bool { return m.Pause })
}

func (c Cluster) quorumMode() bool {
	return strings.EqualFold(c.Dynamic.Get("synchronous_mode").Str(), "quorum")
}

// Synchronous reports whether synchronous or quorum mode applies. It never does in a standby cluster.
func (c Cluster) Synchronous() bool {
	return (c.quorumMode() || c.Dynamic.Get("synchronous_mode").IsOn()) && !c.StandbyCluster()
}

// InSync reports whether commits wait for the member. Names are compared case-insensitively.
func (c Cluster) InSync(name events.NodeName) bool {
	return quorum.Synchronous(c.Sync, name, c.quorumMode())
}

// Role returns the role for the table. It comes from the leader and sync keys, not from the member's own key.
func (c Cluster) Role(m Member) string {
	switch {
	case m.Name == c.Leader.Name && c.StandbyCluster():
		return "Standby Leader"
	case m.Name == c.Leader.Name:
		return "Leader"
	case c.InSync(m.Name) && c.quorumMode():
		return "Quorum Standby"
	case c.InSync(m.Name):
		return "Sync Standby"
	default:
		return "Replica"
	}
}

// State returns the state for the table. For a replica, that is its replication state, which says more than "running".
func (c Cluster) State(m Member) string {
	if c.Role(m) != "Leader" && m.ReplicationState != "" {
		return m.ReplicationState
	}
	return m.State
}

// Orphan is a primary that other members have found running while there is no leader.
type Orphan struct {
	Name   string
	SeenBy []string
}

// Orphans lists the primaries that run although nobody holds the leader lock.
func (c Cluster) Orphans() []Orphan {
	if c.Leader.Locked() {
		return nil // the members' reports are out of date
	}
	var out []Orphan
	for _, m := range c.All {
		i := slices.IndexFunc(out, func(o Orphan) bool { return o.Name == string(m.Orphan) })
		switch {
		case m.Orphan == "":
		case i < 0:
			out = append(out, Orphan{string(m.Orphan), []string{string(m.Name)}})
		default:
			out[i].SeenBy = append(out[i].SeenBy, string(m.Name))
		}
	}
	return out
}

// LagMB is how far a position is behind the leader's, in whole megabytes.
func (c Cluster) LagMB(at events.LSN) pyjson.Value {
	behind := uint64(0)
	if c.Status.Optime > at {
		behind = uint64(c.Status.Optime - at)
	}
	return pyjson.Uint(roundMB(behind))
}

// roundMB rounds half to even, as Python does.
func roundMB(bytes uint64) uint64 {
	const mb = 1 << 20
	whole, rest := bytes/mb, bytes%mb
	if rest > mb/2 || rest == mb/2 && whole%2 == 1 {
		whole++
	}
	return whole
}

// LSN reads a position of the member's key; 0 when there is none.
func (m Member) LSN(field string) events.LSN {
	n, _ := m.Doc.Get(field).Uint64()
	return events.LSN(n)
}

// PendingReasons lists what waits for a restart, one line per parameter.
func (m Member) PendingReasons() []string {
	var out []string
	reasons := m.Doc.Get("pending_restart_reason")
	for _, name := range reasons.Keys() {
		change := reasons.Get(name)
		out = append(out, fmt.Sprintf("%s: %s->%s", name, change.Get("old_value").Text(), change.Get("new_value").Text()))
	}
	return out
}

// RestartSchedule is when the member restarts, and under which condition.
func (m Member) RestartSchedule() string {
	s := m.Doc.Get("scheduled_restart")
	at := s.Get("schedule").Text()
	if !s.IsObject() || at == "" {
		return ""
	}
	if version := s.Get("postgres_version").Str(); version != "" {
		at += " if version < " + version
	}
	return at
}

// Address is host:port, with brackets around an IPv6 address, which could not be told
// from its port otherwise.
func (m Member) Address() string {
	return events.Upstream{Host: m.Host, Port: m.Port}.Addr()
}

// MemberNames lists names, sorted as members are.
func MemberNames(ms []Member, keep func(Member) bool) []events.NodeName {
	var out []events.NodeName
	for _, m := range ms {
		if keep(m) {
			out = append(out, m.Name)
		}
	}
	return out
}

// JoinNames lists the members' names, separated by commas.
func JoinNames(ms []Member) string {
	return quorum.Join(MemberNames(ms, func(Member) bool { return true }), ", ")
}

// Those returns the members that keep accepts.
func Those(ms []Member, keep func(Member) bool) []Member {
	return slices.DeleteFunc(slices.Clone(ms), func(m Member) bool { return !keep(m) })
}

func (c Cluster) leads(m Member) bool { return m.Name == c.Leader.Name }

// LeaderFirst lists the members, the leader in front.
func (c Cluster) LeaderFirst() []Member {
	return append(Those(c.All, c.leads), slices.DeleteFunc(slices.Clone(c.All), c.leads)...)
}

// LeaderLast orders members so that clients lose their primary once, and replicas have what
// they need before it restarts.
func (c Cluster) LeaderLast(ms []Member) []Member {
	return append(slices.DeleteFunc(slices.Clone(ms), c.leads), Those(ms, c.leads)...)
}

// LoopWait returns the cluster's loop_wait.
func (c Cluster) LoopWait() time.Duration {
	var seconds float64
	if _, err := fmt.Sscan(c.Dynamic.Get("loop_wait").Text(), &seconds); err != nil || seconds <= 0 || seconds > 3600 {
		return 10 * time.Second
	}
	return time.Duration(seconds * float64(time.Second))
}

// AnswerTimeout returns how long to wait for a request that makes no progress. Members answer within twice loop_wait,
// or 20 seconds if that is longer. The timeout adds a few seconds.
func AnswerTimeout(c Cluster) time.Duration {
	loop := 10 * time.Second
	if n, ok := c.Dynamic.Get("loop_wait").Uint64(); ok {
		loop = max(loop, time.Duration(min(n, 3600))*time.Second)
	}
	return 2*loop + 10*time.Second
}

// SlotLossFooter has a line for each slot whose consumer has missed changes.
func SlotLossFooter(losses []events.SlotLoss) string {
	var b strings.Builder
	for _, l := range losses {
		b.WriteString(Printable(fmt.Sprintf(" The %s (%s): %s. %s, then: regent slots --acknowledge %s",
			l.Finding(), l.At, l.Why, l.Remedy(), l.Name)) + "\n")
	}
	return b.String()
}

// StuckSlotsFooter is the line about a standby's slots that are about to expire, or "" if it has none.
func StuckSlotsFooter(m Member) string {
	if m.StuckSlots == "" {
		return ""
	}
	return Printable(" Unused slots that retain WAL on the standby "+string(m.Name)+": "+m.StuckSlots) +
		"; dropped after member_slots_ttl\n"
}
