package config

import (
	"strings"
	"time"

	"github.com/pgregent/regent/internal/config/yamltree"
)

// syncKeys are the dynamic settings for synchronous replication and takeovers.
func syncKeys() []key {
	return []key{
		{path: "primary_race_backoff", typ: tSeconds, def: "0", limits: atLeast(0),
			doc: "When the leader lock is free, standbys wait up to this long while WAL is still arriving. " +
				"They do not wait for a stream that has ended."},
		{path: "synchronous_mode", typ: tEnum, def: "off", enum: []string{"off", "on", "quorum"},
			doc: "Commits wait for standbys, and only a standby that has all commits takes over. `on`: they wait for chosen standbys. `quorum`: " +
				"they wait for whichever answer first."},
		{path: "synchronous_mode_strict", typ: tBool, def: "false",
			doc: "If no synchronous standby is left, commits block instead of continuing without one."},
		{
			path: "synchronous_node_count", typ: tInt, def: "1",
			limits: atLeast(1), doc: "How many standbys a commit waits for. If fewer are streaming, it waits for fewer.",
		},
		{
			path: "synchronous_cross_site", typ: tEnum, def: "any",
			enum: []string{"any", "balanced", "prefer_local", "local_only", "prefer_remote", "remote_only"},
			doc: "From which [sites](../sites.md) the synchronous standbys are chosen. Local is the primary's site, and remote is every other. " +
				"It has no effect while the primary has no site.",
		},
	}
}

// checkSyncMode refuses a misspelled mode. Falling back to the default would drop the requested protection.
func checkSyncMode(t *yamltree.Node, prefix string) []Problem {
	mode := t.At("synchronous_mode")
	if mode.IsNull() {
		return nil
	}
	if _, ok := readBool(mode); ok || strings.EqualFold(mode.Text, "quorum") {
		return nil
	}
	return []Problem{problemWith(mode, Error, prefix+"synchronous_mode",
		"is not a valid mode: commits would wait for no standby", "set it to on, quorum or off")}
}

// takeoverAfter returns 0 if a standby must wait for the lease to expire.
func (r reader) takeoverAfter() time.Duration {
	if r.word("regent.takeover") == "lease" {
		return 0
	}
	return r.seconds("regent.takeover_after")
}

func (r reader) takeoverAfterSet() bool {
	_, set := readSeconds(r.tree.At("regent.takeover_after"))
	return set
}

// TakeoverUnder returns how long a leader may be unreachable under these timings, or 0 for its whole lease. retry_timeout
// is the operator's statement of what to ride out, so it counts unless regent.takeover_after is set.
func (d Dynamic) TakeoverUnder(t Timings) time.Duration {
	if d.TakeoverAfter == 0 || d.TakeoverAfterSet {
		return d.TakeoverAfter
	}
	return max(d.TakeoverAfter, t.RetryTimeout)
}
