package observe

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestASessionsTitleIsNotReadAgainAfterEachWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const (
			inherited = "postgres -D data"
			client    = "postgres: shop: app shop 10.0.0.7(40000) idle"
			sender    = "postgres: shop: walsender repl 10.0.0.8(40001) idle"
		)
		var c childTitles
		titles, reads := map[int]string{1: client, 2: inherited}, map[int]int{}
		found := func() bool {
			return c.findWalsender([]int{1, 2}, inherited, func(pid int) string { reads[pid]++; return titles[pid] })
		}
		for range 10 {
			if time.Sleep(time.Second); found() { // a write ends the watch for about that long
				t.Fatal("a session counts as a walsender")
			}
		}
		if reads[1] != 2 {
			t.Errorf("a session's title was read %d times", reads[1])
		}
		titles[2] = sender
		if first, again := found(), found(); !first || !again {
			t.Error("a client that was slow to ask for replication is missed")
		}
		titles[1], titles[2] = sender, client
		if time.Sleep(titlesMaxAge + time.Second); !found() {
			t.Error("a walsender with the PID of a former session is missed")
		}
	})
}
