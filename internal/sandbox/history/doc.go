// Package history holds what the writers and the role watcher saw of a cluster. It computes the longest outage, the
// lost rows and the times with two primaries.
//
//	writer ──▶ Ack ────┐                  ┌──▶ LongestGap, Missing
//	                   ├──▶ one time line ┤
//	watcher ─▶ Span ───┘                  └──▶ Overlaps
//
// The package is pure: it reads no clock, network or file. Times are durations since one origin on one monotonic clock.
// Every observation has two times, because its result was true at some unknown moment between the request and the
// response. The computations keep that uncertainty. They call something proven only if it holds for every possible
// moment.
package history
