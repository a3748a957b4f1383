package lost

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

// The first query succeeds, the second fails, and the session is killed in the third.
func TestRowsReachTheirQueryHoweverTheOutputIsSplit(t *testing.T) {
	const output = "\nPostgreSQL stand-alone backend 15.1\nbackend> begin\nbackend> backend> 7\tdone\n8\tbackend> begin\nbackend> done\n" +
		"backend> backend> begin\nbackend> backend> backend> backend> begin\nbackend> 9\tx\n10\tcut"
	for size := 1; size <= len(output); size++ {
		var got [3]strings.Builder
		none := slices.Values([]string{})
		a, b, c := &query{statements: none, to: &got[0]}, &query{statements: none, to: &got[1]}, &query{statements: none, to: &got[2]}
		err := SingleUser(func(_ context.Context, _ string, _ []string, _ io.Reader, stdout, _ io.Writer) error {
			_, err := io.CopyBuffer(stdout, struct{ io.Reader }{strings.NewReader(output)}, make([]byte, size))
			return err
		}).run(t.Context(), "db", io.Discard, a, b, c)
		if err != nil || got[0].String() != "7\tdone\n8\tbackend> begin\n" || !a.done || a.rows != 2 || b.done || b.rows != 0 ||
			c.done || c.rows != 1 || c.size != 4 {
			t.Fatalf("in pieces of %d: %+v, %+v, %+v (%v)", size, a, b, c, err)
		}
	}
}

func TestTheOldestTransactionIsFoundAcrossAWraparound(t *testing.T) {
	c := noCommits()
	for _, xid := range []uint32{5, 1<<32 - 2, 4} {
		c.add(&Record{effect: commits, xid: xid})
	}
	if c.oldest != 1<<32-2 {
		t.Errorf("the oldest is %d", c.oldest)
	}
}

func TestOnlyARecordThatKnowsTheNextIDEndsTheSearch(t *testing.T) {
	for desc, want := range map[string]uint32{
		"Standby, desc: RUNNING_XACTS nextXid 740 latestCompletedXid 739 oldestRunningXid 740":                   740,
		"XLOG, desc: CHECKPOINT_SHUTDOWN redo 0/28; tli 1; prev tli 1; fpw true; xid 2:741; oid 9; oldest xid 3": 741,
		"XLOG, desc: CHECKPOINT_ONLINE redo 0/28; tli 1; prev tli 1; fpw true; xid 2:741; oid 9; oldest xid 3":   0,
	} {
		r, err := parseRecord(strings.Replace(desc, ",", "  len (rec/tot): 50/ 50, tx:    0, lsn: 0/03000028, prev 0/02000100,", 1))
		if got, ok := nextXID(r); err != nil || got != want || ok != (want != 0) {
			t.Errorf("%s: %d, %t (%v)", desc, got, ok, err)
		}
	}
}

func TestACommitInAnUnknownFormatIsAnError(t *testing.T) {
	for _, r := range []printed{
		{verb: "COMMIT", detail: "at noon"}, {verb: "COMMIT_PREPARED", detail: "2027-01-02 10:02:11.000001 UTC"},
		{verb: "COMMIT", detail: "2027-01-02 10:02:11.000001 UTC; subxacts: [1, 2]"},
	} {
		if _, ok := r.transaction(Record{}); ok {
			t.Errorf("%+v is accepted", r)
		}
	}
}

func TestABulkLoadTakesOnePlaceForEachBlock(t *testing.T) {
	var c portion
	for i := range uint32(400) {
		c.wrote(place{i / 200, 1 + i%200, 7})
	}
	c.wrote(place{1, 201, 8})
	c.wrote(place{2, 1, 8})
	if want := []place{{0, 0, 7}, {1, 0, 7}, {1, 201, 8}, {2, 1, 8}}; !slices.Equal(c.places, want) {
		t.Errorf("got %v, want %v", c.places, want)
	}
}

func TestOnlyErrorsReachTheSummary(t *testing.T) {
	const output = "LOG:  duration: 0.005 ms  plan:\n\tResult\nERROR:  invalid input: \"a\n\tLOG: b\"\nLOG:  AUDIT: SESSION\nno\n"
	for size := 1; size <= len(output); size++ {
		var got strings.Builder
		err := SingleUser(func(_ context.Context, _ string, _ []string, _ io.Reader, _, stderr io.Writer) error {
			_, err := io.CopyBuffer(stderr, struct{ io.Reader }{strings.NewReader(output)}, make([]byte, size))
			return err
		}).run(t.Context(), "db", &got)
		if err != nil || got.String() != "ERROR:  invalid input: \"a\n\tLOG: b\"\nno\n" {
			t.Fatalf("in pieces of %d: %q (%v)", size, got.String(), err)
		}
	}
}

func TestAPageOfTheFreeSpaceMapIsNoChangeOfATable(t *testing.T) {
	for ref, want := range map[string]bool{"blk 2 FPW": true, "fork fsm blk 2 FPW": false} {
		r, ok := printed{rmgr: "XLOG", xid: 7, verb: "FPI", detail: ", blkref #0: rel 1663/5/16384 " + ref}.meaning()
		if !ok || r.Matters() != want {
			t.Errorf("%s: %+v", ref, r)
		}
	}
}

func TestOnlyTheBulkJobPaysForItsMemoryAndItsPages(t *testing.T) {
	const job, order = 7, 8
	all := noCommits()
	all.add(&Record{effect: writesRows, xid: job, rows: 100_000})
	all.add(&Record{effect: commits, xid: job})
	all.add(&Record{effect: commits, xid: order})
	c := changes{&all, map[file]*change{}, 1000}
	for block := range uint32(100_000) {
		c.add(&Record{effect: writesRows, xid: job, block: block, rows: 1})
		if block%1000 == 0 {
			c.add(&Record{effect: writesRows, xid: order, block: block, rows: 1})
		}
	}
	bulk, orders := c.files[file{}].written[0], c.files[file{}].written[1]
	if len(bulk.places) > 900 || bulk.cut == nil || bulk.rows != 100_000 {
		t.Errorf("%d places are kept of %d (%v)", len(bulk.places), bulk.rows, bulk.cut)
	}
	pages := 150
	orders.fit(&pages)
	bulk.fit(&pages)
	if len(orders.places) != 100 || orders.cut != nil || len(bulk.places) != 50 || !errors.Is(bulk.cut, errNoWALRoom) {
		t.Errorf("read are %d orders (%v), and %d others (%v)", len(orders.places), orders.cut, len(bulk.places), bulk.cut)
	}
}

func TestTheWALOfABulkJobIsReadLast(t *testing.T) {
	const mb = 1 << 20
	c := noCommits()
	for i, xid := range []uint32{7, 7, 8, 7} {
		c.add(&Record{lsn: events.LSN(i+1) * mb, effect: writesRows, xid: xid, rows: firstRows})
	}
	want := []stretch{{mb, mb + 1}, {3 * mb, 3*mb + 1}, {8, mb}, {mb + 1, 3 * mb}, {3*mb + 1, 1<<64 - 1}}
	if got := c.smallFirst(8); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestAPreparedTransactionIsALoss(t *testing.T) {
	c := noCommits()
	c.counted.Known = true
	for _, r := range []*Record{{effect: prepares, xid: 7}, {effect: prepares, xid: 8}, {effect: abortsPrepared, xid: 8}} {
		c.add(r)
	}
	if got := c.Counted(); got.None() || got.String() != "1 prepared transaction" {
		t.Errorf("lost %s", got)
	}
}

func TestOnlyANameThatIsTakenGetsTheOID(t *testing.T) {
	d := &database{tables: []*table{
		{oid: 1, name: "a", rows: 1}, {oid: 2, name: "a", rows: 1}, {oid: 3, name: "b", rows: 1}, {oid: 4, name: "b"},
	}}
	(&Saver{databases: []*database{d}}).takeStock()
	var got []string
	for _, one := range d.tables {
		got = append(got, d.reviewName(one))
	}
	if !slices.Equal(got, []string{"1_a", "2_a", "b"}) {
		t.Error(got)
	}
}
