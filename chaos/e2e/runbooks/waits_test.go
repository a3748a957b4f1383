package runbooks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// Steps after which a cluster could be left without a leader.

func (c *cluster) startWithRows() {
	c.T.Helper()
	c.startPrimary()
	c.SQL(c.primary, createRows)
	c.startStandby()
	c.Answers(c.standby, allRows, "kept")
}

func (c *cluster) regentOn(n *sandbox.Node, args ...string) string {
	c.T.Helper()
	return c.run("", pgtest.Binary(c.T, "regent"), append([]string{"-c", n.ConfigFile()}, args...)...)
}

// awaitListOn waits until `regent list` prints these words, and returns all that it prints.
func (c *cluster) awaitListOn(n *sandbox.Node, words string) (out string) {
	c.T.Helper()
	c.awaitCheck(n, "/health") // a new cluster has no keys before
	c.Within(stepTimeout, "the list has "+words, func(context.Context) error {
		if out = c.regentOn(n, "list"); !strings.Contains(strings.Join(strings.Fields(out), " "), words) {
			return errors.New(out)
		}
		return nil
	})
	c.T.Log("\n" + out)
	return out
}

// failOverAsAdvised waits until `regent list` advises a failover to the member, and runs it.
func (c *cluster) failOverAsAdvised(n *sandbox.Node) {
	c.T.Helper()
	c.awaitListOn(n, "regent failover --candidate "+n.Name())
	c.T.Log("\n" + c.regentOn(n, "failover", "--candidate", n.Name(), "--force"))
	c.awaitCheck(n, "/primary")
}

func TestARetiredMemberAsATestCopyUnderAnotherNamespace(t *testing.T) {
	inModes(t, 3, "asynchronous", func(c *cluster) {
		retired := c.Nodes()[2]
		c.startWithRows()
		c.Must(retired.PowerOn())
		c.awaitCheck(retired, "/replica")
		c.Must(retired.StopAgent(c.Ctx))
		c.Must(retired.AmendConfig("scope: demo", "namespace: /test/\nscope: demo"))
		c.Must(retired.PowerOn())
		c.failOverAsAdvised(retired)
		c.awaitListOn(c.standby, "it now belongs to the cluster /test/demo/")
		c.SQL(c.primary, "INSERT INTO t VALUES ('new')")
		c.Answers(c.standby, allRows, "kept new")
		c.Must(c.primary.KillNode())
		c.awaitCheck(c.standby, "/primary")
	})
}

// With patroni.dynamic.json in place, the new scope may be a typing error.
func TestAStandbysDiskUnderANewScope(t *testing.T) {
	for _, file := range []string{"deleted", "kept"} {
		t.Run(file, func(t *testing.T) {
			inModes(t, 3, "asynchronous", func(c *cluster) {
				copied := c.Nodes()[2]
				c.startWithRows()
				c.Must(c.standby.StopAgent(c.Ctx))
				c.run("", "cp", "-aT", c.standby.DataDir(), copied.DataDir())
				c.Must(copied.AmendConfig("scope: demo", "scope: test"))
				if file == "deleted" {
					c.Must(os.Remove(dynamicFile(copied.DataDir())))
				}
				c.Must(copied.PowerOn())
				if file == "kept" {
					c.awaitListOn(copied, `its cluster_name is "demo"`)
					c.failOverAsAdvised(copied)
				}
				c.awaitCheck(copied, "/primary")
				c.Answers(copied, allRows, "kept")
				c.awaitPrimary()
			})
		})
	}
}

func TestAFailoverUnderAnInvalidConfiguration(t *testing.T) {
	inModes(t, 2, "synchronous", func(c *cluster) {
		c.startWithRows()
		c.Must(c.etcd.Use(c.Ctx, 0, func(ctx context.Context, conn *grpc.ClientConn) error {
			config := `{"ttl":20,"loop_wait":1,"retry_timeout":5,"synchronous_mode":"sync"}`
			_, err := pb.NewKVClient(conn).Put(ctx, &pb.PutRequest{Key: []byte("/service/demo/config"), Value: []byte(config)})
			return err
		}))
		c.awaitListOn(c.standby, "can't apply the configuration")
		c.Must(c.primary.KillNode())
		c.failOverAsAdvised(c.standby)
		c.SQL(c.standby, "INSERT INTO t VALUES ('new')")
	})
}

func TestRestoreOfAllMembersAfterACleanStop(t *testing.T) {
	for _, source := range []string{"archive", "archive after a hand-over", "cold copy"} {
		t.Run(source, func(t *testing.T) {
			inModes(t, 2, "synchronous", func(c *cluster) {
				backup, method := c.Dir()+"/backup", c.Dir()+"/tape"
				c.startWithRows()
				if source != "cold copy" {
					c.baseBackup(c.primary, backup)
				}
				c.SQL(c.primary, "INSERT INTO t VALUES ('last')")
				if source == "archive after a hand-over" {
					c.Must(c.primary.StopAgent(c.Ctx))
					c.Answers(c.standby, "SELECT pg_is_in_recovery()", "f")
					c.Must(c.standby.StopAgent(c.Ctx))
				} else {
					c.stopAgents()
				}
				if source == "cold copy" {
					c.run("", "cp", "-a", c.primary.DataDir(), backup)
					status := backup + "/pg_wal/archive_status/"
					c.Must(errors.Join(os.Remove(status+"regent.id"), os.Remove(status+".regent.id")))
				}
				c.mustHaveShutdownTime()
				script := "#!/bin/sh\nfor a; do case $a in --datadir=*) cp -aT " + backup + " \"${a#*=}\" || exit;; esac; done\n"
				c.Must(os.WriteFile(method, []byte(script), 0o700))
				for _, n := range c.Nodes() {
					c.Must(errors.Join(os.RemoveAll(n.DataDir()), os.RemoveAll(n.RunDir()), os.RemoveAll(n.JournalDir())))
					c.Must(n.AmendConfig("\npostgresql:\n", fmt.Sprintf("\npostgresql:\n  create_replica_methods: [tape]\n"+
						"  tape: {command: %s, no_leader: true}\n  recovery_conf: {restore_command: 'cp %s/%%f %%p'}\n", method, c.archive)))
				}
				c.Must(c.PowerOn())
				c.awaitAnyPrimary()
				c.Answers(c.primary, allRows, "kept last")
			})
		})
	}
}

// mustHaveShutdownTime checks that the status key can tell the stopped primary's data from another one's of the same length.
func (c *cluster) mustHaveShutdownTime() {
	c.T.Helper()
	c.Must(c.etcd.Use(c.Ctx, 0, func(ctx context.Context, conn *grpc.ClientConn) error {
		status, err := pb.NewKVClient(conn).Range(ctx, &pb.RangeRequest{Key: []byte("/service/demo/status")})
		if err == nil && !strings.Contains(status.String(), "shutdown_at") {
			err = fmt.Errorf("the status key lacks the time of the shutdown: %s", status)
		}
		return err
	}))
}

// awaitAnyPrimary waits until one of the two members leads, and the other follows.
func (c *cluster) awaitAnyPrimary() {
	c.T.Helper()
	c.Within(stepTimeout, "a primary", func(ctx context.Context) error {
		n, err := c.AwaitPrimary(ctx)
		if n == c.standby {
			c.primary, c.standby = c.standby, c.primary
		}
		return err
	})
	c.awaitStandby()
}

func TestAPowerCutWhileMembersCannotReachEachOthersAPI(t *testing.T) {
	inModes(t, 2, "asynchronous", func(c *cluster) {
		for _, n := range c.Nodes() {
			_, rest, _ := n.Ports()
			const address = "connect_address: 127.0.0.1:"
			c.Must(n.AmendConfig(fmt.Sprint(address, rest), fmt.Sprint(address, c.freePort())))
		}
		c.startWithRows()
		c.Must(errors.Join(c.standby.KillNode(), c.primary.KillNode()))
		c.Within(stepTimeout, "the keys expire", func(context.Context) error {
			if out := c.ctl("list", "-f", "json"); strings.Contains(out, "Leader") {
				return errors.New(out)
			}
			return nil
		})
		c.Must(c.PowerOn())
		c.awaitAnyPrimary()
	})
}
