package servertest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// workersFile is written by the worker of pg_prewarm when it ends. That worker stands for any scheduler here.
const workersFile = "autoprewarm.blocks"

func (n *node) wantNoWorkerRan(dirs ...string) {
	n.t.Helper()
	for _, dir := range dirs {
		if os.Remove(dir+"/"+workersFile) == nil {
			n.t.Errorf("a background worker has run in %s", dir)
		}
	}
}

func (n *node) awaitAnswer(sql, want string) {
	n.t.Helper()
	n.eventually(sql+" gives "+want, func() error {
		got, err := n.trySQL(sql)
		if err == nil && got != want {
			err = errors.New("it gives " + got)
		}
		return err
	})
}

// amcheck checks all tables and indexes of the running primary. PostgreSQL 13 has no pg_amcheck.
func (n *node) amcheck() {
	n.t.Helper()
	if cfg := n.Config(); cfg.DataVersion() >= 14 {
		n.sql("CREATE EXTENSION IF NOT EXISTS amcheck; ALTER EXTENSION amcheck UPDATE")
		n.tool("pg_amcheck", "--heapallindexed", "-h", cfg.RunDir, "-p", strconv.Itoa(cfg.Port), "-U", "postgres", "postgres")
	}
}

// feedTable has no key, so that a row that arrives twice is counted. Its name needs quoting.
const feedTable = `"it's fed"`

// publisher is a server outside the cluster.
type publisher struct{ *node }

func newPublisher(t *testing.T) publisher {
	t.Helper()
	p := newNode(t, "publisher")
	p.param("wal_level", "logical")
	p.param("log_replication_commands", "on")
	p.startPrimary().sql("CREATE TABLE " + feedTable + " (i int); CREATE PUBLICATION p FOR ALL TABLES")
	return publisher{p}
}

func (p publisher) conninfo() string {
	return fmt.Sprintf("'host=%s port=%d user=postgres dbname=postgres'", p.Config().RunDir, p.Config().Port)
}

func (p publisher) publish() { p.sql("INSERT INTO " + feedTable + " VALUES (1)") }

// streams counts how often a subscription has asked for changes.
func (p publisher) streams() int {
	log, err := os.ReadFile(p.Config().LogFile())
	p.must("read the log", err)
	return strings.Count(string(log), "replication command: START_REPLICATION")
}

func (n *node) subscribe(p publisher) {
	n.t.Helper()
	n.sql("CREATE TABLE " + feedTable + " (i int)")
	n.sql("CREATE SUBSCRIPTION feed CONNECTION " + p.conninfo() + " PUBLICATION p")
	n.eventually("has copied the table", func() error {
		p.publish()
		if n.sql("SELECT srsubstate FROM pg_subscription_rel") != "r" {
			return errors.New("not yet")
		}
		return nil
	})
}

// awaitFed waits until the subscriber has each of the publisher's rows once.
func (n *node) awaitFed(p publisher) {
	n.t.Helper()
	p.sql("INSERT INTO " + feedTable + " SELECT max(i) + 1 FROM " + feedTable)
	for _, sql := range []string{"SELECT max(i) FROM " + feedTable, "SELECT count(*) FROM " + feedTable} {
		n.awaitAnswer(sql, p.sql(sql))
	}
}

func TestASubscriptionRestsDuringAnUpgradeAndGoesOnWhereItWas(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	upgradeASubscriber(t, 15, 17)
}

func TestASubscriptionSurvivesUpgradesOfOtherVersions(t *testing.T) {
	testset.OnlyAll(t)
	for _, v := range [][2]int{{12, 13}, {13, 15}, {15, 18}, {15, 19}, {18, 19}} {
		t.Run(fmt.Sprint(v[0], "to", v[1]), func(t *testing.T) { upgradeASubscriber(t, v[0], v[1]) })
	}
}

func upgradeASubscriber(t *testing.T, from, to int) {
	a, p := beforeUpgrade(t, from, to), newPublisher(t)
	a.subscribe(p)
	a.sql("CREATE SUBSCRIPTION idle CONNECTION " + p.conninfo() + " PUBLICATION p WITH (connect = false)")
	b := a.standby("b")
	p.sql("SELECT pg_copy_logical_replication_slot('feed', 'earlier')")
	a.awaitFed(p)
	a.stopAll(b)
	// The publisher has not heard of the last rows that the subscriber has, and has more to send.
	p.awaitAnswer("SELECT count(*) FROM pg_replication_slots WHERE active", "0")
	p.sql("SELECT pg_drop_replication_slot('feed'), pg_copy_logical_replication_slot('earlier', 'feed')")
	p.publish()
	a.appendTo(a.Config().BaseConf(), "shared_preload_libraries = pg_prewarm")
	streams := p.streams()

	a.upgrade()
	a.wantNoWorkerRan(a.Config().RetainedDir(""), a.Config().DataDir)
	if p.streams() != streams {
		t.Error("the subscription has run during the upgrade")
	}
	a.with(func(c *pgmgr.Config) { c.Held = true }).startPrimary()
	b.exchange("", upgraded, a.next)
	b.must("reuse", b.ReuseFiles(b.ctx(), a.options(false), &pgmgr.Gauge{}))
	b.startReplica(a.node).awaitStreaming(a.node)
	a.stop()
	a.wantNoWorkerRan(a.Config().DataDir)
	if p.streams() != streams {
		t.Error("the subscription has run during the hold")
	}

	a.with(func(c *pgmgr.Config) { c.Held = false }).startPrimary()
	if got := a.sql("SELECT string_agg(subname, ' ') FROM pg_subscription WHERE subenabled"); got != "feed" {
		t.Fatalf("the enabled subscriptions are %q", got)
	}
	a.awaitFed(p)
	b.awaitFed(p)
	a.amcheck()
}

func TestTheCheckOfAnUpgradeRunsNoWorkerAndRefusesAnUnfinishedTableCopy(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	n, p := upgradable(t, false), newPublisher(t)
	n.subscribe(p)
	n.appendTo(n.Config().BaseConf(), "shared_preload_libraries = pg_prewarm")
	ctx, cancel := context.WithTimeout(t.Context(), 4*waitLimit)
	defer cancel()
	o := events.UpgradeOptions{BinDir: pgtest.BinDirOf(t, 17)}
	f := n.CheckUpgrade(ctx, upgraded, o, true)
	n.wantNoWorkerRan(n.Config().RetainedDir(upgraded))
	if len(f.Problems) > 0 {
		t.Fatal(f.Problems)
	}

	to18 := events.Findings{From: 15, To: 18}
	n.CheckSubscriptions(ctx, make([]string, 11), &to18)
	wantFinding(t, to18.Problems, "max_active_replication_origins", "more than 11")

	p.sql("CREATE TABLE stuck AS SELECT 0 AS i")
	n.sql("CREATE TABLE stuck (i int CHECK (i > 0))")
	n.sql("ALTER SUBSCRIPTION feed REFRESH PUBLICATION")
	n.awaitAnswer("SELECT srsubstate FROM pg_subscription_rel WHERE srrelid = 'stuck'::regclass", "d")
	const says = "the subscription feed in database postgres is still copying the table public.stuck"
	wantFinding(t, n.CheckUpgrade(ctx, upgraded, o, true).Problems, says)
	n.stop()
	o.InitDB, o.Transfer = f.InitDB, events.TransferLink
	if _, err := n.Upgrade(ctx, upgraded, o, &pgmgr.Gauge{}); err == nil || !strings.Contains(err.Error(), says) {
		t.Errorf("the upgrade ends with %v", err)
	}
	n.must("scrap", n.ScrapUpgrade(ctx, upgraded))
	n.startPrimary().awaitFed(p)
}

func TestNoWorkerRunsWhileRestoredDataIsRecovered(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	p, archive, backup := archived(t)
	p.sql("CREATE SUBSCRIPTION idle CONNECTION " + publisher{p}.conninfo() + " PUBLICATION p WITH (connect = false)")
	p.sql("ALTER SUBSCRIPTION idle ENABLE")
	p.archiveAll(archive)
	fresh := emptyNode(t, "fresh")
	for _, n := range []*node{p, fresh} {
		n.restoresFrom(backup, archive)
		n.param("shared_preload_libraries", "pg_prewarm")
	}
	wantFinding(t, p.CheckRestore(p.ctx(), events.RestoreOptions{}, true).Notes, "publishers don't resend", ": idle")
	p.stop()
	fresh.must("bootstrap", fresh.Bootstrap(fresh.ctx()))
	fresh.wantNoWorkerRan(fresh.Config().DataDir)

	p.must("shelve", p.Shelve(p.ctx(), ""))
	made, err := p.RestoreBackup(p.ctx(), "new", events.RestoreOptions{}, &pgmgr.Gauge{})
	p.must("restore", err)
	p.wantNoWorkerRan(p.Config().DataDir)
	p.must("begin a later timeline", p.PrepareToLead(p.ctx(), made.System, made.Timeline+1))
	p.wantNoWorkerRan(p.Config().DataDir)
	wantFinding(t, []string{made.Result}, "idle are disabled")
	if enabled := p.startPrimary().sql("SELECT subenabled::text FROM pg_subscription"); enabled != "false" {
		t.Errorf("the restored subscription is enabled: %s", enabled)
	}
}

// A standby needs max_worker_processes as high as its primary has it, and must run no worker after a promotion.
func TestAHeldClusterRunsNoWorkerUntilItIsOpenedAndRestarted(t *testing.T) {
	testset.OnlyAll(t)
	t.Parallel()
	const workers = "SELECT count(*) FROM pg_stat_activity WHERE backend_type ~ 'logical replication launcher'"
	a, b := newNode(t, "a"), emptyNode(t, "b")
	a.param("shared_preload_libraries", `pg_stat_statements, "$libdir/auto_explain"`)
	a.hold(true).startPrimary()
	if a.observe().PendingRestart {
		t.Error("a library without workers costs a restart")
	}
	a.stop()
	a.appendTo(a.Config().DataPath(pgmgr.AutoConf), "shared_preload_libraries = 'pg_stat_statements, pg_prewarm'\nmax_worker_processes = 8")
	a.startPrimary()
	b.must("clone", b.Clone(b.ctx(), a.upstream(), pgmgr.CloneOptions{}))
	b.hold(true).startReplica(a).awaitStreaming(a)
	a.stop()
	b.promote()
	a.hold(true).startReplica(b).awaitStreaming(b)
	for _, n := range []*node{a, b} { // the standby first
		n.open()
		if got := string(n.observe().PendingReason); got != `{"max_worker_processes":{"old_value":"0","new_value":"8"}}` {
			t.Errorf("%s waits for a restart because of %q", n.name, got)
		}
		n.stop()
		n.wantNoWorkerRan(n.Config().DataDir)
		if n == a {
			a.startReplica(b)
		}
	}
	b.startPrimary().awaitAnswer(workers, "1")
	b.insert(1)
	a.awaitStreaming(b)
	if a.observe().PendingRestart || b.observe().PendingRestart {
		t.Error("a restart is still pending")
	}
}
