package agent

import (
	"context"
	"log/slog"
	"slices"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr"
)

// observer probes PostgreSQL on request. All requests that arrive during a probe cause one more probe.
type observer struct {
	pg *pgmgr.Manager
	// commanded reports whether the state machine has ordered the server's promotion.
	commanded func() bool
	// adopt makes the keeper adopt a server that it doesn't know about (S5).
	adopt func(context.Context)
	// dismiss ends a keeper that still guards the path where the data directory was before it was moved.
	dismiss func(context.Context)
	mail    *mailbox
	log     *slog.Logger
	asked   chan struct{}
	probed  chan events.PostgresState // for the recovery watch; latest only
	last    events.PostgresState      // owned by run
	// up is the pid of the last server that was seen answering. It is unseen before the first probe, when the server may
	// already have been up for a long time.
	up int
	// doubted is set if the previous probe was discarded; see agentWasSuspended.
	doubted bool
}

const unseen = -1

func (a *Agent) newObserver() *observer {
	return &observer{
		pg: a.opt.Postgres, commanded: a.orderedPromotion, adopt: a.adoptForeign, dismiss: a.dismissMisplacedKeeper, mail: a.mail, log: a.log,
		asked: make(chan struct{}, 1), probed: make(chan events.PostgresState, 1),
		up: unseen,
	}
}

// kick requests a probe. It never blocks.
func (o *observer) kick() {
	routines.Notify(o.asked)
}

func (o *observer) run(ctx context.Context) {
	defer func() {
		polite, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		o.pg.Close(polite)
	}()
	for notified(ctx, o.asked) {
		o.probe(ctx)
	}
}

// observeWithin is the timeout of a probe.
const observeWithin = 5 * time.Second

// agentWasSuspended reports whether a probe should be discarded and repeated. That is the case if it got no answer and
// ended long after its timeout, which suggests that the agent itself was suspended. It is never true twice in a row,
// because a hanging disk looks the same.
func (o *observer) agentWasSuspended(st events.PostgresState, took time.Duration) bool {
	o.doubted = !o.doubted && o.last.Ready && st.Running && !st.Ready && took > observeWithin+time.Second
	return o.doubted
}

func (o *observer) probe(ctx context.Context) {
	began := mono.Now()
	ctx, cancel := context.WithTimeout(ctx, observeWithin)
	defer cancel()
	st, err := o.pg.Observe(ctx)
	if err != nil {
		if ctx.Err() == nil {
			o.log.Debug("PostgreSQL could not be observed", "err", err)
		}
		return
	}
	if o.agentWasSuspended(st, mono.Now().Sub(began)) {
		o.kick()
		return
	}
	o.dismiss(ctx)
	if st.Running {
		o.adopt(ctx)
	}
	o.edges(st)
	o.last = st
	o.mail.put(events.PostgresObserved{State: st, Began: began})
	select {
	case <-o.probed: // drop the previous result, which was not read
	default:
	}
	o.probed <- st
}

// edges sends an event for each change since the previous probe.
func (o *observer) edges(st events.PostgresState) {
	was := o.last
	if st.Ready && st.PID != o.up && o.up != unseen {
		o.mail.put(events.PostgresUp{PID: st.PID})
	}
	if st.Ready {
		o.up = st.PID
	} else if o.up == unseen {
		o.up = 0
	}
	if !was.Ready || !st.Ready || was.PID != st.PID {
		return
	}
	if was.InRecovery && !st.InRecovery && !o.commanded() {
		o.mail.put(events.UnexpectedPrimary{Timeline: st.Timeline})
	}
	if was.Streaming && !st.Streaming && st.InRecovery {
		o.mail.put(events.WalReceiverEnded{Upstream: was.Upstream})
	}
	for _, s := range was.Standbys {
		if s.SyncState != "sync" && s.SyncState != "quorum" {
			continue
		}
		if !slices.ContainsFunc(st.Standbys, func(now events.StandbyState) bool { return now.Name == s.Name }) {
			o.mail.put(events.SyncLost{Standby: s.Name, Mode: s.SyncState})
		}
	}
}
