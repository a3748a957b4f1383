// Package lostrows has only a test. It cuts off the primary of an asynchronous cluster under a writer, and follows
// docs/lost-rows.md to find the rows that the failover has lost.
package lostrows
