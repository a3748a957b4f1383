package daemon

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/keeper"
)

// The timeouts are Patroni's, for the current ttl.
func TestWatchdogOf(t *testing.T) {
	for _, tt := range []struct {
		section config.Watchdog
		ttl     time.Duration
		want    keeper.Watchdog
	}{
		{config.Watchdog{Mode: "off", Device: "/dev/watchdog", SafetyMargin: 5 * time.Second}, 30 * time.Second, keeper.Watchdog{}},
		{
			config.Watchdog{Mode: "automatic", Device: "/dev/watchdog", SafetyMargin: 5 * time.Second}, 30 * time.Second,
			keeper.Watchdog{Mode: keeper.WatchdogAutomatic, Device: "/dev/watchdog", Timeout: 25 * time.Second},
		},
		{
			config.Watchdog{Mode: "required", Device: "/dev/wd", SafetyMargin: -time.Second, Driver: "testing"}, 5 * time.Second,
			keeper.Watchdog{Mode: keeper.WatchdogRequired, Device: "/dev/wd", Driver: keeper.DriverTesting, Timeout: 2 * time.Second},
		},
		{ // the default margin is longer than this ttl
			config.Watchdog{Mode: "required", Device: "/dev/wd", SafetyMargin: 5 * time.Second}, 2 * time.Second,
			keeper.Watchdog{Mode: keeper.WatchdogRequired, Device: "/dev/wd", Timeout: time.Second},
		},
	} {
		if got := watchdogOf(tt.section, tt.ttl); got != tt.want {
			t.Errorf("%+v with ttl %s: got %+v, want %+v", tt.section, tt.ttl, got, tt.want)
		}
	}
}

func TestTheCheckFailsOnlyForARequiredWatchdogThatCannotWork(t *testing.T) {
	for _, tt := range []struct{ mode, device, ttl, want string }{
		{"required", os.DevNull, "30", ""},
		{"required", os.DevNull, "4", ""},
		{"required", os.DevNull, "1", "too short"},
		{"required", "/nowhere", "30", "there is no /nowhere"},
		{"automatic", "/nowhere", "30", ""},
	} {
		local := &config.Config{Store: "raft", Watchdog: config.Watchdog{Mode: tt.mode, Device: tt.device, SafetyMargin: 5 * time.Second}}
		local.Bootstrap.DCS = []byte(`{"loop_wait": 0.2, "retry_timeout": 0.3, "ttl": ` + tt.ttl + "}")
		if err := checkWatchdog(local); (err == nil) != (tt.want == "") || err != nil && !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
