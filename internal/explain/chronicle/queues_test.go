package chronicle

import (
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/health"
)

func TestAQueueIsToldAfterTheAgentsRestartAndIsNoOutage(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(1_800_000_000+int64(second), 0).UTC() }
	forgotten, migration := health.Session{PID: 1, Role: "ann", Application: "psql"}, health.Session{PID: 2, Role: "shop"}
	book := Open(t.TempDir())
	for i, q := range []*health.Queue{
		nil, {Waiting: 2, For: 12, Holder: forgotten}, {Waiting: 40, For: 22, Holder: forgotten},
		{Waiting: 30, For: 32, Holder: migration, Moves: true}, {Waiting: 1, For: 42, Holder: migration}, nil, nil,
	} {
		book.noted.seeQueue(q, at(10*i))
	}
	if err := book.save(); err != nil {
		t.Fatal(err)
	}
	a, err := Open(book.dir).Account(at(-100), at(100), nil)
	a.Member = "pg1"
	h := Merge(at(-100), at(100), []Account{a})
	var told []string
	for _, q := range h.Queues() {
		told = append(told, q.String())
	}
	if err != nil || len(h.Outages) > 0 || !slices.Equal(told, []string{
		`For at least 32s, up to 40 sessions on pg1 waited for a lock. It was held by process 1 (role "ann", application "psql").`,
		`For at least 10s, a session on pg1 waited for a lock. It was held by process 2 (role "shop", application "").`,
	}) {
		t.Errorf("%v, %v, %q", err, h.Outages, told)
	}
}
