package daemon

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/config"
)

// A new member doesn't join a cluster in which another member breaks quorum mode. An invalid setting keeps no member
// out.
func TestNoStartWhereAGuaranteeCantBeKept(t *testing.T) {
	path := filepath.Join(t.TempDir(), "patroni.yml")
	if err := os.WriteFile(path, []byte(memberFile("/srv")), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.Load(path, nil)
	if err != nil {
		t.Fatal(err)
	}
	d := &daemon{local: local}
	for shared, refused := range map[string]string{
		``:                               "",
		`{"ttl":30,"owner":"x"}`:         "",
		`{"failsafe_mode":true}`:         "",
		`{"failsafe_mode":true,"ttl":4}`: "",
		`{"synchronous_mode":true,"synchronous_node_count":2}`: "",
		`{"synchronous_mode":"quorum"}`:                        "old is Patroni 3.0.2",
	} {
		v := events.ClusterView{Members: []events.Member{{Name: "new", Version: "4.0.1"}, {Name: "old", Version: "3.0.2"}}}
		if shared != "" {
			v.Config = events.DynamicConfig{Version: 3, Raw: json.RawMessage(shared)}
		}
		err := d.checkMayJoin(v)
		if refused == "" && err != nil || refused != "" && (err == nil || !strings.Contains(err.Error(), refused)) {
			t.Errorf("%s: %v", shared, err)
		}
		v.Members = append(v.Members, events.Member{Name: local.Name, State: "running"})
		if err := d.checkMayJoin(v); err != nil {
			t.Errorf("%s keeps out a member that was here before: %v", shared, err)
		}
	}
}

// Such names are refused for a new member, and only logged for an existing one.
func TestNamesThatPostgresCantTellApart(t *testing.T) {
	long := events.NodeName(strings.Repeat("x", 64))
	others := func(names ...events.NodeName) (v events.ClusterView) {
		for _, n := range names {
			v.Members = append(v.Members, events.Member{Name: n})
		}
		return v
	}
	noSlots := others("PG01", "pg-1")
	noSlots.Config.Raw = json.RawMessage(`{"postgresql":{"use_slots":false}}`)
	for _, c := range []struct {
		name events.NodeName
		v    events.ClusterView
		want string
	}{
		{"pg01", others("pg01"), ""},
		{"pg01", others("pg02"), ""},
		{"pg01", others("PG01"), "share a replication slot"},
		{"pg-1", others("pg_1"), "share a replication slot"},
		{"pg01", noSlots, "differ only in case"},
		{"pg_1", noSlots, ""},
		{"n2,dc1", others(), "contains a comma"},
		{"*", others(), "stands for any standby"},
		{"first", others(), ""},
		{"Knöten", others("pg02"), ""},
		{long, others(), "is too long"},
		{long[1:], others(), ""},
	} {
		d, _, log := running(t)
		d.local.Name, d.local.Postgres.DataDir = c.name, filepath.Join(t.TempDir(), "data")
		log.Reset()
		err := d.checkMayJoin(c.v)
		if c.want == "" && (err != nil || log.Len() > 0) || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("a new %s: %v %s", c.name, err, log)
		}
		if err := d.copyFits(others("PG01")); (err == nil) == (c.name == "pg01") {
			t.Errorf("a copy for a new %s: %v", c.name, err)
		}
		if err := os.MkdirAll(filepath.Join(d.local.Postgres.DataDir, "base"), 0o700); err != nil {
			t.Fatal(err)
		}
		err = d.checkMayJoin(c.v)
		if err = errors.Join(err, d.copyFits(others("PG01"))); err != nil ||
			strings.Contains(log.String(), c.want) == (c.want == "") && c.want != "" {
			t.Errorf("a former %s: %v %s", c.name, err, log)
		}
	}
}

// The raft directory is bound to the name with which it was made, so a refusal has to come before that.
func TestAnUnusableNameGetsNoRaftDirectory(t *testing.T) {
	for _, kept := range []string{"", "data", "raft"} {
		d, _, _ := running(t)
		dir := t.TempDir()
		d.local.Name, d.local.Store = "n2,dc1", "raft"
		d.local.Postgres.DataDir, d.local.Raft.DataDir = filepath.Join(dir, "data"), filepath.Join(dir, "raft")
		if err := os.MkdirAll(filepath.Join(dir, kept, "file"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := d.newVoterFits(); (err != nil) != (kept == "") {
			t.Errorf("with %q: %v", kept, err)
		}
	}
}

// A member whose data was removed is still one of the cluster.
func TestAnUnusableNameStaysWhileItsSlotIsKept(t *testing.T) {
	d, _, log := running(t)
	d.local.Name, d.local.Postgres.DataDir = "n2,dc1", filepath.Join(t.TempDir(), "data")
	v := events.ClusterView{Status: events.Status{RetainSlots: []string{events.SlotName(d.local.Name)}}}
	if err := d.checkMayJoin(v); err != nil || !strings.Contains(log.String(), "contains a comma") {
		t.Errorf("%v: %s", err, log)
	}
}
