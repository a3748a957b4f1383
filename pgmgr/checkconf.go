package pgmgr

import (
	"context"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// rejectedKept bounds how many answers are remembered: two for each role, before and after a change.
const rejectedKept = 8

// quoted matches the names that PostgreSQL's messages put in quotes.
const quoted = `"([^"]+)"`

// rejectedIn asks this server's own binary which parameters it rejects, for an unknown name or an invalid value, and
// returns them with its messages. So every version applies its own rules. The answer is cached until the parameters or
// the binary change.
func (m *Manager) rejectedIn(ctx context.Context, cfg Config, params map[string]string) (map[string]string, error) {
	version, err := m.ServerVersion(ctx)
	if err != nil {
		return nil, err
	}
	question := fmt.Sprint(version, "\n", pgconf.Format(params))
	m.mu.Lock()
	known, asked := m.rejected[question]
	m.mu.Unlock()
	if asked {
		return known, nil
	}
	answer, err := m.askPostgres(ctx, cfg, params)
	if err != nil {
		return nil, err
	}
	for _, name := range slices.Sorted(maps.Keys(answer)) {
		m.log.Warn("PostgreSQL rejects a parameter; it keeps its former value, or is left out", "parameter", name, "reason", answer[name])
	}
	m.mu.Lock()
	if len(m.rejected) >= rejectedKept || m.rejected == nil {
		m.rejected = map[string]map[string]string{}
	}
	m.rejected[question] = answer
	m.mu.Unlock()
	return answer, nil
}

// askPostgres has postgres read a file with the parameters. It removes those that postgres complains about, and repeats
// until there is no complaint. A complaint about anything else rejects no parameter, and is left for the start to
// report.
func (m *Manager) askPostgres(ctx context.Context, cfg Config, params map[string]string) (map[string]string, error) {
	const op = "check parameters"
	left, rejected := maps.Clone(params), map[string]string{}
	file, err := os.CreateTemp(cfg.RunDir, "check-*.conf")
	if err != nil {
		return nil, asUnavailable(op, err)
	}
	defer func() { _ = os.Remove(file.Name()) }()
	if err := file.Close(); err != nil {
		return nil, asUnavailable(op, err)
	}
	for {
		if err := os.WriteFile(file.Name(), []byte(pgconf.Format(left)), 0o600); err != nil {
			return nil, asUnavailable(op, err)
		}
		out, err := m.run(ctx,
			tool{name: "postgres", args: []string{"-D", cfg.DataDir, "--config-file=" + file.Name(), "-C", "config_file"}})
		if err == nil {
			return rejected, nil
		}
		if ctx.Err() != nil || hasClass(err) {
			return nil, orUnavailable(op, err)
		}
		found := complaints(out, left)
		if len(found) == 0 {
			m.log.Warn("the server's configuration can't be checked", "output", lastLines(out, 3))
			return rejected, nil
		}
		for name, why := range found {
			rejected[name] = why
			delete(left, name)
		}
	}
}

// settingInFiles returns the value that the configuration files give a parameter. No server needs to run.
func (m *Manager) settingInFiles(ctx context.Context, cfg Config, name string) (string, error) {
	out, err := m.run(ctx, tool{name: "postgres", args: []string{"-D", cfg.DataDir, "--config-file=" + cfg.confFile(), "-C", name}})
	if err != nil {
		return "", fmt.Errorf("read %s: %w", name, err)
	}
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n") // warnings come before it
	return lines[len(lines)-1], nil
}

// logLine splits a line of postgres's output into its level and its message. The place in the file is left out.
var logLine = regexp.MustCompile(`\b([A-Z]+):  (.*?)(?: in file "[^"]*" line \d+)?$`)

// complaints finds the parameters that postgres's messages name. Each gets its message, with the details and hints.
func complaints(out string, params map[string]string) map[string]string {
	names := regexp.MustCompile(quoted)
	found, last := map[string]string{}, ""
	for line := range strings.Lines(out) {
		level, text := "", strings.TrimSpace(line)
		if parts := logLine.FindStringSubmatch(text); parts != nil {
			level, text = parts[1], parts[2]
		}
		if level == "HINT" || level == "DETAIL" {
			if last != "" {
				found[last] = strings.TrimSuffix(found[last], ".") + ". " + text
			}
			continue
		}
		last = ""
		for _, match := range names.FindAllStringSubmatch(text, -1) {
			name := strings.ToLower(match[1])
			if _, ok := params[name]; ok {
				if found[name] == "" {
					found[name], last = text, name
				}
				break // a value in quotes may be another parameter's name
			}
		}
	}
	return found
}
