package cli

import (
	"fmt"
	"os"
	"regexp"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox"
)

// insert adds rows to a table of its own, at the primary.
func (l *live) insert(rows int) {
	l.T.Helper()
	l.query(l.Leader, nil, fmt.Sprintf("INSERT INTO kept SELECT FROM generate_series(1, %d)", rows))
}

func (l *live) query(n *sandbox.Node, into any, sql string) {
	l.T.Helper()
	l.Must(l.ask(n, into, sql))
}

func (l *live) ask(n *sandbox.Node, into any, sql string) error {
	conn, err := pgx.Connect(l.Ctx, n.DSN())
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(l.Ctx) }() // it has answered
	if into != nil {
		return conn.QueryRow(l.Ctx, sql).Scan(into)
	}
	_, err = conn.Exec(l.Ctx, sql)
	return err
}

func (l *live) has(n *sandbox.Node, rows int) {
	l.T.Helper()
	l.Await(fmt.Sprintf("%s has %d rows", n.Name(), rows), func() bool {
		var found int
		err := n.Look(l.Ctx, &found, "SELECT count(*) FROM kept")
		return err == nil && found == rows
	})
}

// A majority of the voters, including the primary, is lost for good. Two replicas remain, one ahead of the other.
// Following docs/disaster.md loses no row that either of them has.
func TestAMajorityOfTheVotersIsLostForGood(t *testing.T) {
	l := prepare(t, roomy(sandbox.Options{Witnesses: 2}))
	l.powerOn()
	l.query(l.Leader, nil, "CREATE TABLE kept ()")
	l.insert(100)
	less, most := l.Standbys()[0], l.Standbys()[1]
	l.has(less, 100)
	l.Must(less.StopAgent(l.Ctx))
	l.insert(100)
	l.has(most, 200)
	l.Must(l.Leader.KillNode())
	for _, w := range l.Witnesses() {
		l.Must(w.Signal(syscall.SIGKILL))
	}
	l.Must(most.StopAgent(l.Ctx))

	held := func(n *sandbox.Node) (timeline string, end events.LSN) {
		out, _ := l.typed(n, "\n", "raft", "recover") // it exits as aborted
		found := regexp.MustCompile(`timeline (\d+), WAL up to ([0-9A-F/]+)`).FindStringSubmatch(out)
		if found == nil {
			t.Fatalf("%s doesn't say how much it has: %s", n.Name(), out)
		}
		end, err := events.ParseLSN(found[2])
		l.Must(err)
		return found[1], end
	}
	lessOn, lessTo := held(less)
	if on, to := held(most); on != lessOn || to <= lessTo {
		t.Fatalf("%s has WAL up to %s on timeline %s, %s up to %s on %s", most.Name(), to, on, less.Name(), lessTo, lessOn)
	}
	l.answering(most, "demo\n", "This node is the store now", "raft", "recover")
	l.Must(most.PowerOn())
	l.Await("the one with the most WAL leads", func() bool { return own(l.member(most), "phase") == "leading" })
	l.Leader = most
	l.Must(os.RemoveAll(less.RaftDir()))
	l.Must(less.PowerOn())
	self := regexp.MustCompile(`self_addr: (\S+)`).FindStringSubmatch(less.RaftSection())[1]
	l.Await("the other one is a member of the store again", func() bool { // its agent has yet to listen
		_, err := l.typed(most, "", "raft", "member", "add", self)
		return err == nil
	})
	l.has(less, 200)
	l.has(most, 200)
}
