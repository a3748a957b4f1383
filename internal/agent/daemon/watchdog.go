package daemon

import (
	"fmt"
	"time"

	"github.com/pgregent/regent/internal/agent"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// watchdogOf converts the file's watchdog section to the keeper's settings.
func watchdogOf(w config.Watchdog, ttl time.Duration) keeper.Watchdog {
	if w.Mode == "off" {
		return keeper.Watchdog{}
	}
	return keeper.Watchdog{
		Mode: keeper.WatchdogMode(w.Mode), Device: w.Device, Driver: keeper.WatchdogDriver(w.Driver),
		Timeout: keeper.WatchdogMode(w.Mode).Timeout(ttl, w.SafetyMargin),
	}
}

// checkWatchdog returns why a required watchdog would keep this member from ever leading.
func checkWatchdog(local *config.Config) error {
	set, _, _, err := agent.Translate(local, cachedDynamic(local), false)
	w := watchdogOf(local.Watchdog, set.TTL)
	if err != nil || w.Mode != keeper.WatchdogRequired {
		return nil // invalid settings are another check's business
	}
	if err := w.Unusable(set.TTL); err != nil {
		return fmt.Errorf("watchdog.mode is required, and this member could not become the primary: %w", err)
	}
	return nil
}
