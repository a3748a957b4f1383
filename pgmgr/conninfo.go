package pgmgr

import (
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// hostPort is the address in a connection string, in the form of Upstream.Addr; "" if there is
// none. It never contains credentials.
func hostPort(s string) string {
	if up := upstreamOf(s); up != nil {
		return up.Addr()
	}
	return ""
}

// upstreamOf returns the server that a connection string points to, or nil if it names no host.
func upstreamOf(s string) *events.Upstream {
	kv, err := pgconf.ParseConninfo(s)
	if err != nil || kv["host"] == "" {
		return nil
	}
	return serversOf(kv)
}
