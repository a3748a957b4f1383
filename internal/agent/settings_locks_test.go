package agent

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/pgregent/regent/internal/config"
)

func TestTheDefaultOfMaxLocksIsLeftToTheServersVersion(t *testing.T) {
	file := filepath.Join(t.TempDir(), "patroni.yml")
	if err := os.WriteFile(file, []byte("scope: a\nname: b\npostgresql: {data_dir: /data, listen: '127.0.0.1:5432'}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	local, err := config.Load(file, nil)
	if err != nil {
		t.Fatal(err)
	}
	for shared, want := range map[string]string{`{}`: "", `{"postgresql":{"parameters":{"max_locks_per_transaction":64}}}`: "64"} {
		if _, pg, _, err := Translate(local, []byte(shared), false); err != nil || pg.Parameters["max_locks_per_transaction"] != want {
			t.Errorf("%s: %q, %v", shared, pg.Parameters["max_locks_per_transaction"], err)
		}
	}
}
