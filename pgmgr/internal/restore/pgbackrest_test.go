package restore

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/internal/spec"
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
		line, ok := AsBackRest(spec.Method{Command: command})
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
		if line, ok := AsBackRest(spec.Method{Command: "pgbackrest " + option + " restore"}); !ok || line.timeline() != want {
			t.Errorf("%s: %q, want %q", option, line.timeline(), want)
		}
	}
}
