package guard

import (
	"errors"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// fenceBegins is what happens when a command finds that the deadline is due.
const fenceBegins = "fence=fast postmaster=INT timer=16 fence_begun rescan"

func TestWhichGrantsMoveTheDeadline(t *testing.T) {
	extend := func(revision, config events.Revision, deadline int) func(*rig) error {
		return func(r *rig) error {
			gr := r.grant(revision, deadline)
			gr.Config = config
			return r.extend(gr)
		}
	}
	const at90 = " timer=50 watchdog=90"
	play(t, map[string]step{
		"the first":                   {"running", extend(5, 4, 90), "grant=5@90 highest=5 config=4" + at90},
		"a renewal":                   {"running armed", extend(5, 5, 90), "grant=5@90" + at90},
		"with an older /config":       {"running armed", extend(5, 4, 90), "grant=5@90" + at90},
		"an older renewal":            {"running armed", extend(5, 6, 70), ""},
		"the same renewal":            {"running armed", extend(5, 6, 80), ""},
		"a new and shorter lease":     {"running armed", extend(6, 5, 70), "grant=6@70 highest=6 timer=30 watchdog=70"},
		"of an earlier term":          {"running armed", extend(4, 5, 90), ": older than 5"},
		"the same after a pause":      {"running armed paused", extend(4, 6, 90), ": older than 5"},
		"an expired one":              {"running armed", extend(6, 5, 39), ": has expired"},
		"without a server":            {"", extend(5, 5, 90), ": no server"},
		"after a crash":               {"crashed armed", extend(5, 5, 90), ": has exited"},
		"while pg_ctl restarts it":    {"stopped armed restartable", extend(5, 5, 90), "grant=5@90" + at90},
		"during a fence":              {"running fencing", extend(6, 6, 90), ": fencing has begun"},
		"ahead of a late timer":       {"running due", extend(6, 6, 90), fenceBegins + ": fencing has begun"},
		"from before the pause":       {"running paused", extend(5, 5, 90), ": disarmed"},
		"from after the pause":        {"running paused", extend(5, 6, 90), "-waiver grant=5@90 highest=5 config=6" + at90},
		"from before fencing was off": {"running unfenced", extend(5, 4, 90), ": disarmed"},
		"fencing is on again":         {"running unfenced", extend(5, 5, 90), "-waiver grant=5@90 highest=5" + at90},
		"without a budget": {"running", func(r *rig) error {
			return r.extend(keeper.Grant{Deadline: r.at(90)})
		}, ": must be positive"},
		"at the moment of its fence": {"", func(r *rig) error { return checkGrant(r.grant(5, 80), r.at(40)) }, ": has expired"},
		"just before that":           {"", func(r *rig) error { return checkGrant(r.grant(5, 80), r.at(40)-1) }, ""},
		"with a watchdog that has failed": {"running armed", func(r *rig) error {
			gr := r.withWatchdog(r.grant(5, 90), false)
			r.watchdog.Watch(gr.Watchdog, r.at(80))
			_ = r.watchdog.Await(gr.Watchdog, gr.Deadline) // the result is known afterwards
			return r.extend(gr)
		}, "watchdog=90: doesn't work"},
	})
}

// withWatchdog makes the grant require a device, and starts the watchdog's goroutine.
func (r *rig) withWatchdog(gr keeper.Grant, works bool) keeper.Grant {
	gr.Watchdog = keeper.Watchdog{
		Mode: keeper.WatchdogRequired, Driver: keeper.DriverTesting, Device: filepath.Join(r.bin, "device"), Timeout: time.Minute,
	}
	if works {
		r.must(os.WriteFile(gr.Watchdog.Device, nil, 0o600))
	}
	var running sync.WaitGroup
	running.Go(func() { r.watchdog.Run(r.t.Context()) })
	r.t.Cleanup(running.Wait)
	return gr
}

func TestWhichWaiversRemoveTheDeadline(t *testing.T) {
	disarm := func(reason keeper.WaiverReason, config events.Revision) func(*rig) error {
		return func(r *rig) error { return r.disarm(&keeper.Waiver{Reason: reason, Config: config}) }
	}
	const disarmed = "waiver=pause -grant -timer -watchdog"
	play(t, map[string]step{
		"of the grant's /config": {"running armed", disarm(keeper.WaivedPause, 5), disarmed},
		"of a newer one":         {"running armed", disarm(keeper.WaivedPause, 6), disarmed + " config=6"},
		"of an older one":        {"running armed", disarm(keeper.WaivedPause, 4), ": older than 5"},
		"without a reason":       {"running armed", disarm("", 5), ": needs a reason"},
		"none":                   {"running armed", func(r *rig) error { return r.disarm(nil) }, ": needs a reason"},
		"for the next server":    {"", disarm(keeper.WaivedPause, 5), ""},
		"during a fence":         {"running fencing", disarm(keeper.WaivedPause, 6), ": fencing has begun"},
		"ahead of a late timer":  {"running due", disarm(keeper.WaivedPause, 6), fenceBegins + ": fencing has begun"},
	})
}

func TestOnlyAnArmedStandbyIsPromoted(t *testing.T) {
	promote := func(r *rig) error { return r.promote(r.grant(5, 80)) }
	withPIDFile := func(offset int, status string) func(*rig) error {
		return func(r *rig) error {
			r.writePIDFile(r.pid+offset, r.dataDir, time.Now(), status)
			return promote(r)
		}
	}
	withWatchdog := func(works bool) func(*rig) error {
		return func(r *rig) error { return r.promote(r.withWatchdog(r.grant(5, 80), works)) }
	}
	signal := (*rig).signalPromotion
	const armed, promoted = "grant=5@80 highest=5 config=5 timer=40 watchdog=80", " promote postmaster=USR1"
	play(t, map[string]step{
		"a standby":                  {"running standby ready", promote, armed + promoted},
		"an adopted one":             {"running adopted standby ready", promote, armed + promoted},
		"with a watchdog":            {"running standby ready", withWatchdog(true), armed + promoted},
		"whose watchdog fails":       {"running standby ready", withWatchdog(false), armed + ": doesn't work"},
		"a primary":                  {"running ready", promote, ": isn't a standby"},
		"no server":                  {"standby", promote, ": no server"},
		"one that is being stopped":  {"running standby ready asked", promote, ": being stopped"},
		"one that is being forked":   {"starting standby", promote, ": still starting"},
		"without a pid file":         {"running standby", promote, ": still starting"},
		"with an earlier pid file":   {"running standby", withPIDFile(1, "ready"), ": still starting"},
		"without signal handlers":    {"running standby", withPIDFile(0, ""), ": still starting"},
		"with an older grant":        {"running standby ready paused", promote, ": disarmed"},
		"one that is being killed":   {"running standby ready killing", promote, armed + ": fencing began"},
		"it exits during the write":  {"crashed armed", signal, ": exited before"},
		"it is fenced meanwhile":     {"running due", signal, fenceBegins + ": fencing began"},
		"it is stopped meanwhile":    {"running armed asked", signal, ": stop was requested"},
		"it is replaced meanwhile":   {"running", signal, ": disarmed before"},
		"the cluster pauses by then": {"running paused", signal, "postmaster=USR1"},
		"the file can't be written": {"running standby ready", func(r *rig) error {
			return errors.Join(os.Mkdir(filepath.Join(r.dataDir, promoteFile), 0o700), promote(r))
		}, armed + ": stays armed"},
	})
}
