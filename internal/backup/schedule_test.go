package backup_test

import (
	"os"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/cli/clitest"
)

func TestAnInvalidScheduleIsRefused(t *testing.T) {
	m := &member{World: clitest.New(t)}
	for schedule, why := range map[string]string{
		"": "five fields", "0 30 2 * * *": "five fields", "@every 1s": "five fields", "0 24 * * *": "above maximum", "0 0 30 2 *": "never comes",
	} {
		m.begin("--schedule", schedule).ends(2, why, 0)
	}
	m.begin("--schedule", "* * * * *", "--first").ends(2, "can't be given with", 0)
}

func TestAScheduleGoesByTheRecord(t *testing.T) {
	m := newMember(t, `echo "first=$REGENT_FIRST_BACKUP."; test ! -e broken`)
	schedule := time.Now().UTC().Add(-time.Hour).Format("4 15 * * *")
	play := func(until, says string, runs int) {
		t.Helper()
		r := m.begin("--schedule", schedule).await(until)
		r.interrupt()
		r.ends(0, says, runs)
	}
	play("Waiting for the cluster", "", 0)
	m.start().storeGood(30*time.Minute, "")
	play("The next backup is due", "", 0)
	m.storeGood(90*time.Minute, "") // within max_age, but before the scheduled time
	play("is done", "first=.", 1)
	m.environ = []string{"REGENT_BACKUP_REPOSITORY=another"}
	play("is done", "first=yes.", 2)
	play("The next backup is due", "", 2)
	m.environ = []string{"REGENT_BACKUP_REPOSITORY=a third"}
	if err := os.WriteFile(m.Dir+"/broken", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	play("The next attempt is in 20s", "The backup has failed", 3)
}
