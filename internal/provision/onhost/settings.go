package onhost

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Server is what a member's PostgreSQL runs with.
type Server struct {
	// Down says why it cannot be asked. Only Runs, Cached and Overrides are set then.
	Down string
	// Runs is set if it has refused the login or the query, or has not answered in time.
	Runs bool
	// Cached is the member's copy of the dynamic configuration.
	Cached plan.Tree
	// Overrides are the keys of the parameters in the member's file, and System has those of ALTER SYSTEM.
	Overrides []string
	System    map[string]string
	// AtStart has the parameters that take effect only at a start, each with the value of the files, if any.
	AtStart map[string]string
	// Differences are what Settle puts right. Warnings are for the user to decide.
	Differences, Warnings []string
	// Intruders are the addresses that are shut out, and still have a session.
	Intruders []string
	// Refusal names a rule or a value that PostgreSQL refuses. It leaves out the reason, which may quote a secret.
	Refusal string
}

const serverSQL = `SELECT json_build_object('version', current_setting('server_version_num')::int, 'main', current_setting('config_file'),
 'files', ARRAY(SELECT json_build_object('name', lower(name), 'value', setting, 'file', sourcefile, 'refused', error IS NOT NULL)
  FROM pg_file_settings WHERE name IS NOT NULL ORDER BY seqno),
 'atStart', ARRAY(SELECT lower(name) FROM pg_settings WHERE context = 'postmaster'),
 'rules', pg_read_file(current_setting('hba_file')),
 'badRules', ARRAY(SELECT line_number FROM pg_hba_file_rules WHERE error IS NOT NULL AND type IS NULL),
 'loaded', pg_conf_load_time() >= (SELECT max((pg_stat_file(f, true)).modification)
  FROM unnest(ARRAY[current_setting('config_file'), current_setting('hba_file'), 'postgresql.auto.conf']) f),
 'clients', ARRAY(SELECT DISTINCT host(client_addr) FROM pg_stat_activity WHERE client_addr IS NOT NULL))`

type serverAnswer struct {
	Version     int
	Main, Rules string
	Files       []struct {
		Name, Value, File string
		Refused           bool
	}
	AtStart, Clients []string
	BadRules         []int
	Loaded           bool
}

var (
	// ofAgent matches what an agent sets by itself when it needs that.
	ofAgent = regexp.MustCompile(`^(regent\..*|synchron\w+_standby_\w+|hot_standby_feedback|track_activities|wal_retrieve_retry_interval)$`)
	// guardsData matches the parameters that risk the data when they are off.
	guardsData = regexp.MustCompile(`^(fsync|full_page_writes|synchronous_commit)$`)
)

// inspect compares the server with the member's file and a dynamic configuration. shutOut are addresses.
func inspect(ctx context.Context, dynamic plan.Tree, shutOut []string) (s Server, err error) {
	local, err := config.Load(plan.MemberFile, nil)
	if err != nil {
		return Server{Down: "its file cannot be read"}, nil // the checks say more
	}
	cached, _ := nolink.Read(filepath.Join(local.Postgres.DataDir, "patroni.dynamic.json")) // a new member has none
	s.Cached, _ = plan.TreeOf(cached)
	for name := range local.Postgres.Parameters {
		s.Overrides = append(s.Overrides, plan.Parameters+"."+strings.ToLower(name))
	}
	said, err := ask(ctx, serverSQL)
	if err != nil {
		s.Down, s.Runs = err.Error(), runs(err)
		return s, nil
	}
	var found serverAnswer
	if err := json.Unmarshal([]byte(said), &found); err != nil {
		return s, fmt.Errorf("read PostgreSQL's settings: %w", err)
	}
	if pgconf.HasHold(found.Rules) {
		s.Warnings = []string{"a restore or an upgrade keeps applications out, so the settings are compared only afterwards."}
		return s, nil
	}
	if dynamic == nil {
		dynamic = s.Cached
	}
	parsed, _ := config.ParseDynamic(dynamic.JSON()) // `regent list` reports its problems
	wanted, _ := config.Effective(local, parsed, found.Version)
	s.compareParameters(found, wanted, dynamic)
	for _, number := range found.BadRules {
		if lines := strings.Split(found.Rules, "\n"); number > 0 && number <= len(lines) {
			s.Refusal = "PostgreSQL refuses this rule: " + plan.Hide(plan.HBA, lines[number-1])
		}
	}
	byRole := slices.ContainsFunc(dynamic.Keys(), func(key string) bool { return strings.HasPrefix(key, plan.HBA+"_") })
	rules := rulesOf(strings.Join(wanted.Postgres.PgHBA, "\n"))
	if len(rules) > 0 && !byRole && !slices.Equal(rulesOf(found.Rules), rules) {
		s.Differences = append(s.Differences, "pg_hba.conf has other rules than the plan")
	}
	if !found.Loaded {
		s.Differences = append(s.Differences, notLoaded)
	}
	for _, address := range found.Clients {
		if slices.Contains(shutOut, address) {
			s.Intruders = append(s.Intruders, address)
		}
	}
	return s, nil
}

// runs reports whether a query has failed although the server is up. Codes of the class 57P mean that it is starting or stopping.
func runs(err error) bool {
	refusal, answered := errors.AsType[*pgconn.PgError](err)
	return answered && !strings.HasPrefix(refusal.Code, "57P") || errors.Is(err, context.DeadlineExceeded) || pgconn.Timeout(err)
}

func rulesOf(text string) (rules []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" && line[0] != '#' {
			rules = append(rules, line)
		}
	}
	return rules
}

func (s *Server) compareParameters(found serverAnswer, wanted config.Settings, dynamic plan.Tree) {
	want, value, source := map[string]string{}, map[string]string{}, map[string]string{}
	for name, text := range wanted.Postgres.Parameters {
		want[strings.ToLower(name)] = text
	}
	s.System, s.AtStart = map[string]string{}, map[string]string{}
	for _, name := range found.AtStart {
		s.AtStart[name] = ""
	}
	for _, e := range found.Files {
		if _, is := s.AtStart[e.Name]; is {
			s.AtStart[e.Name] = e.Value
		} else if e.Refused {
			s.Refusal = "PostgreSQL refuses the value of " + e.Name
		}
		switch {
		case config.WhoSets(e.Name) == config.SetByAgent || slices.Contains(pgconf.RecoveryGUCs(), e.Name):
		case filepath.Base(e.File) == "postgresql.auto.conf":
			s.System[plan.Parameters+"."+e.Name] = e.Value
		default:
			value[e.Name], source[e.Name] = e.Value, e.File
		}
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(slices.Collect(maps.Keys(want)), maps.Keys(value))))) {
		planned, isPlanned := want[name]
		on, isBool := pgconf.ParseBool(value[name])
		byRole := slices.ContainsFunc(dynamic.Keys(), func(key string) bool {
			return strings.HasPrefix(key, plan.Parameters+"_") && strings.HasSuffix(key, "."+name)
		})
		switch {
		case byRole || ofAgent.MatchString(name) || config.WhoSets(name) != config.SetByMember:
		case isPlanned && (planned != value[name] || source[name] == ""):
			s.Differences = append(s.Differences, name+" is not as planned in "+filepath.Base(found.Main))
		case !isPlanned && source[name] == found.Main:
			s.Differences = append(s.Differences, name+" is in "+filepath.Base(found.Main)+", but not in the plan")
		case !isPlanned && guardsData.MatchString(name) && (isBool && !on || value[name] == "local"):
			s.Warnings = append(s.Warnings, name+" is "+value[name]+" by "+source[name])
		}
	}
}

const notLoaded = "PostgreSQL has not loaded its files"

// The agent gets agentWait to bring a change to PostgreSQL by itself. Then it is reloaded, which also undoes edits of the files.
const agentWait, settleWait = 2 * time.Second, 20 * time.Second

// settle returns when the server runs with the dynamic configuration.
func settle(ctx context.Context, dynamic plan.Tree, shutOut []string) (Server, error) {
	for begun, reloaded := time.Now(), false; ; {
		s, err := inspect(ctx, dynamic, shutOut)
		switch {
		case err != nil || s.Down != "" || len(s.Differences) == 0:
			return s, err
		case time.Since(begun) > settleWait:
			return s, fmt.Errorf("%s. `regent list` may say why", strings.Join(s.Differences, "; "))
		case time.Since(begun) > agentWait && !reloaded:
			reloaded, err = true, system(ctx, "systemctl", "reload", "regent.service")
		}
		if slices.Equal(s.Differences, []string{notLoaded}) {
			err = errors.Join(err, execute(ctx, "SELECT pg_catalog.pg_reload_conf()"))
		}
		if err = errors.Join(err, routines.Wait(ctx, 50*time.Millisecond)); err != nil {
			return s, err
		}
	}
}

// endSessions first waits until a standby knows that the roles cannot log in again.
func endSessions(ctx context.Context, a *session.App, addresses, roles []string) error {
	list := func(items []string) string {
		quoted := []string{"NULL"}
		for _, item := range items {
			quoted = append(quoted, pgconf.QuoteLiteral(item))
		}
		return "(" + strings.Join(quoted, ", ") + ")"
	}
	_ = repeat(ctx, a, 5*time.Second, func() error { // a delayed standby still ends those that it has
		said, err := ask(ctx, "SELECT count(*)::text FROM pg_roles WHERE rolcanlogin AND rolname IN "+list(roles))
		if said != "0" {
			return errors.Join(err, errors.New("the change has not arrived"))
		}
		return nil
	})
	return execute(ctx, "SELECT pg_catalog.pg_terminate_backend(pid) FROM pg_catalog.pg_stat_activity "+
		"WHERE pg_catalog.host(client_addr) IN "+list(addresses)+" OR usename IN "+list(roles))
}

func resetSystem(ctx context.Context, keys []string) error {
	var statements []string
	for _, key := range keys {
		statements = append(statements, "ALTER SYSTEM RESET "+pgconf.QuoteIdent(strings.TrimPrefix(key, plan.Parameters+".")))
	}
	return execute(ctx, append(statements, "SELECT pg_catalog.pg_reload_conf()")...)
}

func execute(ctx context.Context, statements ...string) error {
	conn, err := install.Connect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer conn.Close(ctx)
	for _, sql := range statements {
		if _, err := conn.Exec(ctx, sql).ReadAll(); err != nil {
			return fmt.Errorf("%s: %w", sql, err)
		}
	}
	return nil
}

// share writes the settings and the record, if the settings are still those that the user has been shown.
func share(ctx context.Context, a *session.App, was, next plan.Tree) error {
	return install.ChangeDynamic(ctx, a, func(current plan.Tree) (plan.Tree, error) {
		now, _ := current.Split()
		before, _ := was.Split()
		if !maps.Equal(now, before) || current[plan.RecordKey] != was[plan.RecordKey] {
			return nil, errors.New("somebody has changed the dynamic configuration while this command was running")
		}
		return next, nil
	})
}
