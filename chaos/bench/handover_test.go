package bench

import (
	"testing"
	"time"

	"github.com/pgregent/regent/events"
)

func TestAnOutageIsSplitAtTheEventsOfTheJournals(t *testing.T) {
	began := time.Unix(1000, 0)
	at := func(ms time.Duration, ev events.Event) events.Entry {
		return events.Entry{Wall: began.Add(ms * time.Millisecond).UnixNano(), Event: ev}
	}
	got := Breakdown{splitOutage(began, 300*time.Millisecond, []events.Entry{
		at(320, events.ActionFinished{Action: "promote", Class: events.Done}), // reported after the first write
		at(100, events.CleanShutdown{}),
		at(110, events.ActionFinished{Action: "ask-position", Class: events.Unavailable}),
		at(130, events.ActionFinished{Action: "ask-position", Class: events.Done}),
		at(140, events.ActionFinished{Action: "hand-over", Class: events.Done}),
	})}.String()
	const want = "where the time goes: shutdown 100 ms, the successor confirms its WAL 30 ms, the leader lock moves 10 ms, " +
		"promotion 160 ms, the client's first write 0 ms"
	if got != want {
		t.Errorf("got %s", got)
	}
}
