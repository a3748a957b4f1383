package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgdata"
)

// StandbyCluster holds the settings of a member whose cluster follows a remote primary.
type StandbyCluster struct {
	Remote events.Upstream
	// Slot is the slot on the remote. The agent never creates it. If it is empty, no slot is used.
	Slot string
	// Leader takes the place of Config.Replica on the standby leader.
	Leader Own
	// Copies are the methods for the cluster's first copy. Config.Copies create the others.
	Copies []Method
}

const (
	// gucStandby marks the configuration of a standby cluster's members, in case both the DCS and the journal are lost.
	gucStandby = "regent.standby_cluster"
	// remoteApp prefixes the member's application_name at the remote. The remote cluster may have a member of the same
	// name, and would count this one as its synchronous standby.
	remoteApp = "standby_leader:"
)

// SetStandbyLeader says whether the configuration is written for that role from now on.
func (m *Manager) SetStandbyLeader(leads bool) { m.standbyLeader.Store(leads) }

// configFor returns the current configuration for a server with that upstream.
func (m *Manager) configFor(up *events.Upstream) Config {
	c := m.config()
	if c.Standby != nil && (m.standbyLeader.Load() || c.isRemote(up)) {
		c.Replica = c.Standby.Leader
	}
	return c
}

// isRemote reports whether up is the remote. It also compares the address, because files that Patroni wrote contain
// nothing else.
func (c Config) isRemote(up *events.Upstream) bool {
	return up != nil && (up.Remote || c.Standby != nil && up.Addr() == c.Standby.Remote.Addr())
}

// ReadsArchive reports whether a standby has a restore_command.
func (c Config) ReadsArchive() bool {
	return c.of(RoleReplica).recovery(0, RoleReplica, nil)["restore_command"] != ""
}

// WrittenForStandbyCluster reports whether the existing configuration files were written for a standby cluster.
func (c Config) WrittenForStandbyCluster() bool {
	mark, _ := c.written(gucStandby) // no server starts with unreadable files anyway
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

// RemoteServer is one of the remote's servers, as it answered.
type RemoteServer struct {
	At       events.Upstream
	System   events.SystemID
	Primary  bool
	Timeline events.Timeline
	Position events.LSN
}

// AskRemote queries all of the remote's servers concurrently, and returns those that answered. The error describes the
// others.
func (m *Manager) AskRemote(ctx context.Context, remote events.Upstream) ([]RemoteServer, error) {
	each := remote.Each()
	found, errs := make([]RemoteServer, len(each)), make([]error, len(each))
	var asked sync.WaitGroup
	for i, at := range each {
		asked.Go(func() {
			var up upstreamPosition
			if up, errs[i] = m.upstreamPosition(ctx, at); errs[i] == nil {
				found[i] = RemoteServer{At: at, System: up.systemID, Primary: !up.recovering, Timeline: up.timeline, Position: up.lsn}
			}
		})
	}
	asked.Wait()
	found = slices.DeleteFunc(found, func(s RemoteServer) bool { return s.System == "" })
	if err := errors.Join(errs...); err != nil {
		return found, asUnavailable("ask the remote", &unconnected{err})
	}
	return found, nil
}

// oneOf picks the server that an operation uses. Of several, that is the primary on the newest timeline.
func (m *Manager) oneOf(ctx context.Context, up events.Upstream) (events.Upstream, error) {
	if up.More == "" {
		return up, nil
	}
	found, err := m.AskRemote(ctx, up)
	if len(found) == 0 {
		return up, err
	}
	var best RemoteServer
	for _, s := range found {
		if s.Primary && s.Timeline > best.Timeline {
			best = s
		}
	}
	if !best.Primary {
		return up, asUnavailable("ask the remote", fmt.Errorf("none of %s answers as a primary", up.Addr()))
	}
	return best.At, nil
}

// trails reports whether the upstream is a standby whose history is a prefix of the local one. A primary never gets WAL
// that it lacks, but a standby may still receive it.
func (c Config) trails(up upstreamPosition, local localPosition) bool {
	if !up.recovering || up.timeline > local.timeline {
		return false
	}
	own, _, err := pgdata.ReadLineage(c.DataDir, local.timeline)
	if err != nil || !pgdata.SameSwitches(own.Before(up.timeline), up.lineage) {
		return false
	}
	if up.timeline == local.timeline { // a stopped primary's position is where its last record begins
		return up.lsn < local.lsn || up.lsn == local.lsn && local.writable
	}
	fork, ok := own.ForkOf(up.timeline)
	return ok && up.lsn <= fork
}

// Seed fills an empty data directory from the remote, with the standby cluster's methods. If the remote has no address
// or does not answer, only methods that need no server are tried. The data must have the system identifier cluster,
// unless that is empty.
func (m *Manager) Seed(ctx context.Context, remote events.Upstream, cluster events.SystemID) error {
	const op = "copy the remote"
	cfg := m.config()
	if err := m.mustBeDown(ctx, op); err != nil {
		return err
	}
	empty, err := m.IsDataDirEmpty()
	switch k, marked := m.marked(); {
	case err != nil:
		return err
	case cfg.Standby == nil:
		return asRefused(op, errors.New("this is not a standby cluster"))
	case !empty && !(marked && k.disposable()):
		return asRefused(op, fmt.Errorf("%s isn't empty", cfg.DataDir))
	}
	cfg.Copies = cfg.Standby.Copies
	c, err := m.remoteCopying(ctx, cfg, remote)
	switch {
	case err != nil && !slices.ContainsFunc(cfg.Copies, func(way Method) bool { return way.NoLeader }):
		return orUnavailable(op, err)
	case err != nil:
		m.log.Info("only methods that need no server are tried", "reason", err)
		c = copying{systemID: cluster}
	case cluster != "" && c.systemID != cluster:
		return asBroken(op, fmt.Errorf("its system identifier is %s, and this cluster's is %s", c.systemID, cluster))
	}
	if c.wal, err = m.walOutside(empty); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	return m.fill(ctx, cfg, c)
}

func (m *Manager) remoteCopying(ctx context.Context, cfg Config, remote events.Upstream) (c copying, err error) {
	if remote.Host == "" {
		return c, errors.New("standby_cluster names no host, so the copy needs a method with no_leader")
	}
	if c.upstream, err = m.oneOf(ctx, remote); err != nil {
		return c, err
	}
	id, err := m.identifyUpstream(ctx, cfg, c.upstream)
	if err != nil {
		return c, err
	}
	c.systemID = id.systemID
	c.tablespaces, err = m.roomForTablespaces(ctx, cfg, c.upstream)
	return c, err
}
