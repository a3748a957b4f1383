package cli

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/pgregent/regent/internal/sandbox"
)

// versionsEnv names a directory for the results of TestEveryVersion: a file for each PostgreSQL, with a
// line of the table that scripts/versions.sh prints.
const versionsEnv = "REGENT_VERSIONS"

// followsWithin is how soon a replica must stream from a new leader. A fast host needs a second.
const followsWithin = 10 * time.Second

// TestEveryVersion is one scenario that must work on every supported PostgreSQL. scripts/versions.sh runs it on each
// version.
func TestEveryVersion(t *testing.T) {
	began := time.Now()
	// Timings are not tested here, so use a lease that survives a busy host.
	l := startWith(t, sandbox.Options{TTL: 10 * time.Second, LoopWait: time.Second, RetryTimeout: 4 * time.Second})
	major := l.sql(l.Leader, "current_setting('server_version_num')::int / 10000")
	cells := []string{l.sql(l.Leader, "split_part(current_setting('server_version'), ' ', 1)"), took(began)}
	defer func() { l.T = t; l.tell(major, cells) }()
	for _, step := range []struct {
		name string
		play func(*live)
	}{
		{"switchover", (*live).everybodyFollows}, {"rewind", (*live).rewindsWhatWasPromoted}, {"reinit", (*live).copiesAnew},
		{"synchronous", (*live).losesNothing}, {"parameters", (*live).takesParameters},
	} {
		began = time.Now()
		if !t.Run(step.name, func(t *testing.T) { l.T = t; step.play(l) }) {
			cells = append(cells, "FAILED")
			return // the others would only wait
		}
		cells = append(cells, took(began))
	}
	l.T = t
	l.replays()
}

func took(since time.Time) string { return fmt.Sprintf("%.0f s", time.Since(since).Seconds()) }

// tell adds the line of this version to the table. Steps that weren't played are left out of it.
func (l *live) tell(major string, cells []string) {
	l.T.Logf("PostgreSQL %s", strings.Join(cells, ", "))
	dir := os.Getenv(versionsEnv)
	if dir == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(dir, major), []byte(strings.Join(cells, " | ")), 0o644); err != nil {
		l.T.Error(err)
	}
}

// sql asks one member for a value.
func (l *live) sql(n *sandbox.Node, query string) (value string) {
	l.T.Helper()
	conn, err := pgx.Connect(l.Ctx, n.DSN())
	if err != nil {
		l.T.Fatal(err)
	}
	defer func() { _ = conn.Close(l.Ctx) }() // read only: nothing to lose
	if err := conn.QueryRow(l.Ctx, "SELECT ("+query+")::text").Scan(&value); err != nil {
		l.T.Fatalf("%s: %v", query, err)
	}
	return value
}

// everybodyFollows checks that after a switchover the old primary and the third member stream from the new primary.
func (l *live) everybodyFollows() {
	old, next := l.Leader, l.replica()
	l.regent("Successfully switched over to", "switchover", "--force", "--candidate", next.Name())
	switched := time.Now()
	l.Whole()
	if l.Leader != next {
		l.T.Errorf("%s leads, %s was asked for", l.Leader.Name(), next.Name())
	}
	if took := time.Since(switched); took > followsWithin {
		l.T.Errorf("%s and %s streamed from the new primary after %s", old.Name(), l.third(old, next).Name(), took)
	}
}

// rewindsWhatWasPromoted checks that a replica that was promoted by hand is rewound, not cloned. PostgreSQL 12 may
// still need a clone afterwards.
func (l *live) rewindsWhatWasPromoted() {
	r := l.replica()
	before := l.tables(r)
	l.sql(r, "pg_promote(false)") // don't wait: fencing would break the connection
	l.Await("it is rewound", func() bool {
		text, err := os.ReadFile(r.LogFile())
		return err == nil && strings.Contains(string(text), "INFO: rewinding ")
	})
	l.Whole()
	if !os.SameFile(before, l.tables(r)) {
		if l.sql(r, "current_setting('server_version_num')::int < 130000") != "true" {
			l.T.Errorf("%s was reinitialized", r.Name())
		}
		l.T.Logf("%s was rewound, and copied in the end", r.Name())
	}
}

// tables is the directory of the member's tables, which a new copy replaces.
func (l *live) tables(n *sandbox.Node) os.FileInfo {
	l.T.Helper()
	info, err := os.Stat(filepath.Join(n.DataDir(), "base"))
	if err != nil {
		l.T.Fatal(err)
	}
	return info
}

func (l *live) copiesAnew() {
	r := l.replica()
	before, _ := r.PostmasterPID()
	l.regent("Reinitialize is completed on: "+r.Name(), "reinit", "demo", r.Name(), "--force", "--wait")
	l.Whole()
	if after, _ := r.PostmasterPID(); after == before {
		l.T.Errorf("%s was not built again", r.Name())
	}
}

// losesNothing checks that when the primary's node dies in synchronous mode, the synchronous standby takes over with
// every acknowledged row.
func (l *live) losesNothing() {
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=true")
	standby, old := l.synchronous(), l.Leader
	w, stop := l.writes(time.Now())
	if err := w.Await(l.Ctx, 200, 0); err != nil {
		l.T.Fatal(err)
	}
	if err := old.KillNode(); err != nil {
		l.T.Fatal(err)
	}
	l.Await("the synchronous standby leads", func() bool { return l.health(standby, "/primary") == http.StatusOK })
	l.Leader = standby
	if err := old.PowerOn(); err != nil {
		l.T.Fatal(err)
	}
	l.Whole()
	stop()
	if l.missing(w) > 0 {
		l.T.Error("acknowledged rows are lost")
	}
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=null")
}

// takesParameters checks that a reloadable parameter takes effect on all members, and that one which needs a restart
// does so after it.
func (l *live) takesParameters() {
	l.regent("Configuration changed", "edit-config", "--force", "-p", "max_connections=123", "-p", "work_mem=6MB")
	l.Await("a restart is pending everywhere", func() bool { return strings.Count(l.regent("", "list"), " | * ") == 3 })
	l.regent("Success: restart on member "+l.Leader.Name(), "restart", "demo", "--pending", "--force")
	for _, n := range l.Nodes() {
		for name, want := range map[string]string{"max_connections": "123", "work_mem": "6MB"} {
			if err := n.AwaitSetting(l.Ctx, name, want); err != nil {
				l.T.Error(err)
			}
		}
	}
	l.Whole()
}
