package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
)

func (o Options) sharedSetting() string {
	if o.Shared == "" {
		return ""
	}
	return "    " + o.Shared + "\n"
}

// AsRemote returns host and port for the standby_cluster section of a cluster that follows this one.
func (c *Cluster) AsRemote() (host, port string) {
	var hosts, ports []string
	for _, n := range c.nodes {
		h, p, _ := net.SplitHostPort(at(n.machine, n.port)) // it has just been joined
		hosts, ports = append(hosts, h), append(ports, p)
	}
	return strings.Join(hosts, ","), strings.Join(ports, ",")
}

// Ask runs statements on the node's PostgreSQL. It returns the first value of the last statement, or "" if there is
// none.
func (n *Node) Ask(ctx context.Context, sql string) (string, error) {
	conn, err := pgx.Connect(ctx, n.DSN())
	if err != nil {
		return "", fmt.Errorf("ask %s: %w", n.name, err)
	}
	defer func() { _ = conn.Close(ctx) }() // the answer is there
	results, err := conn.PgConn().Exec(ctx, sql).ReadAll()
	if err != nil {
		return "", fmt.Errorf("ask %s: %w", n.name, err)
	}
	if len(results) == 0 || len(results[len(results)-1].Rows) == 0 {
		return "", nil
	}
	return string(results[len(results)-1].Rows[0][0]), nil
}

// AwaitAnswer repeats Ask until it returns want.
func (n *Node) AwaitAnswer(ctx context.Context, sql, want string) error {
	return Insist(ctx, func() error {
		got, err := n.Ask(ctx, sql)
		if err == nil && got != want {
			err = fmt.Errorf("%s answers %q to %s, and not %q", n.name, got, sql, want)
		}
		return err
	})
}

// AwaitStandbyLeader waits until one of the nodes is a streaming standby leader and the others stream from it, and
// returns that node.
func AwaitStandbyLeader(ctx context.Context, nodes ...*Node) (leader *Node, err error) {
	const streams = `SELECT (SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming' AND application_name ~ '^n[0-9]+$')
		FROM pg_stat_wal_receiver WHERE status = 'streaming'`
	err = Insist(ctx, func() error {
		for _, leader = range nodes {
			if st, _ := leader.Status(ctx); st.Role != "standby_leader" {
				continue
			}
			if fed, err := leader.Ask(ctx, streams); fed != strconv.Itoa(len(nodes)-1) {
				return errors.Join(fmt.Errorf("the standby leader %s doesn't stream, or not to all", leader.name), err)
			}
			states, err := leader.Published(ctx)
			for _, n := range nodes {
				if state := states[n.name]; state != "streaming" && state != "running" {
					return errors.Join(fmt.Errorf("the store says that %s is %q", n.name, state), err)
				}
			}
			return nil
		}
		return errors.New("no standby leader")
	})
	return leader, err
}
