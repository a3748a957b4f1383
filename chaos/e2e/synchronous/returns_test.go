package synchronous

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// In these tests members return to a cluster that has changed. A needless wait would last for primary_start_timeout, which
// is longer than await allows.

func TestAFormerPrimaryOnAnEmptyDiskIsNotWaitedForLong(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2}))
	old, standby, _ := c.roles()
	c.stopWriters()
	c.regent(old, "edit-config", "--force", "-s", "synchronous_mode=false")
	c.Await("the mode is off", func() bool { return c.view().Sync.Leader == "" })
	c.kill(c.Nodes()...)
	c.Must(os.RemoveAll(old.DataDir()))
	c.Must(os.RemoveAll(old.JournalDir()))
	c.Must(c.PowerOn())
	c.Await("the standby is promoted", func() bool { return c.serves(standby) })
	c.hasAllRows(standby)
}

func TestTheLastPrimaryStartsAloneAfterADeliberateRemove(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{}))
	leader := c.Leader
	c.stopWriters()
	c.regent(leader, "pause", "--wait")
	for _, n := range c.Nodes() {
		c.Must(n.StopAgent(c.Ctx))
		c.run(pgtest.BinDir(t)+"/pg_ctl", "stop", "-D", n.DataDir())
		c.Must(os.Remove(filepath.Join(n.DataDir(), "patroni.dynamic.json")))
	}
	remove := c.Command(leader, "remove", "demo")
	remove.Stdin = strings.NewReader("demo\nYes I am aware\n" + leader.Name() + "\n")
	c.Must(remove.Run())
	c.Must(leader.PowerOn())
	c.Await("it serves", func() bool { return c.serves(leader) })
	c.Must(c.PowerOn())
	c.whole()
	c.hasAllRows(leader)
}

// etcd over its quota renews leases, and refuses every write.
func TestALeaderThatCannotWriteItsKeyIsNoPrimaryForLoadBalancers(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, onEtcd(t, sandbox.Options{Nodes: 2}))
	leader := c.Leader
	var status struct {
		Header struct {
			Member string `json:"member_id"`
		} `json:"header"`
	}
	maintain := func(what, body string) {
		resp, err := http.Post("http://"+c.store().Addr()+"/v3/maintenance/"+what, "application/json", strings.NewReader(body))
		c.Must(err)
		defer resp.Body.Close()
		c.Must(json.NewDecoder(resp.Body).Decode(&status))
	}
	maintain("status", "{}")
	const alarm = `{"action": %q, "alarm": "NOSPACE", "memberID": %q}`
	maintain("alarm", fmt.Sprintf(alarm, "ACTIVATE", status.Header.Member))
	c.Must(leader.KillAgent())
	c.Await("its server is a standby", func() bool { return c.Holds(leader, "SELECT pg_is_in_recovery()") })
	c.throughout(3*time.Second, "/primary fails", func() bool { return c.health(leader, "/primary") == http.StatusServiceUnavailable })
	maintain("alarm", fmt.Sprintf(alarm, "DEACTIVATE", status.Header.Member))
	c.lostNothing()
}

func TestTheEmbeddedStoreComesBackAtNewAddresses(t *testing.T) {
	testset.OnlyAll(t)
	c := start(t, testbed.Options{Cluster: sandbox.Options{Shared: quorumMode}})
	c.Must(c.StopAll(c.Ctx))
	var moves []string
	for _, n := range c.Nodes() {
		_, _, port := n.Ports()
		addr := n.Machine().Addr()
		moves = append(moves, fmt.Sprintf("%s:%d", addr, port), fmt.Sprintf("%s:%d", addr, 32000))
	}
	for _, n := range c.Nodes() {
		c.Must(n.AmendConfig(n.RaftSection(), strings.NewReplacer(moves...).Replace(n.RaftSection())))
	}
	c.Must(c.PowerOn())
	c.lostNothing()
	c.Await("the store has the new addresses", func() bool {
		return strings.Count(c.regent(c.Leader, "raft", "member", "list"), ":32000") == len(c.Nodes())
	})
	for _, n := range c.Nodes() {
		if strings.Contains(c.Read(n.LogFile()), "has forgotten this cluster") {
			t.Errorf("%s takes a store without a leader for an emptied one", n.Name())
		}
	}
}
