package api

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/events/journal"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/explain/chronicle"
	"github.com/pgregent/regent/internal/explain/story/storytest"
)

func TestAnOldJournalIsServedWithoutItsSecrets(t *testing.T) {
	dir, began := t.TempDir(), nowWall().Add(-10*time.Minute)
	storytest.WriteLeaky(t, dir, began)
	w := newWorld(t)
	j, _, err := journal.Open(dir, journal.Options{})
	if err != nil {
		t.Fatal(err)
	}
	(&diarist{w: w, j: j}).write()
	w.opt.Journal, w.opt.Book, w.opt.Secrets = j, chronicle.Open(dir), new(scrub.Scrubber)
	w.opt.Secrets.Learn(storytest.FileSecret)
	w.run()
	check := func(what, text string) {
		t.Helper()
		if strings.Contains(text, "Planted4") || !strings.Contains(text, "rejected") {
			t.Errorf("%s:\n%s", what, text)
		}
	}
	// The stream comes last: the server learns secrets from it.
	for _, path := range []string{"/why?at=" + began.Add(2*time.Minute).Format(time.RFC3339), "/chronicle"} {
		_, body := w.send("GET", path, "")
		check(path, body)
	}
	var stream []byte
	for l := w.listen("/events?after=0"); !strings.Contains(string(stream), "init/failed"); {
		_, _, data := l.next()
		event, err := json.Marshal(data)
		if err != nil {
			t.Fatal(err)
		}
		stream = append(stream, event...)
	}
	check("/events", string(stream))
}
