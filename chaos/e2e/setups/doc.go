// Package setups plays one operator's story on the configurations that users have, on real hosts and servers.
// docs/dev/setups.md describes the story, the set-ups, and how to play one.
package setups
