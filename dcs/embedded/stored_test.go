package embedded

import (
	"bytes"
	"encoding/json"
	"io"
	"log/slog"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/health/backups"
	"github.com/pgregent/regent/internal/sandbox/recorded"
)

// openStored opens the raft directory that a node of a former release has left, at its address.
func openStored(t *testing.T, dir string, name events.NodeName, addr string) *Store {
	t.Helper()
	s, err := Open(t.Context(), Config{
		Name: name, SelfAddr: addr, DataDir: filepath.Join(dir, "raft"),
		Logger: slog.New(slog.NewTextHandler(io.Discard, nil)), network: &pipes{listeners: map[string]*pipeListener{}},
		now: func() events.Instant { return events.Instant(time.Now().UnixNano()) },
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// The sample has a snapshot, and entries after it.
func TestAFormerReleasesSnapshotOpens(t *testing.T) {
	s := openStored(t, recorded.Unpack(t, "testdata/snapshot-c631cde.tar.gz"), "pg01", "10.0.0.1:2380")
	v, err := s.View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	leader, _ := v.Get("leader")
	history, _ := v.Get("history")
	if v.Revision != 5 || len(v.KVs) != 4 || string(leader.Value) != "pg01" || leader.Lease != "c8367b40286533a7" || history.Created != 5 {
		t.Errorf("revision %d: %+v", v.Revision, v.KVs)
	}
	if _, err := s.Commit(t.Context(),
		dcs.Txn{Guards: []dcs.Guard{dcs.ValueIs("leader", "pg01")}, Writes: []dcs.Write{dcs.Put("k", nil)}}); err != nil {
		t.Error(err)
	}
}

// The sample has the keys of a whole cluster, as its agent wrote them.
func TestAFormerReleasesClusterIsRead(t *testing.T) {
	dir := recorded.Unpack(t, "testdata/cluster-c631cde.tar.gz")
	v, err := openStored(t, dir, "n1", "127.0.0.1:18222").View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	c := dcs.Decode(v)
	if c.Initialize.SystemID != "7722871357132514118" || c.History.Timeline() != 2 || c.Status.Optime == 0 || c.Config.Broken != 0 ||
		len(c.Config.Raw) == 0 || !c.Failsafe.Has("n1") {
		t.Errorf("%+v", c)
	}
}

// The sample is one voter's copy of three, so it is recovered first.
func TestTheKeysOf567c756AreRead(t *testing.T) {
	dir := recorded.Member(t)
	if _, err := Recover(filepath.Join(dir, "raft"), recorded.Name, recorded.Addr); err != nil {
		t.Fatal(err)
	}
	v, err := openStored(t, dir, recorded.Name, recorded.Addr).View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	c := dcs.Decode(v)
	pg1, _ := c.Member("pg1")
	for what, read := range map[string]bool{
		"cluster": c.Initialize.SystemID == recorded.System && c.Leader.Name == "pg1" && c.History.Timeline() == 2 && c.Failsafe.Has("pg3"),
		"member":  pg1.Takeover && pg1.DataID == "UECGTG3QVUOIHDQ6" && pg1.HandOff == c.Leader.Lease && pg1.Outage == 355069221,
		"slots":   len(pg1.Slots) == 2 && pg1.Slots[1] == events.SlotReport{Name: "cdc", Logical: true},
		"archive": pg1.Archive.On && pg1.Archive.Waiting == 5 && pg1.Archive.Known.To == 27262976 && pg1.Archive.Failing != "",
		"status":  len(c.Status.SyncData) == 2 && c.Status.SyncData[1].LSN == 30433888,
		"sync":    len(c.Sync.Data) == 2 && c.Sync.Data[1].ID == "ORPO3GIDJNNCMCBI" && c.Sync.Data[1].LSN == 30420520,
	} {
		if !read {
			t.Errorf("%s: %+v", what, c)
		}
	}
}

func TestTheKeysOfD22623aAreRead(t *testing.T) {
	dir := recorded.SiteMember(t)
	if _, err := Recover(filepath.Join(dir, "raft"), recorded.SiteName, recorded.SiteAddr); err != nil {
		t.Fatal(err)
	}
	v, err := openStored(t, dir, recorded.SiteName, recorded.SiteAddr).View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	c := dcs.Decode(v)
	n1, _ := c.Member("n1")
	for what, read := range map[string]bool{
		"cluster": c.Initialize.SystemID == recorded.SiteSystem && c.Leader.Name == "n2" && c.History.Timeline() == 3,
		"sites":   n1.Site == "east" && c.Status.CurrentSite == "west",
		"term":    c.Term.Number == 12,
	} {
		if !read {
			t.Errorf("%s: %+v", what, c)
		}
	}
}

func TestTheKeysOfA7e6c35AreRead(t *testing.T) {
	dir := recorded.JoinedMember(t)
	if _, err := Recover(filepath.Join(dir, "raft"), recorded.JoinedName, recorded.JoinedAddr); err != nil {
		t.Fatal(err)
	}
	v, err := openStored(t, dir, recorded.JoinedName, recorded.JoinedAddr).View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	c := dcs.Decode(v)
	own, _ := c.Member(recorded.JoinedName)
	for what, read := range map[string]bool{
		"cluster": c.Initialize.SystemID == recorded.JoinedSystem && c.Leader.Name == recorded.JoinedLeader && c.History.Timeline() == 3,
		"member":  own.Lost != "" && own.GivenUp != "",
		"backup":  backups.Stored(v).Good.Of(c),
	} {
		if !read {
			t.Errorf("%s: %+v", what, c)
		}
	}
	backup, _ := v.Get(backups.Key)
	recorded.Whole(t, backup.Value, backups.Stored(v))
}

func TestTheKeysOf0eb5a2fAreRead(t *testing.T) {
	dir := recorded.QuorumMember(t)
	if _, err := Recover(filepath.Join(dir, "raft"), recorded.QuorumName, recorded.QuorumAddr); err != nil {
		t.Fatal(err)
	}
	v, err := openStored(t, dir, recorded.QuorumName, recorded.QuorumAddr).View(t.Context(), dcs.Linearizable)
	if err != nil {
		t.Fatal(err)
	}
	c := dcs.Decode(v)
	var record cutover.Record
	change, _ := v.Get("regent/changeover")
	err = json.Unmarshal(change.Value, &record)
	sync, _ := v.Get(dcs.KeySync)
	for what, read := range map[string]bool{
		"cluster": c.Initialize.SystemID == recorded.QuorumSystem && c.Leader.Name == recorded.QuorumLeader && c.History.Timeline() == 2,
		"sync":    c.Sync.History.Timeline == 2 && bytes.Equal(dcs.EncodeSyncKey(c.Sync), sync.Value),
		"upgrade": err == nil && record.Change.Archive == "ready" && record.Change.BacksUp,
		"backup":  backups.Stored(v).Good.Of(c),
	} {
		if !read {
			t.Errorf("%s: %+v", what, c)
		}
	}
	recorded.Whole(t, change.Value, record)
	backup, _ := v.Get(backups.Key)
	recorded.Whole(t, backup.Value, backups.Stored(v))
}
