package live

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// conditionVerbs returns the conditions on members' roles, processes and data.
func conditionVerbs() []Verb {
	return []Verb{
		{Form: "NODE is ROLE", holds: isRole(true),
			Doc: "The watcher, which polls every few milliseconds, sees the member in that role."},
		{Form: "NODE is not ROLE", holds: isRole(false), Doc: "The opposite."},
		{Form: "a member beside NODE is primary", holds: anotherIsPrimary,
			Doc: "In the watcher's latest poll, another member was primary."},
		{Form: "NODE was shut down cleanly", holds: shutDown,
			Doc: "Its PostgreSQL is down, and the control file records a clean shutdown."},
		{Form: "NODE streams", holds: streams(true),
			Doc: "The primary reports that the member streams and lags by less than 256 kB."},
		{Form: "NODE doesn't stream", holds: streams(false),
			Doc: "There is a primary, and the member does not stream from it or lags by 256 kB or more."},
		{Form: "all members stream", holds: func(c call) error { return c.allStream(c.ctx) },
			Doc: "One member is primary, and all the others stream from it and keep up."},
		{Form: "the cluster is whole", holds: func(c call) error { return c.wholeNow(c.ctx) },
			Doc: "All members stream and are listed in the store, all agents report `running` and no pause, and writes are acknowledged."},
		{Form: "writes are acknowledged", holds: acknowledged(true),
			Doc: "An insert sent after this step began was acknowledged."},
		{only: Expect, Form: "no write is acknowledged", holds: acknowledged(false),
			Doc: "No insert sent after this step began was acknowledged."},
		{Form: "NODE serves reads", holds: servesReads, Doc: "The member answers a query on a new connection."},
		{Form: "PART of NODE runs", holds: runs(true), Doc: "There is such a process."},
		{Form: "PART of NODE is gone", holds: runs(false), Doc: "There is no such process."},
		{Form: "server of NODE is the one it was", holds: sameServer(true),
			Doc: "Its postmaster has the same PID as when the script began."},
		{Form: "server of NODE is another one", holds: sameServer(false),
			Doc: "Its postmaster runs, with another PID than when the script began."},
		{Form: "timeline is the one it was", holds: sameTimeline(true),
			Doc: "The primary is on the same timeline as when the script began."},
		{Form: "timeline has grown", holds: sameTimeline(false), Doc: "The primary is on a later timeline."},
		{Form: "rows written at NODE are there", holds: scriptRows(true),
			Doc: "The primary has all rows that the script wrote at that member."},
		{Form: "rows written at NODE are gone", holds: scriptRows(false), Doc: "The primary has none of those rows."},
	}
}

// reportVerbs returns the conditions on what agents report.
func reportVerbs() []Verb {
	return []Verb{
		{Form: "the store names NODE", holds: named(true), Doc: "Another member's agent reads its member key (`GET /cluster`)."},
		{Form: "the store doesn't name NODE", holds: named(false), Doc: "Another member's agent finds no member key for it."},
		{Form: "NODE answers COUNT at PATH", Doc: "The agent's REST API answers GET with that status code.", holds: restAnswers},
		{Form: "regent of NODE says TEXT", Ours: true,
			Doc: "The `regent` object in the answer to `GET /patroni` contains the text.", holds: regentStatusSays},
		{Form: "synchronous standby is NODE", Doc: "The member's agent reports it as a synchronous standby.", holds: syncStandby},
		{Form: "there is a synchronous standby", Doc: "At least one agent reports its member as a synchronous or quorum standby.",
			holds: anySyncStandby},
		{Form: "there is no synchronous standby",
			Doc: "At least one agent answers, and none reports its member as a synchronous or quorum standby.", holds: noSyncStandby},
		{Form: "journal of NODE says TEXT", Ours: true, Doc: "A record written since the script began contains the text.",
			holds: func(c call) error {
				for e, err := range journal.Read(c.node.JournalDir()) {
					if err == nil && e.Wall >= c.began.UnixNano() && (strings.Contains(string(e.Payload), c.args[1]) || e.Kind == c.args[1]) {
						return nil
					}
				}
				return fmt.Errorf("the journal of %s doesn't say %q", c.node.Name(), c.args[1])
			}},
		{Form: "log of NODE says TEXT", Ours: true, Doc: "A line logged since the script began contains the text.",
			holds: func(c call) error {
				text, err := os.ReadFile(c.node.LogFile())
				if err != nil {
					return err
				}
				if !strings.Contains(string(text[min(c.logAt[c.node.Name()], len(text)):]), c.args[1]) {
					return fmt.Errorf("the log of %s doesn't say %q", c.node.Name(), c.args[1])
				}
				return nil
			}},
	}
}

func isRole(want bool) func(call) error {
	return func(c call) error {
		is, err := c.load.Watcher.Role(c.ctx, c.node.Name(), c.stepAt)
		if err == nil && (is == workload.Role(c.args[1])) != want {
			err = fmt.Errorf("%s is %s", c.node.Name(), is)
		}
		return err
	}
}

func anotherIsPrimary(c call) error {
	roles := c.load.Watcher.Roles()
	for member, role := range roles {
		if member != c.node.Name() && role == workload.Primary {
			return nil
		}
	}
	return fmt.Errorf("the members are %v", roles)
}

func shutDown(c call) error {
	if left := c.node.Servers(); len(left) > 0 {
		return fmt.Errorf("PostgreSQL of %s runs: processes %v", c.node.Name(), left)
	}
	cmd := exec.CommandContext(c.ctx, filepath.Join(c.o.PGBin, "pg_controldata"), c.node.DataDir())
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.Output()
	if err != nil {
		return fmt.Errorf("pg_controldata of %s: %w", c.node.Name(), err)
	}
	for line := range strings.SplitSeq(string(out), "\n") {
		if state, found := strings.CutPrefix(line, "Database cluster state:"); found {
			if state = strings.TrimSpace(state); state == "shut down" || state == "shut down in recovery" {
				return nil
			}
			return fmt.Errorf("the control file of %s says %q", c.node.Name(), state)
		}
	}
	return fmt.Errorf("pg_controldata of %s says nothing of its state", c.node.Name())
}

func streams(want bool) func(call) error {
	return func(c call) error {
		primary, names, err := c.streaming(c.ctx)
		if err == nil && slices.Contains(names, c.node.Name()) != want {
			err = fmt.Errorf("%v stream from %s", names, primary.Name())
		}
		return err
	}
}

func acknowledged(want bool) func(call) error {
	return func(c call) error {
		last := c.load.Writer.Last()
		if (last.Sent > c.stepAt) != want {
			return fmt.Errorf("the latest acknowledgement was %s ago, by %s", (c.now() - last.Acked).Round(time.Millisecond), last.Node)
		}
		return nil
	}
}

func servesReads(c call) error {
	var one int
	return query(c.ctx, c.node, "SELECT count(*) FROM regent_writes WHERE seq < 10", &one)
}

func runs(want bool) func(call) error {
	return func(c call) error {
		if found := c.node.Find(c.part); len(found) > 0 != want {
			return fmt.Errorf("the %s of %s: processes %v", c.args[0], c.node.Name(), found)
		}
		return nil
	}
}

func sameServer(want bool) func(call) error {
	return func(c call) error {
		now, running := c.node.PostmasterPID()
		if !running || (now == c.servers[c.node.Name()]) != want {
			return fmt.Errorf("the postmaster of %s is %d (runs: %v), and was %d", c.node.Name(), now, running, c.servers[c.node.Name()])
		}
		return nil
	}
}

func sameTimeline(want bool) func(call) error {
	return func(c call) error {
		now, err := c.timeline(c.ctx)
		if err == nil && (now == c.firstTimeline) != want {
			err = fmt.Errorf("the timeline is %d, and was %d", now, c.firstTimeline)
		}
		return err
	}
}

// SQLSTATE codes.
const (
	undefinedTable = "42P01"
	diskFull       = "53100"
)

func scriptRows(want bool) func(call) error {
	return func(c call) error {
		leader, err := c.Cluster.Primary(c.ctx)
		if err != nil {
			return err
		}
		var n int
		err = query(c.ctx, leader, `SELECT count(*) FROM regent_story WHERE story = $1 AND node = $2`, &n, c.runID, c.args[0])
		if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == undefinedTable {
			n, err = 0, nil
		}
		if err == nil && ((n > 0) != want || want && n < c.written[c.args[0]]) {
			err = fmt.Errorf("%d of the %d rows that were written at %s are there", n, c.written[c.args[0]], c.args[0])
		}
		return err
	}
}

func named(want bool) func(call) error {
	return func(c call) error {
		last := errors.New("no other agent runs")
		for _, other := range c.Cluster.Nodes() {
			if _, running := other.AgentPID(); other == c.node || !running || c.isFrozen(other) {
				continue
			}
			members, err := other.Published(c.ctx)
			if err != nil {
				last = err
				continue
			}
			if _, there := members[c.node.Name()]; there != want {
				return fmt.Errorf("%s reads the members %v", other.Name(), members)
			}
			return nil
		}
		return last
	}
}

func restAnswers(c call) error {
	code, _, err := c.node.Get(c.ctx, c.args[2])
	if err == nil && code != c.count {
		err = fmt.Errorf("GET %s at %s answers %d", c.args[2], c.args[0], code)
	}
	return err
}

// regentStatusSays searches the "regent" object of GET /patroni.
func regentStatusSays(c call) error {
	_, body, err := c.node.Get(c.ctx, "/patroni")
	if err != nil {
		return err
	}
	var said struct {
		Regent json.RawMessage `json:"regent"`
	}
	if err := json.Unmarshal(body, &said); err != nil {
		return fmt.Errorf("GET /patroni at %s: %w", c.args[0], err)
	}
	if !strings.Contains(string(said.Regent), c.args[1]) {
		return fmt.Errorf("GET /patroni at %s says of Regent %s", c.args[0], said.Regent)
	}
	return nil
}

func syncStandby(c call) error {
	s, err := c.node.Status(c.ctx)
	if err == nil && !s.SyncStandby {
		err = fmt.Errorf("%s is none", c.node.Name())
	}
	return err
}

// standbys returns the members whose agents report them as synchronous or quorum standbys, and how many agents
// answered.
func standbys(ctx context.Context, r *run) (names []string, asked int) {
	for _, n := range r.Cluster.Nodes() {
		s, err := n.Status(ctx)
		if err != nil {
			continue
		}
		asked++
		if s.SyncStandby || s.QuorumStandby {
			names = append(names, n.Name())
		}
	}
	return names, asked
}

func anySyncStandby(c call) error {
	names, asked := standbys(c.ctx, c.run)
	if len(names) == 0 {
		return fmt.Errorf("none of %d agents says that it is one", asked)
	}
	return nil
}

func noSyncStandby(c call) error {
	names, asked := standbys(c.ctx, c.run)
	if len(names) > 0 || asked == 0 {
		return fmt.Errorf("of %d agents, %v say that they are", asked, names)
	}
	return nil
}
