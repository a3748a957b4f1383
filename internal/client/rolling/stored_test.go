package rolling_test

import (
	"os"
	"testing"
)

// The start times in the sample are those of the trio.
func TestARollingRestartOf722babaIsResumed(t *testing.T) {
	plan, err := os.ReadFile("testdata/722baba/rolling-restart.json")
	if err != nil {
		t.Fatal(err)
	}
	withTrio(t, func(c *trio) {
		c.Set("regent/rolling-restart " + string(plan))
		c.starts["b"]++
		c.does(c.T.Context(), "restart demo --resume --force", 0, "", "restart c", "switchover a")
	})
}
