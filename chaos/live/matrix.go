package live

import (
	"cmp"
	"fmt"
	"strings"
)

// matrixModes lists the replication modes with their settings.
var matrixModes = [][2]string{
	{"async", ""},
	{"one", "synchronous_mode=true"},
	{"two", "synchronous_mode=true synchronous_node_count=2"},
	{"quorum", "synchronous_mode=quorum"},
	{"strict", "synchronous_mode=true synchronous_mode_strict=true"},
}

// matrixFault is a fault that is injected in each mode. Semicolons separate its steps. A step that begins with mode
// names and a colon applies to those modes only.
type matrixFault struct{ name, scenario, steps string }

const (
	replaced = "wait for a member beside primary is primary within 2ttl+10s; wait for writes are acknowledged within ttl+20s; "
	early    = `one two quorum strict: expect journal of leader says "seize-leader"; `
	rejoins  = "wait for primary is not primary within ttl; wait for primary streams within 60s; "
	mayLose  = "async: allow lost rows"
	stays    = "expect timeline is the one it was"
)

var matrixFaults = []matrixFault{
	{"killed", "the primary's node is killed",
		"do kill node of primary; " + replaced + "do start agent of primary; " + rejoins + early + mayLose},
	{"frozen", "the primary's node is frozen, and thawed",
		"do freeze node of primary; " + replaced + "do thaw node of primary; " + rejoins + early + mayLose},
	{"no-store", "the primary is cut off from the store",
		"do cut primary from store; " + replaced + "do heal primary; " + rejoins + "expect timeline has grown"},
	{"no-standbys", "the primary is cut off from its standbys",
		"stores etcd3 consul; do cut primary from peers; " +
			"strict: expect no write is acknowledged for 4s; async one two quorum: do wait 4s; " +
			"async one two quorum: wait for writes are acknowledged within 5s; do heal primary; " + stays},
	{"alone", "the primary is cut off from the store and its standbys",
		"do cut primary from everything; " + replaced + "wait for primary answers 503 at /primary within 2s; do heal primary; " +
			rejoins + early + mayLose},
	{"standby", "a standby's node is killed",
		"do kill node of replica; wait for writes are acknowledged within 10s; do start agent of replica; " + stays},
	{"standbys", "both standbys' nodes are killed, for 2 s", "do kill node of replica; do kill node of other; " +
		"strict: expect no write is acknowledged for 2s; async one two quorum: do wait 2s; do start agent of replica; " +
		"do start agent of other; " + stays},
	{"noise", "all cores are busy; a checkpoint, a base backup, two freezes of 2 s, a new leader of the store", "do keep all cores busy; " +
		"do write 32 megabytes of WAL at primary; do checkpoint primary; do reinit other; " +
		strings.Repeat("do freeze node of primary; do wait 2s; do thaw node of primary; wait for the cluster is whole within 60s; ", 2) +
		"do move the leader of the store; expect primary is primary for 4s; " + stays},
}

// Matrix returns a script for each fault in each mode. The script's Row is the fault's name, and its Name is
// FAULT-MODE.
func Matrix() (out []*Script, err error) {
	for _, f := range matrixFaults {
		for _, mode := range matrixModes {
			text := fmt.Sprintf("row %s\nwhere %s\nscenario %s\naction –\nasserts what the mode promises\nsettings %s\n",
				f.name, mode[0], f.scenario, cmp.Or(mode[1], "synchronous_mode=false"))
			for step := range strings.SplitSeq(f.steps+"; expect two primaries at most 0s", "; ") {
				if modes, only, some := strings.Cut(step, ": "); !some {
					text += step + "\n"
				} else if strings.Contains(modes, mode[0]) {
					text += only + "\n"
				}
			}
			s, err := Parse(f.name+"-"+mode[0], text)
			if err != nil {
				return nil, err
			}
			s.ofTable = true
			out = append(out, s)
		}
	}
	return out, nil
}

// scripts returns the scripts that run at this pace.
func (p Pace) scripts() ([]*Script, error) {
	if p == Modes {
		return Matrix()
	}
	return Scripts()
}
