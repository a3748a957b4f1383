// Package bench measures how long each event stops an application's writes, and what the agents cost: with Regent, with Patroni and
// with PostgreSQL alone.
//
// A benchmark is a table of cases. Most cases are scripts of package live, which Run plays several times under a writer and the judge.
// Results.Measure is the benchmark of docs/reference/performance.md. Survey has the faults that no page has figures of.
package bench
