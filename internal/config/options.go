package config

import (
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
	"github.com/pgregent/regent/pgmgr"
)

// readOptions accepts two forms: a list of flags and one-key mappings, or one mapping, whose empty and false values are
// left out. It accepts numbers, which Patroni requires to be quoted. It removes one pair of quotes inside a value.
func readOptions(t *yamltree.Node) (options []pgmgr.Option, ok bool) {
	switch {
	case t.IsNull():
		return nil, true
	case t.IsMap():
		for _, e := range t.Keys {
			if !e.Value.IsNull() && !e.Value.IsScalar() {
				return nil, false
			}
			if e.Value.IsNull() || e.Value.Text == "" || e.Value.Kind == yamltree.Bool && !e.Value.Bool {
				continue
			}
			if e.Value.Kind == yamltree.Bool {
				options = append(options, pgmgr.Option{Name: e.Key})
				continue
			}
			options = append(options, pgmgr.Option{Name: e.Key, Value: unquote(e.Value.Text)})
		}
		return options, true
	case t.Kind == yamltree.List:
		for _, item := range t.List {
			switch {
			case item.IsScalar() && item.Kind != yamltree.Bool:
				name, value, _ := strings.Cut(strings.TrimPrefix(item.Text, "--"), "=")
				options = append(options, pgmgr.Option{Name: name, Value: value})
			case item.IsMap() && len(item.Keys) == 1 && item.Keys[0].Value.IsScalar():
				e := item.Keys[0]
				options = append(options, pgmgr.Option{Name: e.Key, Value: unquote(e.Value.Text)})
			default:
				return nil, false
			}
		}
		return options, true
	}
	return nil, false
}

// These options are ignored, because the agent must control where a tool reads and writes.
const (
	refusedInitDB = " pgdata nosync no-sync pwfile sync-only username version help "
	refusedRewind = " target-pgdata source-pgdata source-server write-recovery-conf dry-run restore-target-wal config-file " +
		"no-ensure-shutdown version help "
	refusedBasebackup = " pgdata format wal-method xlog-method gzip version help dbname host port username password no-sync " +
		"write-recovery-conf "
)

// splitOptions separates the allowed options from the refused names.
func splitOptions(all []pgmgr.Option, refused string) (allowed []pgmgr.Option, bad []string) {
	for _, o := range all {
		if strings.Contains(refused, " "+o.Name+" ") {
			bad = append(bad, o.Name)
			continue
		}
		allowed = append(allowed, o)
	}
	return allowed, bad
}
