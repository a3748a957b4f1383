package pgmgr

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// With Config.Held a server runs only for the operator, and has no outside effects. Applications cannot log in, no WAL
// is archived, and no subscription or scheduler runs. So its data can be discarded without a trace.

// ControlSum returns a checksum of a data directory's control file, or "" if it cannot be read. PostgreSQL changes that
// file before it accepts the first session.
func ControlSum(dataDir string) string {
	b, err := os.ReadFile(Config{DataDir: dataDir}.dataPath(liveControl))
	if err != nil {
		return ""
	}
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:12])
}

// heldParameters are those that a held server gets, whatever is configured.
func (c Config) heldParameters() map[string]string {
	held := map[string]string{"archive_command": ""}
	if c.dataVersion() >= 15 {
		held["archive_library"] = ""
	}
	return held
}

func (c Config) withHeldParameters() Config {
	if !c.Held {
		return c
	}
	params := c.heldParameters()
	for name, value := range c.Parameters {
		if _, forced := params[strings.ToLower(name)]; !forced {
			params[name] = value
		}
	}
	c.Parameters = params
	return c
}

// holdWorkers turns a held server's workers off, in the parameters of its command line and by the returned options. Only
// a restart undoes that, so it does nothing if no worker would run. It applies to standbys too, which may be promoted.
func (m *Manager) holdWorkers(ctx context.Context, params map[string]string) (options []string) {
	if !m.config().Held || !m.mayRunWorkers(ctx) {
		return nil
	}
	settings := noWorkers()
	params[gucWorkers] = settings[gucWorkers] // commandLine raises it if a standby's WAL requires that
	delete(settings, gucWorkers)
	return asOptions(settings)
}

func (c Config) hbaFile() string {
	if path := c.Parameters["hba_file"]; path != "" {
		return pgconf.RelativeTo(c.DataDir, path)
	}
	return c.confPath(hbaConf)
}

// agentsRoles may log in to a held server.
func (c Config) agentsRoles() []string {
	return slices.Compact(slices.Sorted(slices.Values([]string{
		c.Superuser.Username, c.Replication.Username, c.rewindCredentials().Username,
	})))
}

// rulesToWrite returns the content that pg_hba.conf must have, and whether Regent should write it. A file that the
// operator maintains is changed only to add or remove the rules of a hold.
func (c Config) rulesToWrite() (content string, write bool, err error) {
	if len(c.PgHBA) > 0 && c.Parameters["hba_file"] == "" {
		content, write = confHeader+lines(c.PgHBA), true
	} else {
		b, err := os.ReadFile(c.hbaFile())
		if err != nil && c.Held {
			return "", false, fmt.Errorf("block application logins: %w", err)
		}
		content = pgconf.WithoutHold(string(b))
		write = c.Held || content != string(b)
	}
	if c.Held {
		block, _ := pgconf.HoldRules(content, c.hbaFile(), c.agentsRoles())
		content = block + content
	}
	return content, write, nil
}

// HoldsClients reports whether pg_hba.conf has the rules of a hold.
func (m *Manager) HoldsClients() bool {
	b, _ := os.ReadFile(m.config().of(RolePrimary).hbaFile()) // an unreadable file has none
	return pgconf.HasHold(string(b))
}

// CheckHold finds what would keep a hold from working on this member.
func (m *Manager) CheckHold(f *events.Findings) {
	cfg := m.config().of(RolePrimary)
	path := cfg.hbaFile()
	cfg.Held = true
	rules, _, err := cfg.rulesToWrite()
	if !within(path, cfg.DataDir) {
		if err = errors.Join(err, unix.Access(filepath.Dir(path), unix.W_OK)); err != nil {
			f.Refuse("--hold has to add rules to %s: let the agent's user write to its directory (%v)", path, err)
		}
	}
	if _, groups := pgconf.HoldRules(pgconf.WithoutHold(rules), path, cfg.agentsRoles()); len(groups) > 0 {
		f.Note("pg_hba.conf rules for %s don't apply during the hold: %s need rules that name them, or rules for all",
			strings.Join(groups, ", "), strings.Join(cfg.agentsRoles(), ", "))
	}
	auto, _ := os.ReadFile(cfg.dataPath(autoConf)) // there may be none
	for _, name := range slices.Sorted(maps.Keys(cfg.heldParameters())) {
		if _, set := pgconf.LastSetting(string(auto), name); set {
			f.Refuse("--hold can't override %s, which was set by ALTER SYSTEM: move it to the dynamic configuration", name)
		}
	}
}
