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
