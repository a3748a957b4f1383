package fsm

import (
	"strings"
	"testing"
)

// The restarted server is seen before its start is known to have ended.
func TestACrashAfterARestartIsToldAsAStart(t *testing.T) {
	out := played(t, "primary callbacks=(on_start,on_restart); restart; done stop postgres=stopped; postgres primary pid=5000; advance 100ms;"+
		"done start-primary; postgres primary pid=5000; down signal=9; done start-primary postgres=primary pid=6000").out.String()
	if _, after, _ := strings.Cut(out, "on_restart"); !strings.Contains(after, "on_start") {
		t.Errorf("want on_restart, and then on_start:\n%s", out)
	}
}
