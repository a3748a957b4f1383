package dbimport

import (
	"context"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/client/session"
)

const (
	// stallAfter is how long no worker may last. PostgreSQL starts a failed one again after five seconds.
	stallAfter = 15 * time.Second
	// lasting is how long a worker must have run to count.
	lasting = 2 * time.Second
)

// stallWatch tells from a series of looks when replication has stalled.
type stallWatch struct {
	applier string
	// since is when that worker was first seen, and good when one last counted as running.
	since, good time.Time
	// errors is the count at the first look.
	errors int64
}

func (s *stallWatch) stalled(l look, now time.Time) bool {
	if s.good.IsZero() {
		s.good, s.errors = now, l.errors
	}
	if l.applier != s.applier {
		s.applier, s.since = l.applier, now
	}
	if l.applier != "" && now.Sub(s.since) >= lasting {
		s.good = now
	}
	return now.Sub(s.good) >= stallAfter || l.errors >= s.errors+3
}

// explainStall returns the error for a stall, with the best reason that can be found.
func (j *job) explainStall(ctx context.Context) error {
	text := fmt.Sprintf("Replication has stalled. PostgreSQL's log on %s says since when, and why.", j.primary.Name)
	if line := j.lastWorkerError(ctx); line != "" {
		text = fmt.Sprintf("Replication has stalled. PostgreSQL's log on %s has repeated this since:\n  %s", j.primary.Name,
			session.Printable(line))
	}
	if err := j.watchSource(ctx); err != nil {
		return session.Fail("%s\n%v", text, err)
	}
	return session.Fail("%s\nPostgreSQL keeps trying, and the source keeps WAL meanwhile. If the cause is outside the copy, fix it and run "+
		"this again. Otherwise run --abandon", text)
}

// lastWorkerError reads the end of the primary's log, which is the only place that has a worker's error.
func (j *job) lastWorkerError(ctx context.Context) string {
	path := `current_setting('data_directory') || '.regent/postgresql.log'`
	if c := j.session.Config; c.Name == j.primary.Name {
		path = literal(c.Regent.RunDir + "/postgresql.log")
	}
	text, err := j.admin.value(ctx, `SELECT encode(pg_read_binary_file(path, greatest(size - 200000, 0), 200000), 'hex')
		FROM coalesce(pg_current_logfile('stderr'), `+path+`) AS path, pg_stat_file(path)`)
	if err != nil {
		return ""
	}
	log, _ := hex.DecodeString(text) // PostgreSQL has encoded it
	return workerError(string(log))
}

var workerExit = regexp.MustCompile(`"logical replication [a-z ]*worker" \(PID (\d+)\) exited with exit code 1`)

// workerError finds the error of the last worker that has failed with one, and returns the first line that has the same. It needs
// the PID in log_line_prefix, as by default.
func workerError(log string) string {
	lines := strings.Split(log, "\n")
	var failed []*regexp.Regexp
	for _, line := range slices.Backward(lines) {
		if m := workerExit.FindStringSubmatch(line); m != nil && len(failed) < 5 {
			failed = append(failed, regexp.MustCompile(`\b`+m[1]+`\b`))
		}
		prefix, message, isError := strings.Cut(line, "ERROR:  ")
		if isError && slices.ContainsFunc(failed, func(pid *regexp.Regexp) bool { return pid.MatchString(prefix) }) {
			first := slices.IndexFunc(lines, func(l string) bool { return strings.HasSuffix(l, "ERROR:  "+message) })
			return strings.ToValidUTF8(lines[first], "?")
		}
	}
	return ""
}
