package pgmgr

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestACopyThatMakesNoProgressHasNoEstimate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m Manager
		defer m.Gauge.Begin("clone")()
		m.Gauge.Set(1<<20, 100<<20)
		time.Sleep(standsAfter + time.Second)
		m.Gauge.Set(1<<20, 100<<20)
		if p := m.toolProgress(); p.Left != 0 || p.String() != "clone: 1% of 100.0 MB, no progress at present" {
			t.Errorf("%s, %d s left", p, p.Left)
		}
		m.Gauge.Set(2<<20, 100<<20)
		if p := m.toolProgress(); p.Left == 0 {
			t.Errorf("it goes on: %s", p)
		}
	})
}
