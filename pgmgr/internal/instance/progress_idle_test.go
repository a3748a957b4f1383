package instance

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestACopyThatMakesNoProgressHasNoEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var in Instance
		defer in.Gauge.Begin("clone")()
		in.Gauge.Set(1<<20, 100<<20)
		time.Sleep(standsAfter + time.Second)
		in.Gauge.Set(1<<20, 100<<20)
		if p := in.ToolProgress(); p.Left != 0 || p.String() != "clone: 1% of 100.0 MB, no progress at present" {
			t.Errorf("%s, %d s left", p, p.Left)
		}
		in.Gauge.Set(2<<20, 100<<20)
		if p := in.ToolProgress(); p.Left == 0 {
			t.Errorf("it goes on: %s", p)
		}
	})
}
