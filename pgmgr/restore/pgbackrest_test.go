package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
)

func TestPgBackRestIsToldEachOptionOnce(t *testing.T) {
	t.Parallel()
	for command, want := range map[string]string{
		"pgbackrest --stanza=a restore": "--stanza=a --type=lsn --target=0/1 --target-timeline=3",
		"pgbackrest restore --stanza a --delta --target-timeline=current": "--stanza=a --delta --type=lsn --target=0/1 " +
			"--target-timeline=3",
		"pgbackrest --type=time --target='2020-01-01 10:00' --link-all restore --a=": "--link-all --a= --type=lsn --target=0/1 " +
			"--target-timeline=3",
	} {
		line, ok := AsBackRest(pgmgr.Method{Command: command})
		if got := strings.Join(line.aimed(events.RestoreOptions{By: "lsn", Target: "0/1", Timeline: "3"}).options,
			" "); !ok || got != want {
			t.Errorf("%s: %s, want %s", command, got, want)
		}
	}
}

func TestATimelineInPgBackRestsOptionsCounts(t *testing.T) {
	for option, want := range map[string]string{
		"--target-timeline 3": "3", "--recovery-option recovery_target_timeline=4": "4", "--recovery-option=recovery_target=immediate": "",
	} {
		if line, ok := AsBackRest(pgmgr.Method{Command: "pgbackrest " + option + " restore"}); !ok || line.timeline() != want {
			t.Errorf("%s: %q, want %q", option, line.timeline(), want)
		}
	}
}

// The stanza has had version 15, then 18, and then 15 again. The only backup is from before the upgrade.
const revertedRepository = `#!/bin/sh
case "$*" in
*info*) echo '[{"name": "shop", "backup": [{"label": "F", "database": {"id": 1, "repo-key": 1},
	"archive": {"stop": "000000010000000000000002"}}], "db": [{"id": 1, "repo-key": 1, "system-id": 7, "version": "15"},
	{"id": 2, "repo-key": 1, "system-id": 8, "version": "18"}, {"id": 3, "repo-key": 1, "system-id": 7, "version": "15"}]}]' ;;
*/15-3/00000002.history|*/18-2/00000003.history) printf '1\t0/3000000\tno recovery target specified\n' ;;
*--recurse*) echo '{"000000010000000000000002-5e.gz": {"time": 1}}' ;;
*repo-ls*/15-3) echo '{"00000002.history": {"time": 1}}' ;;
*repo-ls*/18-2) echo '{"00000003.history": {"time": 1}}' ;;
*repo-ls*) echo '{}' ;;
*) exit 1 ;;
esac`

func TestATimelineIsFoundInEveryDirectoryOfItsCluster(t *testing.T) {
	line := backRestLine{executable: filepath.Join(t.TempDir(), "pgbackrest")}
	if err := os.WriteFile(line.executable, []byte(revertedRepository), 0o700); err != nil {
		t.Fatal(err)
	}
	all, err := line.Backups(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if c, err := line.course(t.Context(), all, 15, ownData{}, events.RestoreOptions{}, ""); err != nil || c == nil || c.timeline != 2 {
		t.Errorf("the recovery follows %v: %v", c, err)
	}
}

func TestOnlyAPgBackRestThatWouldRefuseDamagedPagesIsToldToRestoreThem(t *testing.T) {
	for _, c := range []struct {
		release, given string
		damaged        bool
		want           string
	}{
		{"2.60.0", "--delta", true, "--delta --no-checksum-page-error"},
		{"2.60.0", "--delta", false, "--delta"},
		{"2.60.0", "--checksum-page-error=y", true, "--checksum-page-error=y"},
		{"2.45", "--delta", true, "--delta"},
	} {
		line := backRestLine{executable: filepath.Join(t.TempDir(), "pgbackrest"), options: []string{c.given}}
		if err := os.WriteFile(line.executable, []byte("#!/bin/sh\necho pgBackRest "+c.release), 0o700); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(line.despiteDamage(t.Context(), backup{Error: c.damaged}).options, " "); got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
