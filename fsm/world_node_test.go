package fsm

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/internal/takeover"
)

// node is one member of a world: its agent, and its server.
type node struct {
	w      *world
	index  int
	name   events.NodeName
	m      *Machine
	s      State // survives the agent, as its journal does
	set    events.Settings
	pg     *server
	client *mem.Client
	watch  *mem.Client
	// at is the store in use, and other is a client of the other store. arrived is the remembered migration that led here.
	at      int
	other   *mem.Client
	arrived string
	base    events.Revision // see agent.Options.KeeperBase

	up  bool
	off bool // an operator keeps its agent from running
	// recalled is set while the remembered configuration is in effect, because the store has lost it.
	recalled bool
	boots    int
	run      int // outcomes of a previous run are dropped
	opened   int // the generation of the store that this run opened
	replaced bool
	looking  int // the run whose observation is under way
	frozen   bool
	awake    events.Instant // since when its agent has been at work
	placed   events.Instant // when it last found its role after a start
	granted  time.Duration  // the longest lease that it has had
	revoked  []events.LeaseID
	missed   []func()
	offline  bool
	deaf     events.Instant // its watch brings nothing until then
	distance time.Duration  // how much longer each call to the store takes
	seen     events.Revision
	status   []byte // the last value of the status key that this run's watch has brought
	lane     []Ordered
	busy     bool
	aborted  events.ActionID
	said     map[string]Respond // the answers to what was asked
	timer    int
	down     bool // DCSUnavailable has been sent
	hearing
	lockedOut bool // its server refuses the agent's login
	broken    bool // its server can't be promoted
	removals
	record
}

// waitLimit returns how long a rogue primary may run beside an agent. One that has just started must first ask the
// store whether the lease is its own.
func (n *node) waitLimit() time.Duration {
	if n.pg.rogue < n.awake || n.pg.rogue < n.placed || n.s.Phase == Init {
		return max(n.set.TTL, n.granted) + 700*time.Millisecond
	}
	return 700 * time.Millisecond
}

// start begins a run of the agent.
func (n *node) start() {
	if n.up {
		return
	}
	if n.opened != n.w.generation {
		n.connect()
	}
	n.up, n.seen, n.lane, n.busy, n.down, n.opened, n.replaced = true, 0, nil, false, false, n.w.generation, false
	n.run++
	n.status = nil
	n.awake, n.aborted = n.w.now, events.ActionID{}                // with a lost journal ids start over
	n.set.Pause, n.set.ConfigVersion, n.recalled = false, 0, false // what the file says
	n.takeKind(nil)
	n.w.note("%s agent starts", n.name)
	n.take(events.AgentStarted{Node: n.name, Scope: "demo", Version: "test", Boot: fmt.Sprint("boot", n.boots), Settings: n.set,
		Run: fmt.Sprint(n.name, "-", n.run), Arrived: n.arrived, KeeperBase: n.base, Path: "/service/demo/"})
	n.later(5*time.Millisecond, func() {
		found := events.KeeperFound{}
		if n.pg.running {
			found.PID, found.Armed, found.Deadline = n.pg.pid, n.pg.armed.Revision != 0, n.pg.armed.Deadline
			if n.pg.waived != nil {
				found.Waived, found.WaivedAt = n.pg.waived.Reason, n.pg.waived.Config
			}
		}
		n.take(found)
	})
}

// kill ends the agent as SIGKILL does. The server and its keeper live on.
func (n *node) kill() {
	n.w.note("%s agent killed", n.name)
	n.up = false
	n.run++
}

// later does something for this run of the agent; a frozen one does it after the thaw.
func (n *node) later(d time.Duration, do func()) {
	run := n.run
	n.w.after(d, func() {
		switch {
		case run != n.run || !n.up:
		case n.frozen:
			n.missed = append(n.missed, do)
		default:
			do()
		}
	})
}

// see brings the newest view of the store to the machine.
func (n *node) see() {
	if !n.up || n.frozen || n.offline || n.w.now < n.deaf || n.opened != n.w.generation || n.home().Revision() <= n.seen {
		return
	}
	v, err := n.watch.View(context.Background(), dcs.Linearizable)
	if err != nil || v.Revision <= n.seen {
		return
	}
	n.seen = v.Revision
	n.later(n.distance/2+n.w.between(time.Millisecond, 20*time.Millisecond), func() {
		if kv, ok := v.Get(dcs.KeyStatus); ok {
			n.status = kv.Value
		}
		n.take(events.ClusterObserved{View: n.w.decode(v)})
	})
}

// take steps the machine, and carries out what it orders.
func (n *node) take(ev events.Event) {
	if seen, ok := ev.(events.ClusterObserved); ok {
		n.configure(seen.View)
	}
	for n.up {
		before := n.s
		entry := events.Entry{Seq: n.s.Seq + 1, At: n.w.now, Wall: int64(n.w.now), Event: ev}
		next, d := n.m.Step(n.s, entry)
		n.s = next
		if before.Pause.Until != 0 && n.pg.rogue != 0 {
			n.pg.rogue = n.w.now // its time is counted from the delayed end of maintenance mode
		}
		if n.w.without == ruleVote && n.s.Vote.Stage == takeover.Assumed {
			n.s.Vote = Vote{}
		}
		if n.w.stepped != nil {
			n.w.stepped(n, before, next, entry, d)
		}
		if d.Fired() || d.Trigger != "" {
			n.w.note("%s %s: %s -%s-> %s: %s", n.name, ev.Kind(), d.From, d.Trigger, d.To, d.Reason.Text)
		}
		if d.From == Init && d.To != Init {
			n.placed = n.w.now
		}
		for _, bad := range Violations(before, next, d) {
			n.w.fail("%s: %s: %s", n.name, ev.Kind(), bad)
		}
		n.checkLease(d)
		if n.s.Defects > 0 {
			n.w.fail("%s counted a defect: %+v", n.name, d)
		}
		for _, o := range d.Actions {
			n.checkOrdered(o.Action)
			n.carryOut(o)
		}
		if !d.Fired() {
			return
		}
		ev = events.Reconsider{}
	}
}

// configure brings a changed config key before the view that it came with, as agents do.
func (n *node) configure(v events.ClusterView) {
	if raw := n.s.Recall(v); raw != nil {
		if n.recalled {
			return
		}
		n.recalled = true
		v.Config.Raw = raw
	} else if n.recalled && v.Config.Version != 0 {
		n.recalled = false
	} else if v.Config.Version == 0 || v.Config.Version == n.set.ConfigVersion || v.Revision < n.s.view().Revision {
		return
	}
	n.set.BootstrapConfig = string(v.Config.Raw)
	pause := strings.Contains(string(v.Config.Raw), `"pause":true`)
	n.set.Sync = strings.Contains(string(v.Config.Raw), `"synchronous_mode":true`)
	n.set.SyncStrict = strings.Contains(string(v.Config.Raw), `"synchronous_mode_strict":true`)
	n.configureModes(v.Config.Raw)
	if n.set.Pause && !pause && n.pg.rogue != 0 {
		n.pg.rogue = n.w.now // its time is counted from here
	}
	n.set.ConfigVersion, n.set.Pause = v.Config.Version, pause
	n.takeKind(v.Config.Raw)
	changed := events.ConfigChanged{Settings: n.set}
	if strings.Contains(string(v.Config.Raw), `"invalid":true`) {
		changed.Unusable, changed.Fallback = "a setting is invalid", true
	}
	n.take(changed)
}

func (n *node) carryOut(o Ordered) {
	switch a := o.Action.(type) {
	case SetTimer:
		n.timer++
		mine := n.timer
		n.later(max(a.At.Sub(n.w.now), 0), func() {
			if mine == n.timer {
				n.take(TimerEvent(a.Name))
			}
		})
	case ObservePostgres:
		n.look()
	case Cancel:
		if a.Orderly {
			return
		}
		n.aborted = a.ID
		n.lane = slices.DeleteFunc(n.lane, func(x Ordered) bool { return x.ID == a.ID })
	case Exit:
		n.w.note("%s agent exits with %d %s", n.name, a.Code, a.Text)
		n.up = false
		n.run++
		if a.Code != 0 && n.w.calm {
			n.w.fail("%s: %s", n.name, a.Text)
		}
		if !n.off {
			n.w.after(n.w.between(100*time.Millisecond, time.Second), n.start)
		}
	case Respond:
		n.said[a.ID] = a
		n.reinitAsked = n.reinitAsked || a.Text == "reinitialize started"
	case ChangeStore:
		n.changeStore(a)
	case BeginAnew:
		n.w.note("%s starts over", n.name)
		n.up = false
		n.run++
		n.w.after(n.w.between(5*time.Millisecond, 200*time.Millisecond), n.start)
	default:
		if Operation(o.Action) {
			n.checkOrder(o.Action)
			n.lane = append(n.lane, o)
			n.operate()
			return
		}
		n.execute(o)
	}
}

// look observes the server, one probe at a time. On a busy host the probe may time out.
func (n *node) look() {
	if n.looking == n.run {
		return
	}
	n.looking = n.run
	began, late, took := n.w.now, n.w.busy && n.w.pick(4) == 0, n.w.between(time.Millisecond, 5*time.Millisecond)
	if late {
		took = n.w.between(300*time.Millisecond, 2500*time.Millisecond)
	}
	n.later(took, func() {
		n.looking = 0
		st := n.pg.observe()
		if late && st.Ready {
			st = events.PostgresState{Running: true, PID: st.PID, Why: "unknown", Hung: true, Data: st.Data, ServerVersion: st.ServerVersion}
		}
		if n.pg.lateLook {
			n.pg.lateLook, n.looking = false, n.run
			n.later(2*time.Second, func() { n.looking = 0; n.take(events.PostgresObserved{State: st, Began: began}); n.look() })
			return
		}
		n.take(events.PostgresObserved{State: st, Began: began})
	})
}

// finished reports an outcome.
func (n *node) finished(o Ordered, class events.Class, r events.Result) {
	if o.Action.Kind() == (Clone{}).Kind() && class == events.Done {
		n.reinitAsked = false
	}
	n.take(events.ActionFinished{ID: o.ID, Action: o.Action.Kind(), Class: class, Why: "told by the world", Result: r})
}

// freeze stops agent, keeper and server for a while.
func (n *node) freeze(d time.Duration) {
	if n.frozen {
		return
	}
	n.w.note("%s freezes for %s", n.name, d)
	n.frozen = true
	n.w.after(d, func() {
		n.w.note("%s thaws", n.name)
		n.frozen, n.awake = false, n.w.now
		n.pg.fence() // the keeper's clock went on; the watchdog is not modelled
		missed := n.missed
		n.missed = nil
		n.take(events.TimeJumped{By: d})
		for _, do := range missed {
			if n.up {
				do()
			}
		}
	})
}
