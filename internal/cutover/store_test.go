package cutover

import (
	"errors"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/fsm/cutover"
)

func TestAnUpdateIsRetriedOnlyWhileItsLeaseLives(t *testing.T) {
	r := restoring(cutover.Starting)
	m, _ := member(t, r, cutover.Note{})
	lease, err := m.Store.Grant(t.Context(), "1", ttl)
	must(t, err)
	tries := 0
	err = Update(t.Context(), m.Store, r.Serial, func(_ *cutover.Record, _ dcs.View, txn *dcs.Txn) error {
		txn.Writes = []dcs.Write{{Key: dcs.KeyLeader, Value: []byte("a"), Lease: lease.ID}}
		switch tries++; tries {
		case 1: // a guard fails
			txn.Guards = append(txn.Guards, dcs.Guard{Key: dcs.KeyConfig, Absent: true})
			return nil
		case 2:
			return m.Store.Revoke(t.Context(), lease.ID)
		}
		return errors.New("retried with a lease that is gone")
	})
	if !errors.Is(err, dcs.ErrRefused) || tries != 2 {
		t.Errorf("after %d tries: %v", tries, err)
	}
}
