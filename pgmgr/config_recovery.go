package pgmgr

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// StandbyRestoreCommand returns the configured restore_command, or else the one in the file that postgresql.conf
// includes.
func (c Config) StandbyRestoreCommand() string {
	if command, set := c.OfRole(RoleReplica).Recovery(0, RoleReplica, nil)["restore_command"]; set {
		return command
	}
	return readConfTree(c.IncludedConf()).setting("restore_command")
}

// Recovery is the section of settings for recovery. Without an upstream
// primary_conninfo is written empty, since the included file may hold one.
func (c Config) Recovery(version int, role Role, up *events.Upstream) map[string]string {
	out := map[string]string{}
	for _, from := range []map[string]string{c.Parameters, c.RecoveryConf} {
		for name, value := range from {
			if name = strings.ToLower(name); slices.Contains(pgconf.RecoveryGUCs(), name) {
				out[name] = value
			}
		}
	}
	for _, name := range pgconf.RecoveryTargets() {
		out[name] = ""
	}
	delete(out, "recovery_target_action")
	delete(out, "recovery_target_inclusive")
	if version >= 160000 {
		delete(out, "promote_trigger_file")
	}
	out["recovery_target_timeline"] = "latest"
	out["primary_conninfo"], out["primary_slot_name"] = "", ""
	if role == RoleReplica && up != nil {
		out["primary_conninfo"] = c.primaryConninfo(*up, version)
		if c.UseSlots && !up.NoSlot {
			out["primary_slot_name"] = events.SlotName(events.NodeName(c.Name))
		}
	}
	c.standbyRecovery(out, up)
	return out
}

// primaryConninfo returns the walreceiver's connection string. Its application_name must be derived from the member's
// name, because synchronous replication and the upstream's statistics identify the standby by it.
//
// A stream between members gets no timeout beyond PostgreSQL's own. Once it has ended, a standby connects again only when it has replayed
// all that it has, and a query can hold that up for long.
func (c Config) primaryConninfo(up events.Upstream, version int) string {
	passFile := ""
	if c.writesPassFile() {
		passFile = c.passFileInUse()
	}
	info := c.Replication.ToolConninfo(up.Host, up.Port, c.AgentDatabase(), events.StandbyName(events.NodeName(c.Name)), passFile, version).
		Add("connect_timeout", "5")
	if c.isRemote(&up) { // no agent tells a standby leader that another server of the remote has become the primary
		info = info.Add("keepalives_idle", "5").Add("keepalives_interval", "2").Add("keepalives_count", "3").Add("tcp_user_timeout", "10000")
	}
	return c.toRemote(info, up).String()
}

// passLines are the lines of a password file for one upstream. libpq looks a
// socket directory up as "localhost" when it is its default one, so both are given.
func passLines(up events.Upstream, who ...Credentials) string {
	var b strings.Builder
	for _, c := range who {
		if c.Password == "" {
			continue
		}
		for _, host := range passHosts(up.Host) {
			fmt.Fprintf(&b, "%s:%s:*:%s:%s\n",
				pgconf.EscapePgPass(host), strconv.Itoa(up.Port), pgconf.EscapePgPass(c.Username), pgconf.EscapePgPass(c.Password))
		}
	}
	return b.String()
}

func passHosts(host string) []string {
	if strings.HasPrefix(host, "/") {
		return []string{host, "localhost"}
	}
	return []string{host}
}

// hostPort is the address in a connection string, in the form of Upstream.Addr; "" if there is
// none. It never contains credentials.
func hostPort(s string) string {
	if up := UpstreamOf(s); up != nil {
		return up.Addr()
	}
	return ""
}

// UpstreamOf returns the server that a connection string points to, or nil if it names no host.
func UpstreamOf(s string) *events.Upstream {
	kv, err := pgconf.ParseConninfo(s)
	if err != nil || kv["host"] == "" {
		return nil
	}
	return serversOf(kv)
}

const (
	// gucStandby marks the configuration of a standby cluster's members, in case both the DCS and the journal are lost.
	gucStandby = "regent.standby_cluster"
	// remoteApp prefixes the member's application_name at the remote. The remote cluster may have a member of the same
	// name, and would count this one as its synchronous standby.
	remoteApp = "standby_leader:"
)

// isRemote reports whether up is the remote. It also compares the address, because files that Patroni wrote contain
// nothing else.
func (c Config) isRemote(up *events.Upstream) bool {
	return up != nil && (up.Remote || c.Standby != nil && up.Addr() == c.Standby.Remote.Addr())
}

// ReadsArchive reports whether a standby has a restore_command.
func (c Config) ReadsArchive() bool {
	return c.OfRole(RoleReplica).Recovery(0, RoleReplica, nil)["restore_command"] != ""
}

// WrittenForStandbyCluster reports whether the existing configuration files were written for a standby cluster.
func (c Config) WrittenForStandbyCluster() bool {
	mark, _ := c.WrittenSetting(gucStandby) // no server starts with unreadable files anyway
	return mark == "on"
}

// standbyRecovery changes the settings for recovery into those of a standby cluster.
func (c Config) standbyRecovery(settings map[string]string, up *events.Upstream) {
	slot := ""
	if c.Standby != nil {
		settings[gucStandby], slot = "on", c.Standby.Slot
	}
	if c.isRemote(up) {
		settings["primary_slot_name"] = slot
	}
}

// toRemote adapts a walreceiver's connection string if it points to the remote. Given several hosts, libpq finds the
// primary by itself, even while no agent runs.
func (c Config) toRemote(info pgconf.Conninfo, up events.Upstream) pgconf.Conninfo {
	var hosts, ports []string
	for _, one := range up.Each() {
		hosts, ports = append(hosts, one.Host), append(ports, strconv.Itoa(one.Port))
	}
	for i, s := range info {
		switch {
		case s.Name == "host":
			info[i].Value = strings.Join(hosts, ",")
		case s.Name == "port":
			info[i].Value = strings.Join(ports, ",")
		case s.Name == "application_name" && c.isRemote(&up):
			info[i].Value = remoteApp + s.Value
		}
	}
	if len(hosts) > 1 {
		info = info.Add("target_session_attrs", "read-write")
	}
	return info
}

// serversOf parses the hosts and ports of a connection string. It returns nil if they are invalid.
func serversOf(kv map[string]string) *events.Upstream {
	up := events.Upstream{Remote: strings.HasPrefix(kv["application_name"], remoteApp)}
	ports := strings.Split(kv["port"], ",")
	for i, host := range strings.Split(kv["host"], ",") {
		port, err := strconv.Atoi(cmp.Or(ports[i%len(ports)], "5432"))
		if err != nil {
			return nil
		}
		up = up.Or(host, port)
	}
	return &up
}
