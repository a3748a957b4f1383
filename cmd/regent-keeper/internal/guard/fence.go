package guard

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// fence is the state of a fencing in progress (S2). It sends SIGINT at D−B. If client backends remain, it sends SIGQUIT
// at D−B/2 and kills the process tree at D−B/4. A fence cannot be canceled. It ends when the server is down.
type fence struct {
	begun    events.Instant
	deadline events.Instant // D
	budget   time.Duration  // B

	// Only the fence's goroutine uses what follows.
	stage stage
	last  clients // the backends that survived SIGINT; later scans allow them no settling time
}

type stage int

const (
	askedFast      stage = iota // SIGINT was sent
	askedImmediate              // SIGQUIT was sent, or was not needed because no client backend was left
	watching                    // past D−B/4: any client backend is killed on sight
)

// These intervals apply when a fence has nothing left to kill. It keeps scanning while the server finishes its shutdown
// checkpoint and archiving, which may continue past D.
const (
	watchClose   = 20 * time.Millisecond  // until a second after D
	watchWide    = 250 * time.Millisecond // afterwards; a watchdog may need a keepalive every second
	watchTimeout = time.Second
)

// settle is how long a process must be seen to count as a client backend. This excludes backends that are exiting. A
// scan may take longer than that by scanTimeout or by a sixteenth of the budget, whichever is more.
const (
	settle      = 10 * time.Millisecond
	scanTimeout = 25 * time.Millisecond
)

func (f *fence) quitAt() events.Instant { return f.deadline.Add(-f.budget / 2) }
func (f *fence) killAt() events.Instant { return f.deadline.Add(-f.budget / 4) }

// beginFenceIfDue begins fencing if the armed deadline requires it. Both the timer and commands call it, because a
// command may run before a late timer. Called with mu held.
func (g *guard) beginFenceIfDue(now events.Instant) {
	if g.armed == nil || g.fence != nil || now.Before(fenceBegin(*g.armed)) {
		return
	}
	g.beginFence(now, g.armed.Deadline, g.armed.Budget, "the deadline was not extended in time")
}

// beginFence begins fencing. Called with mu held.
func (g *guard) beginFence(now, deadline events.Instant, budget time.Duration, why string) {
	f := &fence{begun: now, deadline: deadline, budget: budget}
	g.fence = f
	notify(g.reaped)
	late := !now.Before(f.killAt())
	if late {
		// This process was frozen or starved until after the graceful stages (S24). It kills first and reports afterwards.
		g.kill()
	}
	g.log.Warn("fence begun", "pid", g.pid, "why", why, "until_deadline", deadline.Sub(now).Round(time.Millisecond))
	g.emit(keeper.Event{Kind: keeper.FenceBegun, At: now, Note: why})
	if late {
		g.escalate("kill", "fencing began too late for a graceful stop")
		return
	}
	g.signal(syscall.SIGINT)
	g.setTimer(f.quitAt())
}

// runFence is the fence's goroutine. It wakes when the timer fires, and returns when the timer is closed.
func (g *guard) runFence() {
	for g.timer.wait() == nil {
		g.fenceStep(mono.Now())
	}
	g.scans.Wait()
}

// fenceStep does what is due and sets the timer for what comes next.
func (g *guard) fenceStep(now events.Instant) {
	f := g.dueFence(now)
	if f == nil {
		return
	}
	due := f.stage
	if !now.Before(f.killAt()) {
		due = watching // a keeper that runs late skips the stages that it missed
	}
	// If a backend that survived the previous stage is still alive, no full scan is needed.
	remain := f.last.stillAlive()
	if !remain.any() {
		settling, limit := f.scanTimes()
		remain = g.clientsRemain(f.begun, settling, limit)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fenceVerdict(f, due, remain)
}

// dueFence returns the fence if its next stage is due. If the timer has fired early, it sets the timer again.
func (g *guard) dueFence(now events.Instant) *fence {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.beginFenceIfDue(now)
	switch f := g.fence; {
	case f == nil, g.killing, g.phase != running: // the killer needs no timer
	case f.stage == askedFast && now.Before(f.quitAt()):
		g.setTimer(f.quitAt())
	case f.stage == askedImmediate && now.Before(f.killAt()):
		g.setTimer(f.killAt())
	default:
		return f
	}
	return nil
}

// scanTimes returns how long the next scan lets exiting backends settle, and how long it may take in all. A scan that
// times out counts as "clients remain".
func (f *fence) scanTimes() (settling, limit time.Duration) {
	if !f.last.any() {
		settling = settle
	}
	timeout := max(scanTimeout, f.budget/16)
	switch f.stage {
	case askedImmediate:
		timeout *= 2
	case watching: // no client backend was left, and no session can start; an overloaded host needs this time
		timeout = watchTimeout
	}
	return settling, settling + timeout
}

// fenceVerdict escalates as far as the remaining clients require. Called with mu held.
func (g *guard) fenceVerdict(f *fence, due stage, remain clients) {
	if g.fence != f || g.phase != running {
		return // the server has ended during the scan, and the verdict must not hit the next one
	}
	g.triggerCallback() // the virtual IP must be gone before another member leads; remaining clients are ended next
	switch {
	case !remain.any():
		g.watchdog.NoClients()
	case due == askedFast:
		f.last = remain
		g.escalate("immediate", remain.String())
		g.signal(syscall.SIGQUIT)
	default:
		g.kill()
		// The killer does its own scan. Kill the known backends without waiting for it.
		for pid := range remain.seen {
			_ = unix.Kill(pid, unix.SIGKILL) // the killer reports what can't be killed
		}
		g.escalate("kill", remain.String())
		return
	}
	now := mono.Now()
	switch {
	case due == askedFast:
		f.stage = askedImmediate
		g.setTimer(f.killAt())
	case now.Before(f.deadline.Add(time.Second)):
		f.stage = watching
		g.setTimer(now.Add(watchClose))
	default:
		f.stage = watching
		g.setTimer(now.Add(watchWide))
	}
}

// escalate reports the next stage. Called with mu held.
func (g *guard) escalate(to, why string) {
	g.log.Warn("fence escalated", "pid", g.pid, "to", to, "why", why)
	g.emit(keeper.Event{Kind: keeper.FenceEscalated, At: mono.Now(), Note: to + ": " + why})
}
