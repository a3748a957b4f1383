package servertest

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (n *node) wantRefusals(want int) {
	n.t.Helper()
	log, err := os.ReadFile(n.Config().LogFile())
	n.must("read the log", err)
	if got := strings.Count(string(log), "FATAL:"); got != want {
		n.t.Errorf("%d FATAL lines, want %d:\n%s", got, want, log)
	}
}

func TestAReplicationLoginThatIsRefusedIsNotRepeated(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := nodeOn(t, "a", pgtest.DataDir(t), func(c *pgmgr.Config) {
		c.UseUnixSocket, c.LocalHost, c.Replication.Username = true, "", "postgres"
		c.Parameters["unix_socket_directories"] = c.RunDir
		c.PgHBA = []string{"local all all trust", "host replication all all trust"} // as in the chart
	}).startPrimary()
	identify := func() {
		a.must("empty the log", os.Truncate(a.Config().LogFile(), 0))
		for range 3 {
			a.eventually("it answers", func() error { _, err := a.IdentifyLocal(a.ctx(), a.Config()); return err })
		}
	}
	identify()
	a.wantRefusals(0)
	a.stop()
	a.rules("local all,replication all trust")
	a.startPrimary()
	identify()
	a.wantRefusals(1)
}

func TestTheAgentDoesNotLogInAtAServerThatShutsDown(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	a := newNode(t, "a").startPrimary()
	a.Close(a.ctx()) // as if the agent had restarted
	client, err := a.session()
	a.must("connect", err)
	defer pgmgr.HangUp(client)
	a.must("empty the log", os.Truncate(a.Config().LogFile(), 0))
	pid := pgmgr.PIDFile(a.Config().DataDir)
	a.must("ask for a shutdown that waits for the client", syscall.Kill(pid, syscall.SIGTERM))
	a.eventually("it shuts down", func() error {
		if !pgmgr.PostmasterStopping(a.Config().DataDir, pid) {
			return errors.New("not yet")
		}
		return nil
	})
	if st := a.observe(); st.Ready || !st.Stopping || !st.Hung || st.Why != "shutting down" {
		t.Errorf("observed %+v", st)
	}
	if got := a.ProbeSession(a.ctx()); !got.Closed {
		t.Errorf("the probe found %+v", got)
	}
	a.wantRefusals(0)
}
