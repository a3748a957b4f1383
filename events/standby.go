package events

import (
	"bytes"
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// StandbyCluster is the source that a standby cluster follows.
type StandbyCluster struct {
	// Remote has no Host where WAL comes from an archive alone.
	Remote Upstream `json:"remote"`
}

// RemoteServer is the answer of one of the servers that a standby cluster follows. The fields after Position are filled in
// only before a promotion.
type RemoteServer struct {
	At       Upstream
	System   SystemID
	Primary  bool
	Timeline Timeline
	Position LSN
	// Indirect is set if standby_cluster does not name it, but another server is pointed at it.
	Indirect bool
	// Refuses is why a server that may be running could not be checked. Busy is set if that may pass by itself: it is
	// starting, stopping, full or slow.
	Refuses string
	Busy    bool
	// Forked says why the standby leader can never receive some of its WAL.
	Forked string
	// StreamsFrom is the address of the server that sends it WAL. Demoted is set if it is a member of a standby cluster.
	StreamsFrom string
	Demoted     bool
	// Later is its position a moment later. It is taken only if the server does not say where it streams from.
	Later LSN
}

// Relay is how far a standby leader has got with following its remote. It is empty if nothing is known to be in the way.
type Relay string

const (
	// RelayPending means that the comparison with the remote, or a rewind, is still to come.
	RelayPending Relay = "pending"
	// RelayImpossible means that the standby leader's data can't follow the remote. Member.Stranded says why.
	RelayImpossible Relay = "impossible"
)

// RemoteName stands for the remote where a member's name would.
const RemoteName NodeName = "the remote"

// RoleStandbyLeader is the role of a standby cluster's leader.
const RoleStandbyLeader = "standby_leader"

// SaysStandby reports whether a dynamic configuration makes a standby cluster, whatever else is wrong with it: its
// section standby_cluster has a host, a port or a restore_command.
func SaysStandby(config []byte) bool {
	var all, section map[string]json.RawMessage
	if !bytes.Contains(config, []byte("standby_cluster")) && !bytes.Contains(config, []byte(`\u`)) ||
		json.Unmarshal(config, &all) != nil || json.Unmarshal(all["standby_cluster"], &section) != nil {
		return false
	}
	return slices.ContainsFunc([]string{"host", "port", "restore_command"}, func(key string) bool {
		return !slices.Contains([]string{"", "null", "false", "0", `""`, "[]", "{}"}, string(section[key]))
	})
}

// Or adds a server that is tried after those in u.
func (u Upstream) Or(host string, port int) Upstream {
	if u.Host == "" {
		u.Host, u.Port = host, port
	} else {
		u.More = strings.TrimPrefix(u.More+","+Upstream{Host: host, Port: port}.Addr(), ",")
	}
	return u
}

// Each is one upstream for each of u's servers, in their order.
func (u Upstream) Each() []Upstream {
	more := strings.FieldsFunc(u.More, func(r rune) bool { return r == ',' })
	u.More = ""
	out := []Upstream{u}
	for _, addr := range more {
		colon := strings.LastIndexByte(addr, ':')
		u.Host = strings.Trim(addr[:max(colon, 0)], "[]")
		u.Port, _ = strconv.Atoi(addr[colon+1:]) // Or has written it
		out = append(out, u)
	}
	return out
}
