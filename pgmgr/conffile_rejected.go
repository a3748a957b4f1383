package pgmgr

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Rejection is a configured parameter that PostgreSQL does not accept.
type Rejection struct {
	Name string
	// Value is empty for an unknown name, which may be a misspelled one of a secret.
	Value string
	// Reason is PostgreSQL's message.
	Reason string
	// Instead is the value that applies in its place, or nil if there is none or it is not known.
	Instead *string
}

// Rejections returns the parameters that PostgreSQL rejected when the configuration was last written. It does not block.
func (m *Manager) Rejections() []Rejection { return slices.Clone(Deref(m.rejections.Load())) }

// ApplyDelay is the only recovery setting whose value PostgreSQL can reject.
const ApplyDelay = "recovery_min_apply_delay"

// acceptedParameters is ServerParameters without what PostgreSQL rejects. A rejected parameter keeps the value that
// postgresql.conf has now, so that a typo doesn't reset it to the default. If it has none, it is left out.
func (m *Manager) acceptedParameters(ctx context.Context, cfg Config, version int) (map[string]string, []Rejection, error) {
	params, _ := cfg.ServerParameters(version)
	if delay, set := cfg.Recovery(version, RoleReplica, nil)[ApplyDelay]; set {
		params[ApplyDelay] = delay
	}
	rejected, err := m.rejectedIn(ctx, cfg, params)
	if err != nil || len(rejected) == 0 {
		return params, nil, err
	}
	current, _ := os.ReadFile(cfg.ConfFile()) // without the file there are no former values
	given := maps.Clone(params)
	for name := range rejected {
		delete(params, name)
		text := string(current)
		if name == GUCSyncNames { // further down it is the agent's value, not the operator's
			text, _, _ = strings.Cut(text, recoverySection)
		}
		if former, had := pgconf.LastSetting(text, name); had && former != given[name] {
			params[name] = former
		}
	}
	alsoRejected, err := m.rejectedIn(ctx, cfg, params) // the file may be from another version, or edited by hand
	if err != nil {
		return nil, nil, err
	}
	maps.DeleteFunc(params, func(name, _ string) bool { return alsoRejected[name] != "" })
	pgconf.ApplyDefaults(params, version) // the command line needs a value for each of its parameters
	var all []Rejection
	for _, name := range slices.Sorted(maps.Keys(rejected)) {
		r := Rejection{Name: name, Value: given[name], Reason: rejected[name]}
		if strings.HasPrefix(r.Reason, "unrecognized configuration parameter") {
			r.Value = ""
		}
		if value, kept := params[name]; kept {
			r.Instead = &value
		}
		all = append(all, r)
	}
	return params, all, nil
}

// startParameters are the accepted parameters for the installed version.
func (m *Manager) startParameters(ctx context.Context, cfg Config) (map[string]string, error) {
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	params, _, err := m.acceptedParameters(ctx, cfg, version)
	return params, err
}

// completeRejections adds what only the running server knows: the values in effect, and the invalid parameters of
// extensions. If the server can't be asked, the list stays as it is.
func (m *Manager) completeRejections(ctx context.Context) {
	before, cfg := m.rejections.Load(), m.Config()
	all := slices.Clone(Deref(before))
	ofExtension := func(name string) bool { return strings.Contains(name, ".") }
	configured := slices.Concat(slices.Collect(maps.Keys(cfg.OfRole(RolePrimary).Parameters)),
		slices.Collect(maps.Keys(cfg.OfRole(RoleReplica).Parameters)))
	if len(all) == 0 && !slices.ContainsFunc(configured, ofExtension) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, parameterCheckTimeout)
	defer cancel()
	err := m.withLocal(ctx, "check the parameters", func(conn *pgconn.PgConn) error {
		// A valid value that waits for a restart has the same error. Reading this view sets pending_restart for it.
		lines, err := QueryColumn(ctx, conn, `SELECT pg_catalog.lower(name) || '=' || setting FROM pg_catalog.pg_file_settings
			WHERE error IS NOT NULL AND name LIKE '%.%' AND sourcefile = pg_catalog.current_setting('config_file')`)
		if err != nil {
			return err
		}
		for _, line := range lines {
			name, value, _ := strings.Cut(line, "=")
			invalid, err := QueryColumn(ctx, conn,
				"SELECT name FROM pg_catalog.pg_settings WHERE pg_catalog.lower(name) = $1 AND NOT pending_restart", name)
			if err != nil {
				return err
			}
			if len(invalid) > 0 && !slices.ContainsFunc(all, func(r Rejection) bool { return r.Name == name }) {
				all = append(all, Rejection{Name: name, Value: value, Reason: "the extension does not accept that value"})
			}
		}
		for i, r := range all {
			// The agent sets some parameters for its own sessions.
			value, err := QueryColumn(ctx, conn, `SELECT pg_catalog.current_setting(name) FROM pg_catalog.pg_settings
				WHERE pg_catalog.lower(name) = $1 AND source IN ('default', 'configuration file', 'environment variable')`, r.Name)
			if err != nil {
				return err
			}
			if r.Instead == nil && len(value) > 0 {
				all[i].Instead = &value[0]
			}
		}
		return nil
	})
	if err == nil {
		m.rejections.CompareAndSwap(before, &all) // unless the files were written again meanwhile
	}
}

// rejectedKept bounds how many answers are remembered: two for each role, before and after a change.
const rejectedKept = 8

// rejectedIn asks this server's own binary which parameters it rejects, for an unknown name or an invalid value, and
// returns them with its messages. So every version applies its own rules. The answer is cached until the parameters or
// the binary change.
func (m *Manager) rejectedIn(ctx context.Context, cfg Config, params map[string]string) (map[string]string, error) {
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	question := fmt.Sprint(version, "\n", pgconf.Format(params))
	m.confMu.Lock()
	known, asked := m.rejected[question]
	m.confMu.Unlock()
	if asked {
		return known, nil
	}
	answer, err := m.AskPostgres(ctx, cfg, params)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(answer)) {
		m.Log.Warn("PostgreSQL rejects a parameter; it keeps its former value, or is left out", "parameter", name, "reason", answer[name])
	}
	m.confMu.Lock()
	if len(m.rejected) >= rejectedKept || m.rejected == nil {
		m.rejected = map[string]map[string]string{}
	}
	m.rejected[question] = answer
	m.confMu.Unlock()
	return answer, nil
}

// parameterCheckTimeout limits asking the running server for errors in its configuration files.
const parameterCheckTimeout = time.Second
