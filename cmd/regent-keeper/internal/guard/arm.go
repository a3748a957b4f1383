package guard

import (
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// checkGrant refuses a grant whose fencing would already be due.
func checkGrant(gr keeper.Grant, now events.Instant) error {
	if gr.Budget <= 0 {
		return refuse("the grant's budget must be positive, not %s", gr.Budget)
	}
	if begin := fenceBegin(gr); !now.Before(begin) {
		return refuse("the grant has expired: fencing would have begun %s ago (the deadline is %s after that; the budget is %s)",
			now.Sub(begin).Round(time.Microsecond), gr.Deadline.Sub(begin).Round(time.Millisecond), gr.Budget.Round(time.Millisecond))
	}
	return nil
}

// fenceBegin returns when fencing begins: the deadline minus the budget (D−B).
func fenceBegin(gr keeper.Grant) events.Instant { return gr.Deadline.Add(-gr.Budget) }

// arm puts a checked grant in effect. Called with mu held.
func (g *guard) arm(gr keeper.Grant) {
	if g.waived != nil {
		g.log.Info("armed again", "pid", g.pid, "config_revision", uint64(gr.Config), "was_waived_for", string(g.waived.Reason))
	}
	g.armed, g.waived = &gr, nil
	g.highest = gr.Revision
	g.config = max(g.config, gr.Config)
	g.setTimer(fenceBegin(gr))
	g.watchdog.Watch(gr.Watchdog, gr.Deadline)
}

// waive puts a checked waiver in effect. Called with mu held.
func (g *guard) waive(w keeper.Waiver) {
	g.log.Info("fencing deadline removed", "pid", g.pid, "was_armed", g.armed != nil, "why", string(w.Reason), "config_revision",
		uint64(w.Config))
	g.armed, g.waived = nil, &w
	g.config = w.Config
	g.setTimer(0)
	g.watchdog.Release()
}

// overrules reports whether the grant is based on newer configuration than the waiver. Maintenance mode ends only at a
// later revision of /config. If a setting turned fencing off, the same revision is enough, because the setting may be
// in the agent's local file.
func overrules(gr keeper.Grant, w keeper.Waiver) bool {
	if w.Reason == keeper.WaivedFencingOff {
		return gr.Config >= w.Config
	}
	return gr.Config > w.Config
}

// extend moves the deadline of the running server (S2, S3).
func (g *guard) extend(gr keeper.Grant) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.extendLocked(gr)
}

func (g *guard) extendLocked(gr keeper.Grant) error {
	now := mono.Now()
	// The timer may fire late. A deadline that is already due must not be extended.
	g.beginFenceIfDue(now)
	switch {
	case g.phase == down:
		return refuse("no server is running")
	case g.phase == ending && !g.awaitsRestart():
		return refuse("the postmaster has exited")
	case g.fence != nil:
		return refuse("fencing has begun")
	case gr.Revision < g.highest:
		return refuse("revision %d is older than %d", gr.Revision, g.highest)
	case g.waived != nil && !overrules(gr, *g.waived):
		return refuse("disarmed (%s) at revision %d of /config; a grant based on revision %d cannot arm the keeper again",
			g.waived.Reason, g.waived.Config, gr.Config)
	}
	if err := checkGrant(gr, now); err != nil {
		return err
	}
	if g.armed != nil && gr.Revision == g.armed.Revision && gr.Deadline <= g.armed.Deadline {
		// This is the late answer to an older renewal. A newer revision, in contrast, is another lease, perhaps with a
		// shorter TTL, and replaces the deadline even with an earlier one.
		return nil
	}
	if err := g.watchdog.Refusal(gr.Watchdog); err != nil {
		g.watchdog.Watch(gr.Watchdog, gr.Deadline) // retry the device; the previous deadline stays in effect meanwhile
		return err
	}
	g.arm(gr)
	return nil
}

// disarm removes the deadline (S11). Older revisions of the leader key and of /config are still refused afterwards.
func (g *guard) disarm(w *keeper.Waiver) error {
	if w == nil {
		return refuse("disarming needs a reason and the revision of /config")
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.phase == down {
		return nil
	}
	g.beginFenceIfDue(mono.Now())
	switch {
	case g.fence != nil:
		return refuse("fencing has begun")
	case w.Config < g.config:
		return refuse("revision %d of /config is older than %d", w.Config, g.config)
	case w.Reason == "":
		return refuse("a waiver needs a reason")
	}
	g.waive(*w)
	return nil
}

// promoteFile is what PostgreSQL looks for when it gets SIGUSR1 (12 to 18; unlike
// standby.signal it has no suffix).
const promoteFile = "promote"

// promote arms the server and then promotes it as pg_ctl does, with a file and SIGUSR1. Writing the file can block, so
// other commands must not wait for promote.
func (g *guard) promote(gr keeper.Grant) error {
	if _, err := os.Stat(filepath.Join(g.dataDir, "standby.signal")); err != nil {
		return refuse("the server isn't a standby: %v", err)
	}
	file, fileErr := readPIDFile(g.dataDir)
	if err := g.armForPromotion(gr, file, fileErr); err != nil {
		return err
	}
	if err := g.watchdog.Await(gr.Watchdog, fenceBegin(gr)); err != nil {
		return err
	}
	signalFile := filepath.Join(g.dataDir, promoteFile)
	if err := os.WriteFile(signalFile, nil, 0o600); err != nil {
		return refuse("write %s (the keeper stays armed): %v", signalFile, err)
	}
	err := g.signalPromotion()
	if err != nil {
		if rmErr := os.Remove(signalFile); rmErr != nil && !os.IsNotExist(rmErr) {
			return refuse("%v; also, %s could not be removed: %v", err, signalFile, rmErr)
		}
	}
	return err
}

// armForPromotion arms the server if the postmaster is ready for the signal. SIGUSR1 would kill a postmaster that has
// not installed its signal handlers yet.
func (g *guard) armForPromotion(gr keeper.Grant, file pidFile, fileErr error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.asked {
		return refuse("the server is being stopped")
	}
	if g.phase == starting || g.phase == running && (fileErr != nil || file.pid != g.pid || file.status == "") {
		return refuse("the server is still starting: try again")
	}
	return g.extendLocked(gr)
}

// signalPromotion checks the state again before it signals, because writing the file may have taken long.
func (g *guard) signalPromotion() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.beginFenceIfDue(mono.Now())
	switch {
	case g.phase != running:
		return refuse("the server exited before it could be promoted")
	case g.fence != nil || g.killing:
		return refuse("fencing began before the server could be promoted")
	case g.asked:
		return refuse("a stop was requested before the server could be promoted")
	case g.armed == nil && g.waived == nil:
		return refuse("the server was disarmed before it could be promoted")
	}
	g.signal(syscall.SIGUSR1)
	g.log.Info("promotion signalled", "pid", g.pid, "armed", g.armed != nil)
	return nil
}
