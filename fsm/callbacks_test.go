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

// Such a server may never run as a replica, and a virtual IP must not stay with it.
func TestALeaderThatCannotBeStartedIsToldItsNewRoleAfterOnStop(t *testing.T) {
	for mode, want := range map[string]string{"kill": "on_stop demoted;;on_role_change demoted;;", "fast": "on_stop demoted;;;;"} {
		s := raceAsync()
		trioStopped(s)
		s.Phase, s.Demote.Mode, s.Calls = Demoting, mode, CallWork{Role: rolePrimary, PID: 1}
		s.Postgres.Known, s.Settings.Callbacks = true, []string{OnStop, OnRoleChange}
		got := ""
		for _, scriptEnds := range []bool{false, true, true, true} {
			e := &effects{State: s}
			e.keepCalls()
			for _, o := range e.out {
				got += o.Action.(Call).On + " " + o.Action.(Call).Role
			}
			got += ";"
			if scriptEnds {
				s.Flight = nil
			}
		}
		if got != want {
			t.Errorf("after a %s stop: %q, want %q", mode, got, want)
		}
	}
}
