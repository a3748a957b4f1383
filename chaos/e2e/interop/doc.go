// Package interop runs mixed clusters of real Patroni and Regent members, in one scope on one real store, from the same
// patroni.yml.
//
//	Start ─▶ store (etcd or Consul) ◀─ n1 patroni n1.yml ─▶ PostgreSQL
//	                                ◀─ n2 regent agent n2.yml ─▶ PostgreSQL
//	                                ◀─ patronictl, regent -c …, REST of either
//	         writer over all members, which counts what was acknowledged
//
// `make test-all` runs everything and prints a table. go test runs one case of each kind.
//
// Other packages' tests may use this harness too. If this host lacks a store's server or Patroni, the test is skipped
// with the reason, or fails if CI is set. Everything that a test has started ends with it.
package interop
