// Package workload has the clients that load a sandbox's cluster. A Writer inserts a row every few milliseconds and
// records which rows were acknowledged. A Watcher polls every member's role at least a hundred times a second. Package
// judge checks their observations.
//
// Both are ordinary clients. They know only connection strings and nothing about agents, stores or files, so the
// product cannot influence what they see.
//
// The files history_*.go hold what they saw, and compute the longest outage, the
// lost rows and the times with two primaries.
//
//	writer ──▶ Ack ────┐                  ┌──▶ LongestGap, Missing
//	                   ├──▶ one time line ┤
//	watcher ─▶ Span ───┘                  └──▶ Overlaps
//
// Those files read no clock, network or file. Times are durations since one origin on one monotonic clock.
// Every observation has two times, because its result was true at some unknown moment between the request and the
// response. The computations keep that uncertainty. They call something proven only if it holds for every possible
// moment.
package workload
