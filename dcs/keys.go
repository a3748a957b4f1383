package dcs

import (
	"strings"

	"github.com/pgregent/regent/events"
)

// These are the keys below a cluster's base path. All but KeyBootstrap and KeyTerm are Patroni's, so that Regent and
// Patroni can share a cluster.
const (
	// KeyLeader holds the leader's name as plain text.
	KeyLeader = "leader"
	// KeyInitialize is empty while a bootstrap runs, then the system identifier.
	KeyInitialize = "initialize"
	// KeyConfig is the dynamic configuration, a JSON mapping.
	KeyConfig = "config"
	// KeyStatus is what the leader last published: its position and slots.
	KeyStatus = "status"
	// KeyOptime is the older form of KeyStatus: a decimal position.
	KeyOptime = "optime/leader"
	// KeySync is the state of synchronous replication.
	KeySync = "sync"
	// KeyFailover is an operator's request.
	KeyFailover = "failover"
	// KeyHistory lists the timeline switches.
	KeyHistory = "history"
	// KeyFailsafe lists the members that must agree in failsafe mode.
	KeyFailsafe = "failsafe"
	// KeyMembers is the prefix of the members' keys. No other key may be below it, because Patroni takes every key there
	// for a member.
	KeyMembers = "members/"
	// KeyBootstrap is Regent's own key. Patroni ignores it, because it reads only the keys above. It names the member that
	// wrote the empty initialize key (safety rule S17). It is valid only while it has the same version as that key, which
	// means that one transaction wrote both (see ClaimInitialize).
	KeyBootstrap = "regent/bootstrap"
	// KeyTerm is Regent's own key too: {"term": N}, with "behind": true while the store is known to have lost later terms.
	KeyTerm = "regent/term"
)

// MemberKey is the key of a member.
func MemberKey(name events.NodeName) string { return KeyMembers + string(name) }

// MemberName is the inverse of MemberKey. A key with a further slash is not a member.
func MemberName(key string) (events.NodeName, bool) {
	name, ok := strings.CutPrefix(key, KeyMembers)
	if !ok || name == "" || strings.Contains(name, "/") {
		return "", false
	}
	return events.NodeName(name), true
}

// BasePath is the prefix of a cluster's keys in a store that several clusters
// share: "/namespace/scope/", runs of slashes collapsed. Consul's form has no
// leading slash; its backend cuts it.
func BasePath(namespace, scope string) string {
	path := "/"
	for _, part := range strings.Split(namespace+"/"+scope, "/") {
		if part != "" {
			path += part + "/"
		}
	}
	return path
}
