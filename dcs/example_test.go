package dcs_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
)

// Two members race for the leader key. The loser gets it once the winner's lease has ended.
func Example() {
	ctx := context.Background()
	var now events.Instant
	cluster := mem.New(func() events.Instant { return now })

	race := func(name string) {
		var store dcs.Store = cluster.Client(name)
		defer store.Close()
		lease, err := store.Grant(ctx, events.LeaseID(name), 30*time.Second)
		if err != nil {
			log.Fatal(err)
		}
		_, err = store.Commit(ctx, dcs.Txn{
			Guards: []dcs.Guard{{Key: dcs.KeyLeader, Absent: true}},
			Writes: []dcs.Write{{Key: dcs.KeyLeader, Value: []byte(name), Lease: lease.ID}},
		})
		refused := errors.Is(err, dcs.ErrRefused)
		if err != nil && !refused {
			log.Fatal(err)
		}
		view, err := store.View(ctx, dcs.Linearizable)
		if err != nil {
			log.Fatal(err)
		}
		fmt.Printf("%s: refused: %t, leader: %s\n", name, refused, dcs.Decode(view).Leader.Name)
	}

	race("pg1")
	race("pg2")
	now = now.Add(time.Minute) // pg1 has not renewed its lease
	race("pg2")
	// Output:
	// pg1: refused: false, leader: pg1
	// pg2: refused: true, leader: pg1
	// pg2: refused: false, leader: pg2
}
