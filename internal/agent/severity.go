package agent

import (
	"log/slog"
	"slices"
	"strings"

	"github.com/pgregent/regent/fsm"
)

// severity returns the log level of a decision. It is an error if the member is stuck until an operator acts, and a
// warning if the member is degraded.
func severity(d fsm.Decision) slog.Level {
	if d.Fired() {
		switch d.Trigger {
		case fsm.DataLost, fsm.ForeignCluster:
			return slog.LevelError
		case fsm.LeadershipLost, fsm.BeliefEnding, fsm.PostgresCrashed, fsm.PostgresLost, fsm.CrashFailover, fsm.RoguePrimary,
			fsm.NotPrimary, fsm.BootstrapFailed, fsm.CloneFailed, fsm.StartFailed, fsm.StartTimedOut, fsm.PromoteFailed,
			fsm.PrimaryStalled, fsm.PrimaryCutOff, fsm.LeaderDead:
			return slog.LevelWarn
		}
		return slog.LevelInfo
	}
	switch {
	case slices.Contains(needHuman(), d.Reason.Rule), strings.HasSuffix(d.Reason.Rule, "/displaced"):
		return slog.LevelError
	case slices.Contains(degraded(), d.Reason.Rule):
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// holdupSeverity returns the log level of a standby that doesn't take the free leader lock. It is an error only if an operator must
// act. During the first ttl it is at most a warning, because another member may be about to lead.
func holdupSeverity(s *fsm.State) slog.Level {
	switch h, freeFor := s.Holdup(); {
	case h.Ends == "" || s.Phase != fsm.Racing && s.Phase != fsm.Following:
		return slog.LevelInfo
	case freeFor > s.Settings.TTL && h.NeedsOperator():
		return slog.LevelError
	case freeFor > s.Settings.TTL || s.Phase == fsm.Racing:
		return slog.LevelWarn
	}
	return slog.LevelInfo
}

// needHuman returns the rules that need an operator's intervention.
func needHuman() []string {
	return []string{"rejoining/stuck", "joining/data-broken", "leading/paused-foreign"}
}

func degraded() []string {
	return []string{
		"joining/pause-after-failure", "rejoining/pause-after-failure", "rejoining/judge-later",
		"leading/failsafe", "leading/unresponsive", "following/unresponsive", "joining/still-starting", "rejoining/still-starting",
		"demoting/nobody-has-it-all", "stopping/nobody-has-it-all", "stopping/store-silent",
	}
}
