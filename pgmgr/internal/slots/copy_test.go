package slots

import "testing"

func TestTransactionIDsGoRound(t *testing.T) {
	t.Parallel()
	if !xidBefore("4294967290", "5") || xidBefore("5", "4294967290") || xidBefore("5", "5") || !xidBefore("5", "6") {
		t.Error("they are compared as plain numbers")
	}
}
