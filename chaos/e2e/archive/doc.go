// Package archive has only tests. They run real clusters whose WAL archive lags, fails or hangs, and members that
// rejoin under difficult conditions.
package archive
