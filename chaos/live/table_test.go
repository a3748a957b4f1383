package live

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
)

// gateRows are the scripts that `make test` and a plain `go test` replay. The other tiers replay all, on Consul all storeRows.
var gateRows = map[sandbox.StoreKind][]string{
	sandbox.Etcd3Store: {
		"01-replica-postgres-stopped", "02-replica-agent-stopped", "03-replica-agent-killed", "04-replica-without-store",
		"05-replica-promoted", "06a-primary-crashed", "06c-timeout-0", "07-primary-agent-stopped",
		"08-primary-agent-killed", "09-primary-without-store", "10-store-down", "11-no-sync-standby",
		"12-reinit", "12-switchover",
	},
	sandbox.RaftStore:   {"09-primary-without-store"},
	sandbox.ConsulStore: {"09-primary-without-store"},
}

// storeRows are the rows whose course depends on the store: on its leases, its outages, or keys that members hand to each other.
// `make chaos` plays every row on every store.
var storeRows = regexp.MustCompile(`^(03|04|07-primary|08|09|10|11|12-(switchover|failover|pause)|21|22|26|27|28|30|31|32)\b`)

// gateSetups make the gate's clusters as strict as those of users. The other tiers keep the set-up for which the table's
// limits on outages hold, and whose leases are too short for a watchdog.
var gateSetups = map[sandbox.StoreKind]sandbox.Setup{
	sandbox.Etcd3Store: {
		Logins: sandbox.PeerLogins, Rejoin: sandbox.RewindAsOwnRole, Watchdog: true, ClientCertificates: true, ListenEverywhere: true,
	},
	sandbox.RaftStore:   {Logins: sandbox.CertificateLogins, Debian: true, ListenEverywhere: true},
	sandbox.ConsulStore: {Logins: sandbox.PasswordFileLogins, Watchdog: true},
}

func TestTheFailureTableOnRaft(t *testing.T)   { replayOn(t, sandbox.RaftStore) }
func TestTheFailureTableOnEtcd(t *testing.T)   { replayOn(t, sandbox.Etcd3Store) }
func TestTheFailureTableOnConsul(t *testing.T) { replayOn(t, sandbox.ConsulStore) }

// replayOn runs a store's rows. A row that could not run fails the test too.
func replayOn(t *testing.T, k sandbox.StoreKind) {
	t.Helper()
	o := testOptions(t)
	var names []string
	for _, s := range scripts(t) {
		if k == sandbox.ConsulStore && !storeRows.MatchString(s.Name) {
			continue
		}
		if slices.Contains(s.Stores, k) && (slices.Contains(gateRows[k], s.Name) || testset.Stress() || testset.Extra(t, s.Name)) {
			names = append(names, s.Name)
		}
	}
	o.Stores = []sandbox.StoreKind{k}
	o.Only = func(s *Script) bool { return slices.Contains(names, s.Name) }
	replayAll(t, o, len(names))
}

func TestTheGateHasTheTwelveRowsAndEveryStore(t *testing.T) {
	replayed := map[string]bool{}
	for _, k := range sandbox.StoreKinds() {
		pairs := Options{Stores: []sandbox.StoreKind{k}, Row: strings.Join(gateRows[k], ",")}.plan(scripts(t))
		if len(pairs) != len(gateRows[k]) {
			t.Errorf("%v chooses %d scripts on %s", gateRows[k], len(pairs), k)
		}
		for _, p := range pairs {
			replayed[strings.TrimRight(p.script.Row, "abc")] = true
		}
	}
	for row := 1; row <= 12; row++ {
		if !replayed[strconv.Itoa(row)] {
			t.Errorf("row %d isn't replayed", row)
		}
	}
}

func TestARowThatTouchesTheStoreIsPlayedOnConsul(t *testing.T) {
	for _, s := range scripts(t) {
		touches := slices.ContainsFunc(s.Steps, func(step Step) bool { return step.Kind == Do && strings.Contains(step.verb.Form, "store") })
		if touches && slices.Contains(s.Stores, sandbox.ConsulStore) && !storeRows.MatchString(s.Name) {
			t.Errorf("%s is not among the storeRows", s.Name)
		}
	}
}

// withoutHealthReport lists the rows in which no problem lasts long enough to be reported: planned changes, faults that
// Regent repairs at once, and a slow link without consequences.
var withoutHealthReport = []string{
	"01-replica-postgres-stopped", "05-replica-promoted", "06a-primary-crashed", "06a-stop-held-up", "06c-timeout-0", "12-reinit",
	"12-restart",
	"12-switchover", "26-killed-in-switchover", "30-store-slow", "37-logical-slot", "5-switchover",
}

func TestEveryRowChecksWhatTheOperatorIsTold(t *testing.T) {
	for _, s := range slices.Concat(scripts(t), siteScripts(t)) {
		checks := slices.ContainsFunc(s.Steps, func(step Step) bool { return strings.HasPrefix(step.verb.Form, "health reports") })
		if checks == slices.Contains(withoutHealthReport, s.Name) {
			t.Errorf("%s has a line `health reports`: %t", s.Name, checks)
		}
	}
}

func TestARowIsChosenByTheNumberInItsName(t *testing.T) {
	for row, want := range map[string]int{"23": 1, "03": 1, "3": 1, "23,24": 2} {
		if pairs := (Options{Row: row, Stores: []sandbox.StoreKind{sandbox.Etcd3Store}}).plan(scripts(t)); len(pairs) != want {
			t.Errorf("%s chooses %d scripts, want %d", row, len(pairs), want)
		}
	}
}
