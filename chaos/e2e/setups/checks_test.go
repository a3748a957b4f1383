package setups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/chaos/judge"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

const (
	// slack is the outage that any step may cause on a busy host. It is too short to wait for a lease of the default length.
	slack = 15 * time.Second
	// patience is how long a member may take to stream, and Regent to report that.
	patience = time.Minute
)

// await repeats a check until it finds nothing wrong.
func (s *story) await(limit time.Duration, check func() error) {
	s.T.Helper()
	s.Within(limit, "the check passes", func(context.Context) error { return check() })
}

func (s *story) get(n *sandbox.Node, path string) (code int, body []byte, err error) {
	ctx, cancel := context.WithTimeout(s.Ctx, 10*time.Second)
	defer cancel()
	return n.Get(ctx, path)
}

func (s *story) passes(n *sandbox.Node, check string) bool {
	code, _, _ := s.get(n, check)
	return code == http.StatusOK
}

// awaitLeader finds the primary as a load balancer does.
func (s *story) awaitLeader(limit time.Duration, among ...*sandbox.Node) {
	s.T.Helper()
	s.await(limit, func() error {
		for _, n := range among {
			if s.passes(n, "/primary") {
				s.Leader = n
				return nil
			}
		}
		return errors.New("no member answers /primary")
	})
}

func (s *story) allAnswer(sql, want string) {
	s.T.Helper()
	for _, n := range s.Nodes() {
		s.await(patience, func() error {
			var got string
			if err := n.Look(s.Ctx, &got, sql); err != nil || got != want {
				return errors.Join(fmt.Errorf("%s answers %q to %s, want %q", n.Name(), got, sql, want), err)
			}
			return nil
		})
	}
}

// awaitListed waits until `regent list` tells the operator all of this. Patroni's members report no problems.
func (s *story) awaitListed(phrases ...string) {
	s.T.Helper()
	s.await(patience, func() error {
		out, _ := s.try(s.Leader, "list")
		if *patroni == "" && slices.ContainsFunc(phrases, func(p string) bool { return !strings.Contains(out, p) }) {
			return fmt.Errorf("regent list does not say %q", phrases)
		}
		return nil
	})
}

// settle waits until clients can write, every member streams and has the data, and all that Regent reports agrees.
func (s *story) settle() {
	s.T.Helper()
	since := s.load.Now()
	s.await(patience+s.allowed.outage, func() error {
		ctx, cancel := context.WithTimeout(s.Ctx, time.Second)
		defer cancel()
		primary, err := s.StreamingNow(s.Ctx)
		if err != nil {
			return err
		}
		s.Leader = primary
		return s.load.Writer.Await(ctx, 20, since)
	})
	var position string
	s.Must(s.Leader.Look(s.Ctx, &position, "SELECT pg_current_wal_flush_lsn()::text"))
	s.allAnswer("SELECT (NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '"+position+"')::text", "true")
	s.allAnswer("SELECT count(*)::text FROM stock", "1000")
	for _, n := range s.Nodes() {
		s.await(patience, func() error { return errors.Join(s.answersChecks(n), s.hasItsWatchdog(n), s.hasItsLayout(n)) })
	}
	s.await(patience, s.replicatesAsConfigured)
	if *patroni == "" {
		s.await(patience, s.isAssessedRightly)
	}
	s.await(patience, s.isListedRightly)
}

func (s *story) answersChecks(n *sandbox.Node) error {
	leads := n == s.Leader
	for check, want := range map[string]bool{"/primary": leads, "/replica": !leads, "/read-only": true, "/health": true} {
		if code, body, err := s.get(n, check); err != nil || (code == http.StatusOK) != want {
			return errors.Join(fmt.Errorf("%s is the primary, and %s answers %s with %d: %s", s.Leader.Name(), n.Name(), check, code, body), err)
		}
	}
	return nil
}

func (s *story) hasItsWatchdog(n *sandbox.Node) error {
	timeout, fired := n.Watchdog()
	if fired {
		s.T.Fatalf("the watchdog would have reset the host of %s", n.Name())
	}
	if want := n == s.Leader && s.setup["watchdog"] == "required"; want != (timeout > 0) || timeout >= s.ttl() {
		return fmt.Errorf("%s is the primary, and the watchdog of %s has the timeout %s", s.Leader.Name(), n.Name(), timeout)
	}
	return nil
}

func (s *story) hasItsLayout(n *sandbox.Node) error {
	if at, _ := os.Readlink(filepath.Join(n.DataDir(), "pg_wal")); at != n.WALDir() {
		return fmt.Errorf("pg_wal of %s links to %q, want %q", n.Name(), at, n.WALDir())
	}
	var file string
	if err := n.Look(s.Ctx, &file, "SHOW hba_file"); err != nil || filepath.Dir(file) != n.ConfigDir() {
		return errors.Join(fmt.Errorf("%s runs with %q", n.Name(), file), err)
	}
	return nil
}

// replicatesAsConfigured compares the primary's view of its standbys with the settings and with their health checks.
func (s *story) replicatesAsConfigured() error {
	synchronous := 0
	for _, n := range s.Standbys() {
		var state string
		var slot bool
		if err := errors.Join(
			s.Leader.Look(s.Ctx, &state, "SELECT sync_state FROM pg_stat_replication WHERE application_name = $1", n.Name()),
			n.Look(s.Ctx, &slot, "SELECT slot_name IS NOT NULL FROM pg_stat_wal_receiver"),
		); err != nil {
			return err
		}
		if slot != (s.setup["slots"] == "on") {
			return fmt.Errorf("%s uses a slot: %t", n.Name(), slot)
		}
		if !s.passes(n, "/"+state) {
			return fmt.Errorf("%s is %s, and fails that health check", n.Name(), state)
		}
		if state != "async" {
			synchronous++
		}
	}
	if want := min(map[string]int{"on": 1, "strict": 1, "quorum": 2}[s.setup["mode"]], len(s.Standbys())); synchronous != want {
		return fmt.Errorf("%d standbys are synchronous, want %d", synchronous, want)
	}
	return nil
}

// trueProblems returns the codes of the warnings that the set-up deserves.
func (s *story) trueProblems() []string {
	codes := []string{s.allowed.problem}
	if s.alone() {
		codes = append(codes, "no-successor",
			map[string]string{"on": "not-synchronous", "quorum": "not-synchronous", "strict": "commits-blocked"}[s.setup["mode"]])
	} else if s.rewindIsLockedOut() {
		codes = append(codes, "login-refused")
	}
	return codes
}

func (s *story) isAssessedRightly() error {
	var a struct {
		Leader, Writable string
		Problems         []struct{ Code, Severity, Title, Cause string }
	}
	_, body, err := s.get(s.standby(), "/assessment")
	if err := errors.Join(err, json.Unmarshal(body, &a)); err != nil {
		return err
	}
	for _, p := range a.Problems {
		if p.Severity != "note" && !slices.Contains(s.trueProblems(), p.Code) {
			return fmt.Errorf("the assessment has a false problem: %v", p)
		}
	}
	if a.Leader != s.Leader.Name() || (a.Writable == "yes") == slices.Contains(s.trueProblems(), "commits-blocked") {
		return fmt.Errorf("%s is the primary, and the assessment is %s", s.Leader.Name(), body)
	}
	return nil
}

func (s *story) isListedRightly() error {
	var timeline string
	const query = "SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int::text"
	if err := s.Leader.Look(s.Ctx, &timeline, query); err != nil {
		return err
	}
	if *patroni != "" {
		timeline = `\d*` // it needs a local replication login to know
	}
	out, err := s.try(s.standby(), "list")
	for _, n := range s.Nodes() {
		role := `(Replica|Sync Standby|Quorum Standby) +\| streaming`
		if n == s.Leader {
			role = `Leader +\| running`
		}
		if !regexp.MustCompile(`\| ` + n.Name() + ` .*\| ` + role + ` +\| +` + timeline + ` \|`).MatchString(out) {
			return fmt.Errorf("%s is the primary on timeline %s, and regent list is wrong about %s:\n%s", s.Leader.Name(), timeline, n.Name(), out)
		}
	}
	return err
}

// checkClients looks for two primaries, lost rows and a long outage since from. It returns the outage.
func (s *story) checkClients(step string, from time.Duration) time.Duration {
	e := s.load.Evidence(s.Ctx, from)
	e.Fault, e.MayLose, e.LostBefore = step, s.allowed.lostRows, s.lost
	e.MinRate = 10 // a wrong setting causes no races of milliseconds; the failure table looks for those
	if !testset.Stress() && *patroni == "" {
		e.MaxOutage = s.allowed.outage + slack
	}
	v := judge.Judge(e)
	if !v.OK() {
		s.T.Error(v)
	}
	for _, row := range v.Lost {
		s.lost = append(s.lost, row.Seq)
	}
	return v.Outage.Length()
}

func (s *story) checkJournals() {
	if *patroni == "" {
		s.Must(testbed.ReplayJournals(s.Ctx, s.Cluster))
	}
}
