// Package stores has only tests. They move a real cluster from one DCS to another while it is written to.
package stores
