// Package chaos breaks clusters on purpose and checks what happens. It looks at the product from outside: processes, SQL,
// HTTP and journals. Nothing in the product imports it.
//
//	arena   a cluster with its store, and the clients that load and watch it
//	live    every fault, as a verb of a script; plays scripts: the failure table, and storms of overlapping faults
//	soak    plays one random fault at a time, for hours, and samples what the agents use
//	bench   plays faults repeatedly, and reports how long writes stop and what agents cost, also for Patroni
//	walk    plays every sensible sequence of an operator's steps
//	judge   decides from what the clients saw whether a guarantee was broken
//
// This package has what their reports share.
package chaos
