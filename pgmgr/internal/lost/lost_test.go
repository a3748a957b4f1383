package lost

import (
	"context"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/pgmgr/internal/instance"
)

// The first query succeeds, the second fails, and the session is killed in the third.
func TestRowsReachTheirQueryHoweverTheOutputIsSplit(t *testing.T) {
	const output = "\nPostgreSQL stand-alone backend 15.1\nbackend> begin\nbackend> backend> 7\tdone\n8\tbackend> begin\nbackend> done\n" +
		"backend> backend> begin\nbackend> backend> backend> backend> begin\nbackend> 9\tx\n10\tcut"
	for size := 1; size <= len(output); size++ {
		var got [3]strings.Builder
		a, b, c := &query{to: &got[0]}, &query{to: &got[1]}, &query{to: &got[2]}
		err := SingleUser(func(_ context.Context, _ string, _ []string, tool instance.Tool) error {
			_, err := io.CopyBuffer(tool.Stdout, struct{ io.Reader }{strings.NewReader(output)}, make([]byte, size))
			return err
		}).run(t.Context(), "db", io.Discard, a, b, c)
		if err != nil || got[0].String() != "7\tdone\n8\tbackend> begin\n" || !a.done || a.rows != 2 || b.done || b.rows != 0 ||
			c.done || c.rows != 1 || c.size != 4 {
			t.Fatalf("in pieces of %d: %+v, %+v, %+v (%v)", size, a, b, c, err)
		}
	}
}

func TestTheOldestTransactionIsFoundAcrossAWraparound(t *testing.T) {
	c := Commits{list: []commit{{xid: 5, subxacts: []uint32{6}}, {xid: 1<<32 - 2}, {xid: 4}}}
	if all, oldest := c.xids(); oldest != 1<<32-2 || len(all) != 4 {
		t.Errorf("the oldest of %v is %d", all, oldest)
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
	for _, r := range []record{
		{verb: "COMMIT", detail: "at noon"}, {verb: "COMMIT_PREPARED", detail: "2027-01-02 10:02:11.000001 UTC"},
		{verb: "COMMIT", detail: "2027-01-02 10:02:11.000001 UTC; subxacts: [1, 2]"},
	} {
		if c := new(Commits); c.add(r) == nil {
			t.Errorf("%+v is accepted", r)
		}
	}
}

func TestABulkLoadTakesOnePlaceForEachBlock(t *testing.T) {
	var c change
	for i := range uint32(400) {
		c.wrote(place{i / 200, 1 + i%200, 7})
	}
	c.wrote(place{1, 201, 8})
	c.wrote(place{2, 1, 8})
	if want := []place{{0, 0, 7}, {1, 0, 7}, {1, 201, 8}, {2, 1, 8}}; !slices.Equal(c.written, want) {
		t.Errorf("got %v, want %v", c.written, want)
	}
}

func TestOnlyErrorsReachTheSummary(t *testing.T) {
	const output = "LOG:  duration: 0.005 ms  plan:\n\tResult\nERROR:  invalid input: \"a\n\tLOG: b\"\nLOG:  AUDIT: SESSION\nno\n"
	for size := 1; size <= len(output); size++ {
		var got strings.Builder
		err := SingleUser(func(_ context.Context, _ string, _ []string, tool instance.Tool) error {
			_, err := io.CopyBuffer(tool.Stderr, struct{ io.Reader }{strings.NewReader(output)}, make([]byte, size))
			return err
		}).run(t.Context(), "db", &got)
		if err != nil || got.String() != "ERROR:  invalid input: \"a\n\tLOG: b\"\nno\n" {
			t.Fatalf("in pieces of %d: %q (%v)", size, got.String(), err)
		}
	}
}

func TestAPageOfTheFreeSpaceMapIsNoChangeOfATable(t *testing.T) {
	for ref, want := range map[string]int{"blk 2 FPW": 1, "fork fsm blk 2 FPW": 0} {
		c := changes{map[uint32]bool{7: true}, map[file]*change{}}
		err := c.add(record{rmgr: "XLOG", xid: 7, verb: "FPI", detail: ", blkref #0: rel 1663/5/16384 " + ref})
		if err != nil || len(c.files) != want {
			t.Errorf("%s: %v (%v)", ref, c.files, err)
		}
	}
}

func TestAPreparedTransactionIsALoss(t *testing.T) {
	c := Commits{prepared: map[uint32]bool{}}
	for _, r := range []record{{verb: "PREPARE", xid: 7}, {verb: "PREPARE", xid: 8}, {verb: "ABORT_PREPARED", detail: "8: at noon"}} {
		if err := c.add(r); err != nil {
			t.Fatal(err)
		}
	}
	if got := c.Counted(); got.None() || got.String() != "1 prepared transaction" {
		t.Errorf("lost %s", got)
	}
}
