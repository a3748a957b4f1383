package web

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/consul/consultest"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

func (l *live) kill(nodes ...*sandbox.Node) {
	for _, n := range nodes {
		n.PowerOff()
		l.Must(n.KillNode())
	}
}

// bring starts the nodes, and waits until all members stream.
func (l *live) bring(nodes ...*sandbox.Node) (primary *sandbox.Node, replicas []*sandbox.Node) {
	for _, n := range nodes {
		l.Must(n.PowerOn())
	}
	return l.whole()
}

// goesOn waits until the page shows an outage that has lasted for ten seconds.
func (b *browser) goesOn() {
	b.t.Helper()
	b.shows("#outages article:first-of-type", `(So far|at least )\d\d\.\d s.*(not over|writes go on)`)
}

// blames checks the latest outage's cause on the page and in the report.
func (l *live) blames(b *browser, n *sandbox.Node, cause string) {
	l.T.Helper()
	b.shows("#outages article:first-of-type", "Cause"+cause)
	report, _, _ := strings.Cut(l.Regent(n, "", "incident"), "\n## Now")
	l.T.Log(report)
	says(l.T, report, `\*\*Cause\*\*: `+cause)
}

// showsNothingOld checks a page whose cluster has no primary. The standbys may stream from one that has stepped down.
func (b *browser) showsNothingOld() {
	b.t.Helper()
	b.shows("#plots .legend", `^(n\d|Nothing was measured in this period\.|[ ,])+$`)
	b.shows("#members", "not streaming")
	if old := regexp.MustCompile(`Lag\s|Lease\s|synchronous standby\n|Commits wait for`).
		FindString(b.value(`["now", "members"].map(id => document.getElementById(id).innerText)`)); old != "" {
		b.t.Errorf("the page still says %q", old)
	}
}

func both(a, b *sandbox.Node) string {
	return min(a.Name(), b.Name()) + " and " + max(a.Name(), b.Name())
}

func TestThePageOfTheLastMemberShowsNothingOld(t *testing.T) {
	testset.OnlyAll(t)
	l, b := start(t, unhurried()), browse(t)
	primary, replicas := l.whole()
	l.write(time.Now())
	here, other := replicas[0], replicas[1]
	b.open(here.RESTURL() + "/ui")
	b.shows("#plots", `WAL written.*`+primary.Name()+` \d.*Replay lag.*`+here.Name()+` \d`)
	l.kill(other)
	b.shows("#now", other.Name()+" is missing")
	l.kill(primary)
	b.shows("#now", "^It is not known whether clients can write. "+both(primary, other)+" are down")
	b.shows("#members", primary.Name()+" no answer last known leader")
	b.goesOn()
	b.showsNothingOld()
	b.shows("#members", here.Name()+" rejoining Statenot streaming")
	b.fits("alone")
	b.refuses("restart-"+here.Name(), "is rejoining")
	says(t, l.Regent(here, "", "incident"), "An outage may have been going on since")
	b.refuses("pause", "can't reach the store")
	b.refuses("switchover-"+here.Name(), "can't reach the store")
	b.refuses("reinitialize-"+here.Name(), "no leader")

	former := primary
	primary, replicas = l.bring(primary, other)
	l.blames(b, here, former.Name()+" became unreachable: its agent or its host died. What prolonged it: the DCS did not answer until .*"+
		other.Name()+".* stayed away until")

	b.open(primary.RESTURL() + "/ui")
	l.kill(replicas...)
	b.goesOn()
	b.showsNothingOld()
	l.bring(replicas...)
	l.blames(b, primary, both(replicas[0], replicas[1])+" became unreachable; then the DCS stopped answering; then "+primary.Name()+
		": no renewal.*What prolonged it: the DCS did not answer until .* stayed away until")
}

func TestThePageTellsOfALostMajority(t *testing.T) {
	testset.OnlyAll(t)
	for _, kind := range []sandbox.StoreKind{sandbox.Etcd3Store, sandbox.ConsulStore} {
		t.Run(string(kind), func(t *testing.T) {
			program := pgtest.Tool(t, "etcd", "/usr/bin/etcd")
			if kind == sandbox.ConsulStore {
				program = consultest.Binary(t)
			}
			stores, err := sandbox.StartStores(t.Context(), sandbox.StoreOptions{
				Kind: kind, Program: program, Dir: filepath.Join(pgtest.SocketDir(t), "store"), Members: 3,
			})
			testcluster.Must(t, err)
			t.Cleanup(func() { testcluster.Must(t, stores.Close()) })
			l, b := start(t, sandbox.Options{StoreOf: stores.SectionOf, TTL: 20 * time.Second, LoopWait: 2 * time.Second,
				RetryTimeout: 4 * time.Second}), browse(t)
			primary, replicas := l.whole()
			here := replicas[0]
			b.open(here.RESTURL() + "/ui")
			b.shows("#now", "all is well")

			l.Must(stores.Members[0].Kill(), stores.Members[1].Kill())
			b.shows("#now", "^Clients cannot write.*can't reach the store.*Bring back a majority")
			b.goesOn()
			b.showsNothingOld()
			b.shows("#members .badge.primary", "^$")
			b.fits("no-majority-" + string(kind))
			b.refuses("pause", "can't reach the store")
			b.refuses("switchover-"+here.Name(), "can't reach the store")

			l.Must(stores.Members[0].Start(), stores.Members[1].Start(), stores.Await(l.Ctx))
			l.whole()
			b.shows("#now", "all is well")
			l.blames(b, here, "the DCS stopped answering; then "+primary.Name()+": no renewal.*What prolonged it: the DCS did not answer until")
			b.order("pause", password, "Done")
		})
	}
}

func TestThePageTellsWhatMaintenanceModeHeldUp(t *testing.T) {
	testset.OnlyAll(t)
	o := unhurried()
	o.Sync = true
	l, b := start(t, o), browse(t)
	old, replicas := l.whole()
	l.write(time.Now())
	heir, err := l.AwaitSyncStandby(l.Ctx)
	l.Must(err)
	here := replicas[1-slices.Index(replicas, heir)]
	b.open(here.RESTURL() + "/ui")
	b.shows("#members", heir.Name()+" synchronous standby")
	b.refuses("switchover-"+here.Name(), "not a synchronous standby; commits wait for "+heir.Name())
	b.order("switchover-"+heir.Name(), password, "Successfully switched over")
	l.whole()
	b.shows("#plots .legend", `^(n\d )*`+heir.Name()+` [\d.]+ \w?B/s (n\d )*,(n\d [\d.]+ \w?B )*`+heir.Name()+`( n\d [\d.]+ \w?B)*$`)
	_, err = l.AwaitSyncStandby(l.Ctx)
	l.Must(err)

	l.Regent(here, "", "pause", "--wait")
	l.kill(heir)
	b.goesOn()
	b.showsNothingOld()
	b.order("pause", password, "Done")
	primary, err := l.AwaitPrimary(l.Ctx)
	l.Must(err)
	l.bring(heir)
	l.blames(b, old, heir.Name()+" became unreachable.*What prolonged it: maintenance mode held up the failover until")
	b.fits("resumed")
	b.resize(360, 640)
	b.holds(`top("#now") < top("#members") && top("#members") < top("#failover")`)

	l.Regent(here, "", "pause", "--wait")
	l.Must(primary.KillPostmaster())
	b.goesOn()
	l.kill(heir) // it returns with the configuration of maintenance mode
	l.Regent(here, "", "resume")
	_, err = l.AwaitPrimary(l.Ctx)
	l.Must(err)
	l.bring(heir)
	l.blames(b, here, primary.Name()+": PostgreSQL .*What prolonged it: maintenance mode held up the failover until")
	b.shows("#members", "streaming.*streaming")
	events := b.value(`document.getElementById("entries").innerText`)
	if told := regexp.MustCompile(`maintenance mode (switched )?o\w+`).FindAllString(events, -1); len(told) != 4 {
		t.Errorf("maintenance mode was switched on twice, and off twice: %q", told)
	}

	// The warning comes before a request has failed, and stays in view.
	b.value("scrollTo(0, 1500)")
	frozen, err := here.Freeze(sandbox.Agent)
	l.Must(err)
	b.shows("#lost", `out of date. It shows \d\d:`)
	b.holds(`scrollY > 1000 && top("#lost") === 0 && bottom("#lost") < innerHeight / 3`)
	b.press("pause")
	b.shows("#result", "this page is out of date")
	frozen.Thaw()
	b.shows("#lost", "^$")
}
