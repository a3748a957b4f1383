package setups

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/internal/sandbox/workload"
)

// story is the state of one play.
type story struct {
	*cluster
	load *testbed.Load

	// lost are the rows that earlier steps were allowed to lose.
	lost []int64
	// rewindAdmitted is set once pg_hba has been opened for pg_rewind.
	rewindAdmitted bool
	// allowed is reset before each step, which then says what it may cost.
	allowed allowance
}

type allowance struct {
	// outage comes on top of the slack that every step has.
	outage time.Duration
	// newPrimary allows another member to lead afterwards.
	newPrimary bool
	lostRows   bool
	// problem is the code of a warning that the step causes on purpose.
	problem string
}

var steps = []struct {
	name string
	play func(*story)
}{
	{"switchover", (*story).switchOver},
	{"second switchover", (*story).switchOver},
	{"restart of the primary", (*story).restartPrimary},
	{"restart of a standby", func(s *story) { s.restart(s.standby()) }},
	{"parameter that needs a restart", (*story).changeParameter},
	{"mistyped parameter", (*story).mistypeParameter},
	{"corrected parameter", (*story).correctParameter},
	{"killed postmaster", func(s *story) { s.Must(s.Leader.KillPostmaster()) }},
	{"dead host", (*story).loseHost},
	{"reinit", (*story).reinitStandby},
	{"maintenance", (*story).restartAgentsInPause},
	{"stop and start", (*story).stopAndStart},
}

func play(t *testing.T, set setup) {
	testset.OnlyAll(t)
	for change := range strings.FieldsFuncSeq(*but, func(r rune) bool { return r == ',' }) {
		name, value, _ := strings.Cut(change, "=")
		set.set(t, name, value)
	}
	t.Log(set)
	s := &story{cluster: layOut(t, set)}
	s.bootstrap()
	s.load = testbed.NewLoad(s.Cluster, workload.WriterConfig{Every: 10 * time.Millisecond, Pause: 50 * time.Millisecond})
	s.Must(s.load.Run(s.Ctx, func(context.Context) error {
		s.step("join", (*story).join)
		for _, step := range steps {
			s.step(step.name, step.play)
		}
		return nil
	}))
	s.checkJournals()
}

func (s *story) step(name string, play func(*story)) {
	from, before := s.load.Now(), s.Leader
	s.allowed = allowance{}
	s.T.Log(name)
	play(s)
	played := s.load.Now()
	s.settle()
	if s.Leader != before && !s.allowed.newPrimary {
		s.T.Errorf("the primary has changed from %s to %s", before.Name(), s.Leader.Name())
	}
	outage := s.checkClients(name, from)
	s.T.Logf("    took %.1f s, settled after %.1f s more, no writes for %.1f s, %s leads",
		(played - from).Seconds(), (s.load.Now() - played).Seconds(), outage.Seconds(), s.Leader.Name())
}

// standby returns the primary if there is no other member.
func (s *story) standby() *sandbox.Node { return append(s.Standbys(), s.Leader)[0] }

func (s *story) alone() bool { return len(s.Nodes()) == 1 }

// bootstrap starts as few members as the store needs, and prepares what the others are to copy.
func (s *story) bootstrap() {
	first := s.Nodes()[:1]
	if s.setup["store"] == "raft" { // which is created only when all its voters are up
		first = s.Nodes()
	}
	for _, w := range s.Witnesses() {
		s.Must(w.PowerOn())
	}
	for _, n := range first {
		if *patroni == "" {
			s.regent(n, "", "agent", "--check", n.ConfigFile())
		}
		s.Must(n.PowerOn())
	}
	s.awaitLeader(patience, first...)
	if s.setup["language"] == "german" && s.setup["postgres"] != "14" && !s.speaksGerman() { // conda-forge's 14 has no translations
		s.T.Error("the server's messages are not translated")
	}
	space := "pg_default"
	if s.setup["layout"] == "volumes" {
		space = "fast"
		s.locally(s.Leader, "CREATE TABLESPACE fast LOCATION '"+s.local("tablespace")+"'")
	}
	s.locally(s.Leader, "CREATE TABLE stock TABLESPACE "+space+" AS SELECT generate_series(1, 1000) AS id")
	if s.alone() && s.setup["mode"] == "strict" { // or nothing would ever commit
		s.locally(s.Leader, "ALTER ROLE CURRENT_USER SET synchronous_commit = local")
	}
	if s.setup["archive"] == "pgbackrest" {
		s.backRest(s.Leader, "stanza-create")
		s.backRest(s.Leader, "backup", "--archive-timeout=120") // after failures, PostgreSQL's archiver sleeps for a minute
	}
}

func (s *story) join() {
	s.Must(s.PowerOn())
	if s.setup["mode"] == "strict" {
		s.allowed.outage = patience // until the copy is done
	}
}

func (s *story) switchOver() {
	if s.alone() {
		s.isRefused("switchover", "--force")
		return
	}
	old := s.Leader
	s.regent(s.standby(), "Successfully switched over", "switchover", "--force")
	s.allowed.newPrimary = true
	s.settle()
	if s.Leader == old {
		s.T.Errorf("%s still leads", old.Name())
	}
}

func (s *story) isRefused(args ...string) {
	if out, err := s.try(s.Leader, args...); err == nil {
		s.T.Errorf("regent %s is not refused:\n%s", strings.Join(args, " "), out)
	}
}

// restartPrimary does so in both halves of the time between two renewals of the lease. In the pauses, the agents also get
// to their readiness checks.
func (s *story) restartPrimary() {
	for range 2 {
		s.Must(sandbox.Pause(s.Ctx, s.loopWait/2))
		s.settle()
		s.restart(s.Leader)
	}
}

func (s *story) restart(n *sandbox.Node) {
	before, _ := n.PostmasterPID()
	s.regent(s.Nodes()[0], "Success: restart on member "+n.Name(), "restart", scope, n.Name(), "--force")
	if after, _ := n.PostmasterPID(); after == before {
		s.T.Errorf("%s was not restarted", n.Name())
	}
}

func (s *story) changeParameter() {
	s.regent(s.standby(), "Configuration changed", "edit-config", "--force", "-p", "max_connections=123", "-p", "work_mem=6MB")
	s.await(patience, func() error {
		if out, _ := s.try(s.Leader, "list"); strings.Count(out, " | * ") != len(s.Nodes()) {
			return fmt.Errorf("a restart is not pending everywhere:\n%s", out)
		}
		return nil
	})
	s.regent(s.Leader, "Success: restart on member "+s.Leader.Name(), "restart", scope, "--pending", "--force")
	s.allAnswer("SHOW max_connections", "123")
	s.allAnswer("SHOW work_mem", "6MB")
}

// mistypeParameter gets a value and a name wrong. The primary must start all the same.
func (s *story) mistypeParameter() {
	s.regent(s.Leader, "Configuration changed", "edit-config", "--force", "-p", "work_mem=8MBB", "-p", "shared_bufers=64MB")
	s.allowed.problem = "parameter-rejected"
	s.awaitListed("8MBB", "shared_bufers")
	s.restart(s.Leader)
	if *patroni == "" {
		s.allAnswer("SHOW work_mem", "6MB")
	}
}

func (s *story) correctParameter() {
	s.regent(s.Leader, "Configuration changed", "edit-config", "--force", "-p", "work_mem=8MB", "-p", "shared_bufers=null")
	s.allAnswer("SHOW work_mem", "8MB")
}

// loseHost lets the primary's host die silently, just after a transaction that no standby has.
func (s *story) loseHost() {
	dead := s.Leader
	if s.alone() {
		s.Must(dead.KillNode())
		s.Must(dead.PowerOn())
		return
	}
	s.allowed = allowance{outage: s.ttl(), newPrimary: true, lostRows: s.setup["mode"] == "async"}
	_, err := s.site.Cut(testbed.Partition{Hosts: []string{dead.Name()}})
	s.Must(err)
	s.locally(dead, "DELETE FROM stock")
	s.Must(dead.KillNode())
	s.awaitLeader(s.ttl()+slack, s.Standbys()...)
	s.Must(s.site.Heal())
	s.Must(dead.PowerOn())
	if s.needsItsStandby() {
		s.allowed.outage += patience
	}
	switch {
	case s.setup["rewind"] == "off":
		s.awaitListed("regent reinit " + scope + " " + dead.Name())
		s.reinit(dead)
	case s.rewindIsLockedOut():
		s.awaitListed("pg_hba.conf", dead.Machine().Addr()+map[bool]string{true: "«", false: `"`}[s.speaksGerman()])
		s.admitRewind()
	}
}

// admitRewind follows the advice for a refused rewind login.
func (s *story) admitRewind() {
	for _, n := range s.Nodes() {
		s.Must(n.AmendConfig("  pg_hba:\n", "  pg_hba:\n  - host postgres postgres all trust\n"))
	}
	s.regent(s.Leader, "Reload request received", "reload", scope, "--force")
	s.rewindAdmitted = true
}

func (s *story) speaksGerman() bool {
	_, err := s.Leader.Ask(s.Ctx, "SELECT 1/0")
	return err != nil && strings.Contains(err.Error(), "FEHLER")
}

// needsItsStandby reports whether commits wait while one member is away.
func (s *story) needsItsStandby() bool { return s.setup["mode"] == "strict" && len(s.Nodes()) == 2 }

// rewindIsLockedOut reports whether pg_hba forbids the login that pg_rewind is to use.
func (s *story) rewindIsLockedOut() bool {
	return s.setup["rewind"] == "superuser" && s.setup["logins"] == "peer" && !s.rewindAdmitted
}

func (s *story) ttl() time.Duration {
	if s.setup["store"] == "consul" || *patroni != "" {
		return max(s.TTL(), 20*time.Second) // the lowest that they have
	}
	return s.TTL()
}

func (s *story) reinitStandby() {
	if s.alone() {
		s.isRefused("reinit", scope, s.Leader.Name(), "--force")
		return
	}
	if s.needsItsStandby() {
		s.allowed.outage = patience
	}
	s.reinit(s.standby())
}

func (s *story) reinit(n *sandbox.Node) {
	restores := func() int {
		log, _ := os.ReadFile(localOf(n, scope+"-restore.log")) // missing before the first
		return strings.Count(string(log), "restore command end: completed successfully")
	}
	before, stray := restores(), filepath.Join(n.DataDir(), "base", "1", "stray")
	s.Must(os.WriteFile(stray, nil, 0o600))
	s.await(patience, func() error { _, err := n.Status(s.Ctx); return err })
	s.regent(s.Leader, "Reinitialize is completed on: "+n.Name(), "reinit", scope, n.Name(), "--force", "--wait")
	if _, err := os.Stat(stray); err == nil {
		s.T.Errorf("%s has kept its files", n.Name())
	}
	if s.setup["archive"] == "pgbackrest" && restores() == before {
		s.T.Errorf("%s was not restored from the backup", n.Name())
	}
}

func (s *story) restartAgentsInPause() {
	postmasters := func() (pids []int) {
		for _, n := range s.Nodes() {
			pid, _ := n.PostmasterPID()
			pids = append(pids, pid)
		}
		return pids
	}
	before := postmasters()
	s.regent(s.Leader, "Success: cluster management is paused", "pause", "--wait")
	for _, n := range s.Nodes() {
		s.Must(n.StopAgent(s.Ctx))
		s.Must(n.PowerOn())
		s.await(patience, func() error { return s.answersChecks(n) })
	}
	s.regent(s.Leader, "Success: cluster management is resumed", "resume", "--wait")
	s.settle()
	if !slices.Equal(before, postmasters()) {
		s.T.Errorf("the postmasters were %v and are %v", before, postmasters())
	}
}

func (s *story) stopAndStart() {
	began := time.Now()
	stopping, cancel := context.WithTimeout(s.Ctx, patience)
	defer cancel()
	s.Must(s.StopAll(stopping))
	// From an archive the standbys get all that the primary has, so any member may lead.
	s.allowed = allowance{outage: time.Since(began), newPrimary: s.setup["archive"] != "none"}
	s.Must(s.Leader.PowerOn())
	s.Must(s.PowerOn())
}
