package pgmgr

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/pgmgr/internal/walread"
)

// watchFor is how long a standby whose source can't be read is watched for new WAL.
const watchFor = time.Second

// ExamineRemote is askRemote with all facts that bear on a promotion of this standby cluster (S58). It also asks the
// servers that the remote's standbys are pointed at, and so on. The error describes what could not be found out.
func (m *Manager) ExamineRemote(ctx context.Context, remote events.Upstream) ([]events.RemoteServer, error) {
	var (
		mu      sync.Mutex
		all     []events.RemoteServer
		unknown []error
		asked   = map[string]bool{}
	)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for next, indirect := remote.Each(), false; len(next) > 0; indirect = true {
		var round sync.WaitGroup
		var sources []events.Upstream
		for _, at := range next {
			if asked[at.Addr()] {
				continue
			}
			asked[at.Addr()], at.Name = true, events.NodeName(at.Addr())
			round.Go(func() {
				one := events.RemoteServer{At: at, Indirect: indirect}
				more, err := m.examineRemoteServer(ctx, &one)
				if one.Primary && one.System == m.KnownControl().SystemID {
					cancel() // that settles it, and a frozen server would take long
				}
				mu.Lock()
				defer mu.Unlock()
				unknown, sources = append(unknown, err), append(sources, more...)
				if one.System != "" || one.Refuses != "" {
					all = append(all, one)
				}
			})
		}
		round.Wait()
		next = sources
	}
	slices.SortFunc(all, func(a, b events.RemoteServer) int { return cmp.Compare(a.At.Name, b.At.Name) })
	if err := errors.Join(unknown...); err != nil {
		return all, Unavailable("ask the remote", oneLine(err))
	}
	return all, nil
}

// examineRemoteServer fills in what one server says, and returns the servers that it is pointed at.
func (m *Manager) examineRemoteServer(ctx context.Context, one *events.RemoteServer) ([]events.Upstream, error) {
	up, err := m.upstreamPosition(ctx, one.At)
	if err != nil {
		if SQLCode(err) != "" || errors.Is(ctx.Err(), context.Canceled) || !serverAbsent(ctx, one.At) {
			uncheckedRemote(one, err)
		}
		return nil, err
	}
	one.System, one.Primary, one.Timeline, one.Position = up.SystemID, !up.Recovering, up.Timeline, up.LSN
	if one.Primary || one.System != m.KnownControl().SystemID {
		return nil, nil
	}
	if one.Forked, err = m.beyondReach(ctx, up, one.At); err != nil {
		uncheckedRemote(one, err)
		return nil, err
	}
	sources, err := m.askWALSource(ctx, one)
	switch {
	case err == nil || one.Indirect:
	case m.followsRunningServer(ctx, *one):
		one.Refuses = "it streams from a server that has not shut down, and the superuser can't log in to find that server"
	default:
		routines.Pause(ctx, watchFor)
		later, failed := m.identifyUpstream(ctx, m.Config(), one.At)
		one.Later = later.LSN
		if failed != nil {
			uncheckedRemote(one, failed)
		}
	}
	return sources, err
}

func uncheckedRemote(one *events.RemoteServer, err error) {
	one.Refuses, one.Busy = oneLine(err).Error(), !WrongLogin(err)
}

// serverAbsent reports whether no server can be reached at the address. It needs no credentials, because a login also fails for
// reasons on this side. A server that accepts the connection and says nothing is there, and may be frozen. A proxy without
// a server closes the connection without a word.
func serverAbsent(ctx context.Context, at events.Upstream) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), connectTimeout)
	defer cancel()
	network, address := pgconn.NetworkAddress(at.Host, uint16(at.Port))
	connect := dial.With(net.Dialer{})
	if network == "unix" {
		connect = new(net.Dialer).DialContext
	}
	conn, err := connect(ctx, network, address)
	if err != nil {
		return unreachable(err)
	}
	defer conn.Close()
	request, _ := new(pgproto3.SSLRequest).Encode(nil) // it has no fields
	if err = conn.SetDeadline(time.Now().Add(time.Second)); err == nil {
		_, err = conn.Write(request)
	}
	if err == nil {
		_, err = conn.Read(make([]byte, 1))
	}
	return isConnLost(err)
}

// unreachable reports whether a connection has failed because of the other host or the network, and not for lack of
// something on this host. The names of a lost site may be gone with it.
func unreachable(err error) bool {
	if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
		return true
	}
	noServer := isConnRefused(err) || isConnLost(err)
	noRoute := errors.Is(err, syscall.EHOSTUNREACH) || errors.Is(err, syscall.ENETUNREACH) || errors.Is(err, syscall.EHOSTDOWN)
	return noServer || noRoute || errors.Is(err, dial.ErrUnresolved)
}

// beyondReach says which of a server's WAL this member can never receive, because the histories have diverged.
func (m *Manager) beyondReach(ctx context.Context, up upstreamPosition, at events.Upstream) (string, error) {
	local, err := m.localPosition(ctx)
	if err != nil {
		return "", err
	}
	c := comparison{local: local, up: up, fork: forkOf(m.Config(), local, up)}
	c.Upstream = at
	if c.fork.at < min(local.lsn, up.LSN) {
		return fmt.Sprintf("the histories fork at %s", c.fork.at), nil
	}
	why, _, err := m.falseFork(ctx, c)
	return why, err
}

// askWALSource finds out where a standby gets its WAL. PostgreSQL shows that to the superuser, but not to the replication user.
func (m *Manager) askWALSource(ctx context.Context, one *events.RemoteServer) ([]events.Upstream, error) {
	r, err := m.askUpstream(ctx, one.At, m.Config().Superuser, `SELECT pg_catalog.current_setting('primary_conninfo'),
		max(sender_host), max(sender_port), pg_catalog.current_setting('regent.standby_cluster', true)
		FROM pg_catalog.pg_stat_wal_receiver WHERE status = 'streaming'`)
	if err != nil {
		return nil, fmt.Errorf("%s is a standby, and its primary is unknown: %w", one.At.Addr(), err)
	}
	var sources []events.Upstream
	one.Demoted = r[3] == "on"
	if r[1] != "" {
		sources = []events.Upstream{{Host: r[1], Port: Atoi(r[2])}}
		one.StreamsFrom = sources[0].Addr()
	} else if configured := UpstreamOf(r[0]); configured != nil {
		sources = configured.Each()
	}
	return sources, nil
}

// followsRunningServer notices an idle primary without the superuser: any role sees that a standby streams, though not from
// where. The members of a demoted cluster stream too. Under Patroni, only the end of their WAL shows the demotion.
func (m *Manager) followsRunningServer(ctx context.Context, one events.RemoteServer) bool {
	cfg, control := m.Config(), m.KnownControl()
	ctx, cancel := context.WithTimeout(ctx, cfg.StallLimit())
	defer cancel()
	streams := func(who Credentials) bool {
		r, err := m.askUpstream(ctx, one.At, who, `SELECT pg_catalog.count(*) FROM pg_catalog.pg_stat_wal_receiver
			WHERE pg_catalog.current_setting('regent.standby_cluster', true) IS DISTINCT FROM 'on'`)
		return err == nil && r[0] != "0"
	}
	if !streams(cfg.RewindCredentials()) && !streams(cfg.Replication) {
		return false
	}
	const tail = walread.TailSize
	wal, _, err := m.upstreamWAL(ctx, one.At, nil, one.Timeline, one.Position-tail, tail)
	return err != nil || len(wal) != tail || !walread.EndsInShutdown(wal, one.Position, control)
}
