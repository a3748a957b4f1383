package testcluster

import "testing"

func TestATestBeginsAloneOrWhenTheHostHasRoom(t *testing.T) {
	var readings []float64
	a := newAdmission(func() (float64, error) {
		if len(readings) == 0 {
			t.Fatal("the test is still waiting")
		}
		next := readings[0]
		readings = readings[1:]
		return next, nil
	})
	enter := func(test string, idle ...float64) {
		t.Helper()
		readings = idle
		if err := a.enter(test); err != nil || len(readings) > 0 {
			t.Fatalf("%s began before the readings %v: %v", test, readings, err)
		}
	}
	enter("TestA")
	enter("TestAB", 0, spareCores/2, spareCores)
	a.leave("TestAB")
	enter("TestC", 0, 1)
	a.leave("TestC")
	a.leave("TestA/raft")
	enter("TestA/raft") // it does not wait for its parent
}
