package fsm

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/events"
)

// The initial states of scripts: members that are already running.

// replica is a standby of pg01 that has been streaming for a while; its lease is L-NAME.
func (e *env) replica(d *datadriven.TestData, a args) {
	a = a.with(args{
		"self": "pg02", "rev": "10", "leader": "pg01/L-pg01", "members": "pg01:primary,pg02:replica,pg03:replica", "optime": "900", "lsn": "900",
	})
	upstream, _, _ := strings.Cut(a["leader"], "/")
	e.quietly(func() {
		e.s, e.held = State{}, map[string]bool{} // an empty journal
		e.start(a)
		e.step(events.KeeperFound{PID: 4242})
		e.step(events.PostgresObserved{State: e.postgres(d, "standby", a.with(args{"upstream": upstream})), Began: e.now})
		e.cluster(a.with(args{"read": ""}))
		e.finish("grant-lease", events.Result{Lease: events.LeaseID("L-" + a["self"]), TTL: e.s.Settings.TTL, SentAt: e.now})
		e.settle()
		e.now = e.now.Add(10 * time.Millisecond)
	})
}

// primary is the leader with its lease L-NAME, followed by pg02 and pg03.
func (e *env) primary(d *datadriven.TestData, a args) {
	a = a.with(args{
		"self": "pg01", "rev": "10", "members": "pg01:primary,pg02:replica,pg03:replica", "optime": "900", "lsn": "900",
		"standbys": "pg02,pg03", "retained": "pg01",
	})
	if !a.has("leader") {
		a["leader"] = a["self"] + "/L-" + a["self"] + "@5"
	}
	e.quietly(func() {
		e.s, e.held = State{}, map[string]bool{} // an empty journal
		e.start(a)
		e.step(events.KeeperFound{PID: 4242, Armed: true, Deadline: e.now.Add(time.Second)})
		e.step(events.PostgresObserved{State: e.postgres(d, "primary", a), Began: e.now})
		e.cluster(a.with(args{"read": ""}))
		e.renewed(true, 0)
		e.s.Store.Given = 0 // the key is written again, and scripts go on with the version that they named
		e.finish("retake-leader", events.Result{})
		e.cluster(a.with(args{"read": ""}))
		e.settle()
		e.now = e.now.Add(10 * time.Millisecond)
	})
}

func (e *env) quietly(do func()) {
	e.quiet = true
	do()
	e.quiet = false
}

// fingerprint shows whether a state has changed. That takes most of a script's time, which a run of all mutants can't spare,
// and which the survey of events would only repeat.
func fingerprint(t *testing.T, s State) string {
	if os.Getenv("MUTANT") != "" || t.Name() == "TestScriptsLeaveNoEventUnhandled" {
		return ""
	}
	text, err := json.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
