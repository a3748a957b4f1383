// Package extras has only tests. They break the tools and files that Regent uses and Patroni doesn't, which
// docs/reference/files.md lists, and expect the cluster to do its main job without them.
package extras
