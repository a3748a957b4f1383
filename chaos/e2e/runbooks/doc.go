// Package runbooks plays procedures that Patroni's users bring with them: those of Patroni's manual, Pigsty, autobase and
// Spilo. Each runs on two members and etcd, in asynchronous and in synchronous mode. Only `make test-all` runs them.
// mistakes_test.go has steps that no runbook recommends.
//
// If a runbook fails, play it on Patroni to see whether the steps or Regent are at fault:
//
//	REGENT_TEST_ALL=yes go test ./chaos/e2e/runbooks -run TestRename -args -patroni /usr/bin/patroni
package runbooks
