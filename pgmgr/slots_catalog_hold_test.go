package pgmgr

import "testing"

func TestTransactionIDsGetTheirEpoch(t *testing.T) {
	t.Parallel()
	if withEpoch(5, 7<<32|9) != 7<<32|5 || withEpoch(4294967290, 7<<32|9) != 6<<32|4294967290 {
		t.Error("the primary would ignore the feedback")
	}
}
