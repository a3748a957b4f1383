package pgmgr

import (
	"context"
	"crypto/rand"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/pgregent/regent/pgmgr/internal/disk"
	"github.com/pgregent/regent/pgmgr/pgconf"
	"github.com/pgregent/regent/pgmgr/pgproc"
)

// quotedName matches the names that PostgreSQL's messages put in quotes.
const quotedName = `"([^"]+)"`

// AskPostgres has postgres read a file with the parameters. It removes those that postgres complains about, and repeats
// until there is no complaint. A complaint about anything else rejects no parameter, and is left for the start to
// report.
func (m *Manager) AskPostgres(ctx context.Context, cfg Config, params map[string]string) (map[string]string, error) {
	const op = "check parameters"
	left, rejected := maps.Clone(params), map[string]string{}
	for {
		file, remove, err := disk.Temporary(filepath.Join(cfg.RunDir, "check-"+rand.Text()+".conf"), []byte(pgconf.Format(left)))
		if err != nil {
			return nil, Unavailable(op, err)
		}
		out, err := m.RunTool(ctx, Tool{Name: "postgres", Args: []string{"-D", cfg.DataDir, "--config-file=" + file, "-C", "config_file"}})
		remove()
		if err == nil {
			return rejected, nil
		}
		if ctx.Err() != nil || hasClass(err) {
			return nil, OrUnavailable(op, err)
		}
		found := parameterComplaints(out, left)
		if len(found) == 0 {
			m.Log.Warn("the server's configuration can't be checked", "output", pgproc.LastLines(out, 3))
			return rejected, nil
		}
		for name, why := range found {
			rejected[name] = why
			delete(left, name)
		}
	}
}

// SettingInFiles returns the value that the configuration files give a parameter. No server needs to run.
func (m *Manager) SettingInFiles(ctx context.Context, cfg Config, name string) (string, error) {
	out, err := m.RunTool(ctx, Tool{Name: "postgres", Args: []string{"-D", cfg.DataDir, "--config-file=" + cfg.ConfFile(), "-C", name}})
	if err != nil {
		return "", fmt.Errorf("read %s: %w", name, err)
	}
	lines := strings.Split(strings.TrimSuffix(out, "\n"), "\n") // warnings come before it
	return lines[len(lines)-1], nil
}

// logLine splits a line of postgres's output into its level and its message. The place in the file is left out.
var logLine = regexp.MustCompile(`\b([A-Z]+):  (.*?)(?: in file "[^"]*" line \d+)?$`)

// parameterComplaints finds the parameters that postgres's messages name. Each gets its message, with the details and hints.
func parameterComplaints(out string, params map[string]string) map[string]string {
	names := regexp.MustCompile(quotedName)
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
