package cutover_test

import (
	"bytes"
	"encoding/json"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm/cutover"
	"github.com/pgregent/regent/internal/cli/clitest"
	agents "github.com/pgregent/regent/internal/cutover"
)

// A prompt may stay open for hours, and the action that it confirms can't be undone.
func TestAChangeIsEndedOnlyIfThatIsStillRightAfterTheAnswer(t *testing.T) {
	for _, c := range []struct{ option, phase, happens, told string }{
		{"--finish", "serving", "-leader", "is not serving"},
		{"--finish", "serving", `members/pg01 {"state":"stopped","regent":"1"}`, "follow the leader: pg01"},
		{"--revert", "building", `config {"pause":true}`, "maintenance mode"},
	} {
		w := clitest.New(t)
		w.Set(`members/pg00 {"state":"running","role":"primary","regent":"1"}`)
		w.Set(`members/pg01 {"state":"running","replication_state":"streaming","regent":"1"}`)
		w.Set(agents.Key + ` {"serial":1,"change":{"kind":"restore","phase":"` + c.phase +
			`","former":"pg00","members":["pg00","pg01"],"reports":{"pg00":{"tidied":1},"pg01":{"tidied":1}}}}`)
		var out bytes.Buffer
		in := io.MultiReader(clitest.Meanwhile(func() { w.Set(c.happens) }), strings.NewReader("y\n"))
		code := clitest.Execute(t.Context(), w.Env(in, &out, &out), []string{"restore", c.option})
		v, err := w.Client.View(t.Context(), dcs.Linearizable)
		if err != nil {
			t.Fatal(err)
		}
		_, after, _ := strings.Cut(out.String(), "[y/N]")
		if r, _ := agents.Read(v); code != 1 || r.Serial != 1 || !strings.Contains(after, c.told) {
			t.Errorf("%s, then %s: exit %d, serial %d:\n%s", c.option, c.happens, code, r.Serial, &out)
		}
	}
}

func TestWhatIsLostIsSaidBeforeThePrompt(t *testing.T) {
	for _, c := range []struct{ option, change, told string }{
		{"--revert", `"phase":"building","former":"pg00"`, "It loses nothing."},
		{"--revert --member pg01", `"phase":"stopping","former":"pg00"`, "It loses the rows of unlogged tables, because pg01 leads with"},
		{"--finish", `"phase":"serving","former":"pg00","to":{"major":17}`, "PostgreSQL 17 has no backup"},
	} {
		w := clitest.New(t)
		w.Set(`members/pg00 {"state":"running","role":"primary","regent":"1"}`)
		w.Set(`members/pg01 {"state":"running","replication_state":"streaming","regent":"1"}`)
		w.Set(agents.Key + ` {"serial":1,"change":{"kind":"pg-upgrade",` + c.change +
			`,"members":["pg00","pg01"],"reports":{"pg00":{"tidied":1},"pg01":{"tidied":1}}}}`)
		var out bytes.Buffer
		clitest.Execute(t.Context(), w.Env(strings.NewReader("n\n"), &out, &out), strings.Fields("pg-upgrade "+c.option))
		if before, _, asked := strings.Cut(out.String(), "[y/N]"); !asked || !strings.Contains(before, c.told) {
			t.Errorf("%s:\n%s", c.option, &out)
		}
	}
}

func TestARollbackRemindsOfTheArchivesThatTheOperatorHasPrepared(t *testing.T) {
	for _, row := range []struct {
		other, said bool
		archive     events.ArchiveState
	}{{false, false, events.ArchiveReady}, {true, true, events.ArchiveReady}, {true, false, events.ArchiveManual}} {
		var r cutover.Record
		r.Begin(cutover.Change{Kind: cutover.Upgrade, Members: []events.NodeName{"pg00"},
			Reports: map[events.NodeName]cutover.Report{"pg00": {Findings: &events.Findings{NeedsHold: row.other}}}}, time.Unix(1, 0))
		c := &r.Change
		c.Phase, c.Back, c.Served, c.Archive = cutover.Serving, true, true, row.archive
		c.Tell("pg00", func(report *cutover.Report) { report.Tidied = r.Serial })
		stored, err := json.Marshal(r)
		if err != nil {
			t.Fatal(err)
		}
		w := clitest.New(t)
		w.Set(`members/pg00 {"state":"running","role":"primary","regent":"1"}`)
		w.Set(agents.Key + " " + string(stored))
		var out bytes.Buffer
		clitest.Execute(t.Context(), w.Env(strings.NewReader(""), &out, &out), []string{"pg-upgrade", "--resume"})
		if !strings.Contains(out.String(), "is back at its data") || strings.Contains(out.String(), "another archive of pg00") != row.said {
			t.Errorf("%+v:\n%s", row, &out)
		}
	}
}
