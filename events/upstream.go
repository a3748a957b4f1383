package events

import (
	"strconv"
	"strings"
)

// Upstream is where a standby streams from.
type Upstream struct {
	Name NodeName `json:"name"`
	Host string   `json:"host"`
	Port int      `json:"port"`
	// More are further servers, as HOST:PORT with commas; the primary among them all is meant.
	More string `json:"more,omitempty"`
	// Remote is set for a server outside of the cluster. Recovering is set if it may stay a standby, so that histories are
	// compared without waiting for its promotion.
	Remote     bool `json:"remote,omitempty"`
	Recovering bool `json:"recovering,omitempty"`
	// NoSlot is set if it may have no replication slot for this member, so none is requested.
	NoSlot bool `json:"no_slot,omitempty"`
}

// Upstream is where the member's PostgreSQL listens, from its conn_url
// (postgres://HOST:PORT/DB, IPv6 in brackets). False when there is none.
func (m Member) Upstream() (Upstream, bool) {
	rest, ok := strings.CutPrefix(m.ConnURL, "postgres://")
	if !ok {
		rest, ok = strings.CutPrefix(m.ConnURL, "postgresql://")
	}
	if !ok {
		return Upstream{}, false
	}
	rest, _, _ = strings.Cut(rest, "/")
	if at := strings.LastIndexByte(rest, '@'); at >= 0 {
		rest = rest[at+1:]
	}
	host, port := rest, 5432
	if colon := strings.LastIndexByte(rest, ':'); colon > strings.LastIndexByte(rest, ']') {
		n, err := strconv.Atoi(rest[colon+1:])
		if err != nil {
			return Upstream{}, false
		}
		host, port = rest[:colon], n
	}
	host = strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	return Upstream{Name: m.Name, Host: host, Port: port}, host != ""
}

// Addr is HOST:PORT, as observations of a standby's upstream print it.
func (u Upstream) Addr() string {
	if u.More != "" {
		return Upstream{Host: u.Host, Port: u.Port}.Addr() + "," + u.More
	}
	if strings.Contains(u.Host, ":") {
		return "[" + u.Host + "]:" + strconv.Itoa(u.Port)
	}
	return u.Host + ":" + strconv.Itoa(u.Port)
}
