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

	"github.com/pgregent/regent/internal/lab/sandbox"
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
	major := l.sql(l.primary, "current_setting('server_version_num')::int / 10000")
	cells := []string{l.sql(l.primary, "split_part(current_setting('server_version'), ' ', 1)"), took(began)}
	defer func() { l.t = t; l.tell(major, cells) }()
	for _, step := range []struct {
		name string
		play func(*live)
	}{
		{"switchover", (*live).everybodyFollows}, {"rewind", (*live).rewindsWhatWasPromoted}, {"reinit", (*live).copiesAnew},
		{"synchronous", (*live).losesNothing}, {"parameters", (*live).takesParameters},
	} {
		began = time.Now()
		if !t.Run(step.name, func(t *testing.T) { l.t = t; step.play(l) }) {
			cells = append(cells, "FAILED")
			return // the others would only wait
		}
		cells = append(cells, took(began))
	}
	l.t = t
	l.replays()
}

func took(since time.Time) string { return fmt.Sprintf("%.0f s", time.Since(since).Seconds()) }

// tell adds the line of this version to the table. Steps that weren't played are left out of it.
func (l *live) tell(major string, cells []string) {
	l.t.Logf("PostgreSQL %s", strings.Join(cells, ", "))
	dir := os.Getenv(versionsEnv)
	if dir == "" {
		return
	}
	if err := os.WriteFile(filepath.Join(dir, major), []byte(strings.Join(cells, " | ")), 0o644); err != nil {
		l.t.Error(err)
	}
}

// sql asks one member for a value.
func (l *live) sql(n *sandbox.Node, query string) (value string) {
	l.t.Helper()
	conn, err := pgx.Connect(l.ctx, n.DSN())
	if err != nil {
		l.t.Fatal(err)
	}
	defer func() { _ = conn.Close(l.ctx) }() // read only: nothing to lose
	if err := conn.QueryRow(l.ctx, "SELECT ("+query+")::text").Scan(&value); err != nil {
		l.t.Fatalf("%s: %v", query, err)
	}
	return value
}

// everybodyFollows checks that after a switchover the old primary and the third member stream from the new primary.
func (l *live) everybodyFollows() {
	old, next := l.primary, l.replica()
	l.regent("Successfully switched over to", "switchover", "--force", "--candidate", next.Name())
	switched := time.Now()
	l.whole()
	if l.primary != next {
		l.t.Errorf("%s leads, %s was asked for", l.primary.Name(), next.Name())
	}
	if took := time.Since(switched); took > followsWithin {
		l.t.Errorf("%s and %s streamed from the new primary after %s", old.Name(), l.third(old, next).Name(), took)
	}
}

// rewindsWhatWasPromoted checks that a replica that was promoted by hand is rewound, not cloned. PostgreSQL 12 may
// still need a clone afterwards.
func (l *live) rewindsWhatWasPromoted() {
	r := l.replica()
	before := l.tables(r)
	l.sql(r, "pg_promote(false)") // don't wait: fencing would break the connection
	l.await("it is rewound", func() bool {
		text, err := os.ReadFile(r.LogFile())
		return err == nil && strings.Contains(string(text), "INFO: rewinding ")
	})
	l.whole()
	if !os.SameFile(before, l.tables(r)) {
		if l.sql(r, "current_setting('server_version_num')::int < 130000") != "true" {
			l.t.Errorf("%s was reinitialized", r.Name())
		}
		l.t.Logf("%s was rewound, and copied in the end", r.Name())
	}
}

// tables is the directory of the member's tables, which a new copy replaces.
func (l *live) tables(n *sandbox.Node) os.FileInfo {
	l.t.Helper()
	info, err := os.Stat(filepath.Join(n.DataDir(), "base"))
	if err != nil {
		l.t.Fatal(err)
	}
	return info
}

func (l *live) copiesAnew() {
	r := l.replica()
	before, _ := r.PostmasterPID()
	l.regent("Reinitialize is completed on: "+r.Name(), "reinit", "demo", r.Name(), "--force", "--wait")
	l.whole()
	if after, _ := r.PostmasterPID(); after == before {
		l.t.Errorf("%s was not built again", r.Name())
	}
}

// losesNothing checks that when the primary's node dies in synchronous mode, the synchronous standby takes over with
// every acknowledged row.
func (l *live) losesNothing() {
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=true")
	standby, old := l.synchronous(), l.primary
	w, stop := l.writes(time.Now())
	if err := w.Await(l.ctx, 200, 0); err != nil {
		l.t.Fatal(err)
	}
	if err := old.KillNode(); err != nil {
		l.t.Fatal(err)
	}
	l.await("the synchronous standby leads", func() bool { return l.health(standby, "/primary") == http.StatusOK })
	l.primary = standby
	if err := old.PowerOn(); err != nil {
		l.t.Fatal(err)
	}
	l.whole()
	stop()
	if l.missing(w) > 0 {
		l.t.Error("acknowledged rows are lost")
	}
	l.regent("Configuration changed", "edit-config", "--force", "-s", "synchronous_mode=null")
}

// takesParameters checks that a reloadable parameter takes effect on all members, and that one which needs a restart
// does so after it.
func (l *live) takesParameters() {
	l.regent("Configuration changed", "edit-config", "--force", "-p", "max_connections=123", "-p", "work_mem=6MB")
	l.await("a restart is pending everywhere", func() bool { return strings.Count(l.regent("", "list"), " | * ") == 3 })
	l.regent("Success: restart on member "+l.primary.Name(), "restart", "demo", "--pending", "--force")
	for _, n := range l.c.Nodes() {
		for name, want := range map[string]string{"max_connections": "123", "work_mem": "6MB"} {
			if err := n.AwaitSetting(l.ctx, name, want); err != nil {
				l.t.Error(err)
			}
		}
	}
	l.whole()
}
