package daemon

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

// edit replaces text in the daemon's file.
func edit(t *testing.T, d *daemon, old, updated string) {
	t.Helper()
	text, err := os.ReadFile(d.path)
	if err != nil || !strings.Contains(string(text), old) {
		t.Fatalf("%q is not in the file: %v", old, err)
	}
	write(t, d.path, strings.Replace(string(text), old, updated, 1))
}

func TestTheAgentKnowsWhatARestartWouldApply(t *testing.T) {
	for _, c := range []struct{ old, updated, waits, refusal string }{
		{old: "name:", updated: "log: {level: DEBUG}\nname:"},
		{old: "password: s3", updated: "password: s4"},
		{old: "name:", updated: "site: east\nname:", waits: "site"},
		{old: "regent: {", updated: "regent: {raft: {election_timeout: 1}, ", waits: "regent.raft.election_timeout"},
		{old: "regent: {", updated: "regent: {journal: {max_size: 8MB}, ", waits: "regent.journal.max_size"},
		{old: "name: pg01", updated: "name: pg02", refusal: "name changed"},
		{old: "/srv/data", updated: "/srv/other", refusal: "postgresql.data_dir"},
		{old: "/srv/raft", updated: "/srv/other", refusal: "raft.data_dir changed"},
		{old: ", password: s3", updated: "", refusal: "TLS"},
		{old: "raft: {", updated: "etcd3: {host: 127.0.0.1} #", refusal: "the kind of DCS"},
		{old: "regent: {", updated: "regent: [", refusal: "patroni.yml:"},
	} {
		d, _, _ := running(t)
		edit(t, d, c.old, c.updated)
		waits, err := d.waitingInFile()
		if (err != nil) != (c.refusal != "") || err != nil && !strings.Contains(err.Error(), c.refusal) ||
			err == nil && strings.Join(waits, " ") != c.waits {
			t.Errorf("%q: %q, %v", c.updated, waits, err)
		}
	}
}

func TestANewBinaryIsNoWayAroundARefusal(t *testing.T) {
	d, a, _ := running(t)
	d.binary = filepath.Join(t.TempDir(), "regent")
	edit(t, d, "/srv/raft", "/srv/other")
	if _, err := d.upgradeAsked(a)(t.Context(), true); !errors.Is(err, errNotInPlace) {
		t.Errorf("another directory: %v", err)
	}
	edit(t, d, "regent: {", "regent: [")
	if _, err := d.upgradeAsked(a)(t.Context(), true); err == nil || !strings.Contains(err.Error(), d.binary) {
		t.Errorf("the new binary is not asked about a file that this one can't read: %v", err)
	}
}

func TestAnotherDatacenterOfConsulIsAnotherStore(t *testing.T) {
	in := func(dc string) *config.Config {
		path := filepath.Join(t.TempDir(), "patroni.yml")
		write(t, path, "consul: {host: 127.0.0.1, dc: "+dc+"}\n")
		c, err := config.Load(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		return c
	}
	if err := appliesInPlace(in("east"), in("west")); !errors.Is(err, errNotInPlace) {
		t.Error(err)
	}
}

func TestEveryReloadNamesWhatStillWaits(t *testing.T) {
	d, a, log := running(t)
	warns := func() bool {
		log.Reset()
		if err := d.reload(a); err != nil {
			t.Fatal(err)
		}
		d.logs.Close() // all is written
		return strings.Contains(log.String(), "wait for a restart of the agent settings=site")
	}
	edit(t, d, "name:", "site: east\nname:")
	if first, second := warns(), warns(); !first || !second {
		t.Errorf("the first reload warns: %v, the second: %v", first, second)
	}
	edit(t, d, "site: east\n", "")
	if warns() {
		t.Errorf("the change is undone: %s", log)
	}
}

func TestARefusedReloadAdvisesOnlyARestartThatWorks(t *testing.T) {
	d, a, _ := running(t)
	edit(t, d, "regent: {", "regent: {raft: {election_timeout: 1}, ")
	if err := d.reload(a); err == nil || !strings.Contains(err.Error(), restartAdvice) {
		t.Errorf("a timeout: %v", err)
	}
	edit(t, d, "name: pg01", "name: pg02")
	if err := d.reload(a); err == nil || strings.Contains(err.Error(), restartAdvice) {
		t.Errorf("another name: %v", err)
	}
}
