package upgrade

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr"
	"github.com/pgregent/regent/pgmgr/internal/disk"
)

// From PostgreSQL 16 and earlier, pg_upgrade re-creates a subscription disabled, without its tables and without its
// position. Enabled like that, it discards changes until it is refreshed, and repeats those that its publisher has not
// seen confirmed. So the agent carries that state over, as pg_upgrade does from later versions.

// keepsLogicalState is the first version whose logical slots and subscriptions pg_upgrade preserves.
const keepsLogicalState = 17

// These queries describe the subscriptions.
const (
	SubscriptionsSQL = `SELECT subname FROM pg_subscription ORDER BY 1`
	subscribersSQL   = `SELECT DISTINCT datname FROM pg_subscription JOIN pg_database d ON d.oid = subdbid ORDER BY 1`
	// copyingSQL finds tables whose first copy has begun and not ended. Their state includes a slot of their own.
	copyingSQL = `SELECT format('the subscription %I in database %I is still copying the table %s', subname, current_database(), srrelid::regclass)
		FROM pg_subscription_rel JOIN pg_subscription s ON s.oid = srsubid WHERE srsubstate NOT IN ('i', 'r') ORDER BY 1`
	// subscriptionStateSQL yields the statements that give the new version the state of this database's subscriptions.
	// ALTER SUBSCRIPTION would fire event triggers, which could write to files that the old data shares.
	subscriptionStateSQL = `WITH s AS (
		  SELECT s.oid, subenabled, format('(SELECT s.oid FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid
		    WHERE datname = current_database() AND subname = %L)', subname) AS successor
		  FROM pg_subscription s JOIN pg_database d ON d.oid = subdbid WHERE datname = current_database())
		SELECT format('INSERT INTO pg_subscription_rel (srsubid, srrelid, srsubstate, srsublsn) VALUES (%s, %L::regclass, %L, %L)',
		  successor, srrelid::regclass, srsubstate, srsublsn) FROM s JOIN pg_subscription_rel ON srsubid = s.oid
		UNION ALL SELECT format('SELECT pg_replication_origin_advance(''pg_'' || %s, %L)', successor, remote_lsn)
		  FROM s JOIN pg_replication_origin_status ON external_id = 'pg_' || s.oid WHERE remote_lsn <> '0/0'
		UNION ALL SELECT format('UPDATE pg_subscription SET subenabled = true WHERE oid = %s', successor) FROM s WHERE subenabled`
)

// asker runs statements in a database, and returns the first column.
type asker func(ctx context.Context, database, sql string) ([]string, error)

// subscriptionState holds the statements that restore the state of all subscriptions, by database.
type subscriptionState map[string]string

// readSubscriptions fails for a subscription whose state can't be carried over. first is any database.
func readSubscriptions(ctx context.Context, ask asker, first string) (subscriptionState, error) {
	databases, err := ask(ctx, first, subscribersSQL)
	if err != nil {
		return nil, err
	}
	state := subscriptionState{}
	for _, database := range databases {
		copying, err := ask(ctx, database, copyingSQL)
		if err != nil {
			return nil, err
		}
		if len(copying) > 0 {
			return nil, errors.New(copying[0] + ": wait until pg_subscription_rel shows the state r for all tables")
		}
		statements, err := ask(ctx, database, subscriptionStateSQL)
		if err != nil {
			return nil, err
		}
		if len(statements) > 0 {
			state[database] = strings.Join(statements, ";\n")
		}
	}
	return state, nil
}

// CheckSubscriptions checks the running primary's subscriptions, which have these names.
func (m *Upgrader) CheckSubscriptions(ctx context.Context, names []string, f *events.Findings) {
	cfg := m.Config().OfRole(pgmgr.RolePrimary)
	if _, err := readSubscriptions(ctx, m.AskIn, cfg.AgentDatabase()); err != nil {
		f.Refuse("%v", err)
	}
	const origins, since, byDefault = "max_active_replication_origins", 18, "10"
	set, _ := pgmgr.ParameterIn(cfg.Parameters, origins)
	if f.From < since && f.To >= since && pgmgr.Atoi(cmp.Or(set, byDefault)) < len(names) {
		f.Refuse("PostgreSQL %d needs %s for the subscriptions: set it to more than %d in the dynamic configuration", f.To, origins, len(names))
	}
	f.Note("subscriptions keep their tables and their position, and publishers retain WAL for them meanwhile: %s", strings.Join(names, ", "))
}

// saveSubscriptions reads from the stopped old data what pg_upgrade is going to lose.
func (m *Upgrader) saveSubscriptions(ctx context.Context, next *pgmgr.Manager) (state subscriptionState, err error) {
	cfg := m.Config()
	if cfg.DataVersion() >= keepsLogicalState || !pgmgr.MayHaveSubscriptions(cfg) {
		return nil, nil
	}
	cfg.RunDir = next.Config().RunDir // so that ScrapUpgrade ends a server that an interruption has left
	err = m.asPgUpgradeWould(ctx, pgmgr.Offline(cfg, m.Log), cfg.ConfFile(), func(ask asker) (err error) {
		state, err = readSubscriptions(ctx, ask, "template1")
		return err
	})
	return state, err
}

// restoreSubscriptions writes the state to the new data, after pg_upgrade.
func (m *Upgrader) restoreSubscriptions(ctx context.Context, next *pgmgr.Manager, state subscriptionState) error {
	if len(state) == 0 {
		return nil
	}
	return m.asPgUpgradeWould(ctx, next, draftConf(next.Config()), func(ask asker) error {
		for database, statements := range state {
			if _, err := ask(ctx, database, statements); err != nil {
				return fmt.Errorf("in database %s: %w", database, err)
			}
		}
		return nil
	})
}

// asPgUpgradeWould runs f on a private server in binary upgrade mode. Only that mode also prevents a vacuum against
// wraparound, which would change files that both versions share.
func (m *Upgrader) asPgUpgradeWould(ctx context.Context, data *pgmgr.Manager, confFile string, f func(asker) error) error {
	cfg := data.Config()
	s := pgmgr.Target{
		Host: m.Config().RunDir, Port: cfg.Port%65535 + 1, App: pgmgr.AppOperation, Version: cfg.DataVersion(), Superuser: true,
		As: pgmgr.Credentials{Username: cfg.Superuser.Username, SSLMode: "disable"},
	}
	options := fmt.Sprintf("-b -c config_file='%s' -c hba_file='%s' -c listen_addresses= -p %d -k '%s' -c unix_socket_permissions=0700",
		confFile, draftHBA(cfg), s.Port, s.Host)
	if s.Version >= keepsLogicalState {
		options += " -c max_slot_wal_keep_size=-1" // some minor releases refuse -b otherwise
	}
	logged := disk.Size(cfg.LogFile())
	_, err := data.RunTool(ctx, pgmgr.Tool{Name: "pg_ctl", Commands: true, Args: []string{
		"start", "-D", cfg.DataDir, "-l", cfg.LogFile(), "-t", "3600", "-o", options,
	}})
	if err != nil {
		return errors.Join(fmt.Errorf("%w: %s", err, pgmgr.LogSince(cfg.LogFile(), logged)), data.EndLeftovers(context.WithoutCancel(ctx)))
	}
	err = f(func(ctx context.Context, database, sql string) ([]string, error) {
		s.Database = database
		conn, err := s.Connect(ctx)
		if err != nil {
			return nil, err
		}
		defer pgmgr.HangUp(conn)
		return firstColumns(conn.Exec(ctx, sql))
	})
	_, stopped := data.RunTool(ctx, pgmgr.Tool{Name: "pg_ctl", Args: []string{"stop", "-D", cfg.DataDir, "-t", "3600"}})
	return errors.Join(err, stopped, data.EndLeftovers(context.WithoutCancel(ctx)))
}

func firstColumns(r *pgconn.MultiResultReader) (values []string, err error) {
	results, err := r.ReadAll()
	for _, result := range results {
		for _, row := range result.Rows {
			values = append(values, string(row[0]))
		}
	}
	return values, err
}
