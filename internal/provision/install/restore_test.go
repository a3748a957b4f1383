package install

import (
	"encoding/base64"
	"io/fs"
	"maps"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/base/backrest"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

func TestTheDynamicConfigurationIsThatOfTheLatestBackup(t *testing.T) {
	const other = `pg_data/postgresql.conf={"checksum":"1f","reference":"first","size":9,"timestamp":1}`
	for name, c := range map[string]struct {
		kind, annotation string
		// entry is what the latest manifest says of the file. Without one, the manifest can't be read.
		entry string
		// copied is the file in the latest backup. The first backup always has one.
		copied, want string
	}{
		"annotated":   {kind: "diff", annotation: "noted", want: "noted"},
		"full":        {kind: "full", copied: "new", want: "new"},
		"changed":     {kind: "diff", entry: `"checksum":"2e"`, copied: "new", want: "new"},
		"unchanged":   {kind: "incr", entry: `"checksum":"2e","reference":"first"`, want: "old"},
		"in a bundle": {kind: "diff", entry: `"bni":1,"bno":40,"checksum":"2e"`},
		"no manifest": {kind: "diff"},
	} {
		files := map[string]string{"first/pg_data/patroni.dynamic.json.gz": "old", "latest/pg_data/patroni.dynamic.json.gz": c.copied}
		if c.entry != "" {
			files["latest/backup.manifest"] = "[target:file]\npg_data/patroni.dynamic.json={" + c.entry + `,"size":9}` + "\n" + other
		}
		b := backrest.Backup{Label: "latest", Type: c.kind,
			Annotation: map[string]string{plan.DynamicAnnotation: base64.StdEncoding.EncodeToString([]byte(c.annotation))}}
		got, err := packedDynamic(b, func(file string) (string, error) {
			if files[file] == "" {
				return "", fs.ErrNotExist
			}
			return files[file], nil
		})
		if (err != nil) != (c.want == "") || got != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}

func TestACloneTakesOnlyTheLimitsOfTheDynamicConfiguration(t *testing.T) {
	got := limitsIn(`{"standby_cluster": {"host": "a"}, "postgresql": {"parameters": {"Max_Connections": 1000000, "wal_level": "logical",
"max_wal_senders": null, "archive_command": "scp %p production:", "shared_preload_libraries": "pg_cron"}}}`)
	if want := map[string]string{"max_connections": "1000000", "wal_level": "logical"}; !maps.Equal(got, want) {
		t.Errorf("got %v", got)
	}
}

func TestTheDataOfAFailedRestoreIsNamed(t *testing.T) {
	h, said := newHost(t), new(strings.Builder)
	j := &join{app: session.New(session.Env{Err: said})}
	j.facts.DataDir = h.path("/drill")
	j.nameFailed()
	h.put("/drill.failed/PG_VERSION", "15")
	j.nameFailed()
	if strings.Count(said.String(), "Warning: ") != 1 || !strings.Contains(said.String(), h.path("/drill.failed")) {
		t.Errorf("it says %q", said)
	}
}
