package rolling_test

import (
	"fmt"
	"testing"
)

// place puts a, b and c into these sites.
func (c *trio) place(sites ...string) {
	for i, site := range sites {
		c.Set(fmt.Sprintf(`members/%[1]c {"api_url":"http://%[1]c/patroni","state":"running","regent":"1","site":%q}`, 'a'+i, site))
	}
}

func TestARollingRestartKeepsTheLeaderInItsSite(t *testing.T) {
	withTrio(t, func(c *trio) {
		c.place("east", "west", "east")
		c.Set(`config {"synchronous_cross_site":"remote_only"}`) // it has no effect without synchronous mode
		c.does(c.T.Context(), "restart demo --rolling --force", 0, "c leads", "restart b", "restart c", "switchover a")
	})
}

func TestARollingRestartHeedsSynchronousCrossSite(t *testing.T) {
	withTrio(t, func(c *trio) {
		ctx := c.T.Context()
		c.place("east", "east", "east")
		c.Set(`config {"synchronous_mode":true,"synchronous_cross_site":"remote_only"}`)
		c.does(ctx, "restart demo --rolling --force", 1, "No member can take over from the leader a. Nothing was restarted")

		c.place("east", "east", "west")
		c.Set(`sync {"leader":"a","sync_standby":"c"}`)
		c.does(ctx, "restart demo --rolling", 1, "only c can be a synchronous standby. While it restarts, commits wait for no standby.")
		c.does(ctx, "restart demo b --rolling", 1, "Plan: restart b\nAre you sure")
		c.Set(`config {"synchronous_mode":true,"synchronous_mode_strict":true,"synchronous_cross_site":"local_only"}`)
		c.does(ctx, "restart demo --rolling", 1, "local_only, only b can be a synchronous standby. While it restarts, commits block.")

		c.Set(`config {"synchronous_mode":true,"synchronous_cross_site":"remote_only"}`)
		c.does(ctx, "restart demo --rolling --force", 0, "c leads", "restart b", "restart c", "switchover a")
	})
}
