// Package synchronous has only tests. They run real clusters in synchronous mode, with each member on its own host.
// They replace data directories, lose the store and cut links. A writer on every member records the acknowledged rows,
// and none may be lost.
package synchronous
