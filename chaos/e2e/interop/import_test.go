package interop

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// beginOld starts the Patroni members, and saves a copy of the leader's configuration file.
func (m *migration) beginOld() (leader *sandbox.Node, source string) {
	m.t.Helper()
	leader = m.begin()
	old, err := os.ReadFile(leader.ConfigFile())
	m.must(err)
	source = leader.ConfigFile() + ".old"
	m.must(os.WriteFile(source, old, 0o600))
	return leader, source
}

// A Patroni cluster on etcd's v2 API migrates to Regent and to the v3 API in one step, as docs/from-patroni.md
// describes. No PostgreSQL is restarted and no transaction fails.
func TestMigrationFromEtcdsOldAPI(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("takes a minute: real clusters are left out of -short")
	}
	m := newMigration(t, "etcd")
	leader, source := m.beginOld()
	const oldAPI, newAPI = "\netcd:\n", "\netcd3:\n"
	// Nothing may be copied before the pause, because later changes would be missing.
	m.must(leader.AmendConfig(oldAPI, newAPI))
	if out, err := m.Regent(m.ctx, leader, "dcs", "import", "--from", source); err == nil ||
		!strings.Contains(out, "not in maintenance mode") {
		t.Fatalf("import without a pause: %v: %s", err, out)
	}
	m.must(leader.AmendConfig(newAPI, oldAPI))
	m.must(m.maintenance(m.ctx, m.Patronictl, leader, true))
	m.say("paused")
	order := []*sandbox.Node{}
	for _, n := range m.Nodes() {
		m.must(n.AmendConfig(oldAPI, newAPI))
		if n != leader {
			order = append(order, n)
		}
	}
	_, err := m.Regent(m.ctx, leader, "dcs", "import", "--from", source)
	m.must(err)
	m.say("the new store knows the cluster")

	for _, n := range append(order, leader) {
		m.must(n.StopAgent(m.ctx))
		n.RunAs(r)
		m.must(n.PowerOn())
		_, err := m.AwaitKeys(m.ctx, func(keys map[string]string) error {
			if mine := keys["members/"+n.Name()]; !strings.Contains(mine, `"state":"running"`) || !strings.Contains(mine, `"pause":true`) {
				return fmt.Errorf("members/%s is %s", n.Name(), mine)
			}
			if n == leader && keys["leader"] != n.Name() {
				return fmt.Errorf("the leader key is %q", keys["leader"])
			}
			return nil
		})
		m.must(err)
		m.sameServer(n)
		m.written()
		m.say("%s is run by regent", n.Name())
	}
	m.must(m.maintenance(m.ctx, m.Regent, leader, false))
	m.say("resumed")
	select {
	case <-time.After(m.TTL() + 2*time.Second): // watch for delayed effects
	case <-m.ctx.Done():
	}
	m.written()
	if now := m.streaming(); now != leader {
		t.Errorf("%s led, now %s does", leader.Name(), now.Name())
	}
	for _, n := range m.Nodes() {
		m.sameServer(n)
	}
	m.say("a ttl later: %s leads, all members run regent", leader.Name())
	m.end()
}

// The same migration, to the embedded store. That store starts only when all agents run. All Patroni members stop
// together, and the primary's Regent starts first.
func TestMigrationFromEtcdsOldAPIToRaft(t *testing.T) {
	testcluster.Parallel(t)
	if testing.Short() {
		t.Skip("real clusters are left out of -short")
	}
	testset.OnlyAll(t)
	m := newMigration(t, "etcd")
	leader, source := m.beginOld()
	m.must(m.maintenance(m.ctx, m.Patronictl, leader, true))
	order, addrs := []*sandbox.Node{leader}, []string{}
	for _, n := range m.Nodes() {
		addrs = append(addrs, fmt.Sprintf("127.0.0.1:%d", pgtest.FreePort(t)))
		if n != leader {
			order = append(order, n)
		}
	}
	for i, n := range m.Nodes() {
		m.must(n.AmendConfig("\netcd:\n", fmt.Sprintf("\nraft:\n  self_addr: %s\n  partner_addrs: ['%s']\n  password: secret\n",
			addrs[i], strings.Join(addrs, "', '"))))
	}
	out, err := m.Regent(m.ctx, leader, "dcs", "import", "--from", source)
	if err == nil || !strings.Contains(out, "    pause: true\n") || !strings.Contains(out, "Put the lines above into") {
		t.Fatalf("the embedded store can't be there yet: %v: %s", err, out)
	}
	for _, n := range order {
		m.must(n.StopAgent(m.ctx))
		m.sameServer(n)
	}
	for _, n := range order {
		n.RunAs(r)
		m.must(n.PowerOn())
	}
	for !strings.Contains(out, "| Leader ") || strings.Count(out, "| streaming ") != 2 {
		m.must(m.ctx.Err())
		out, _ = m.Regent(m.ctx, leader, "list") // the store is unavailable until all agents run
	}
	m.written()
	if now := m.streaming(); now != leader {
		t.Errorf("%s led, now %s does", leader.Name(), now.Name())
	}
	for _, n := range m.Nodes() {
		m.sameServer(n)
	}
	m.say("all members run regent")
	m.end()
}
