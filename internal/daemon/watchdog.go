package daemon

import (
	"time"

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
		Timeout: keeper.WatchdogTimeout(ttl, w.SafetyMargin),
	}
}
