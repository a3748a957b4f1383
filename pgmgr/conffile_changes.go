package pgmgr

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/pgmgr/pgconf"
)

// mayBeSecret matches the parameters whose values stay out of the log: commands, connection strings, and those of extensions.
var mayBeSecret = regexp.MustCompile(`command|conninfo|\.`)

// logChanges names the parameters in which two generated configurations differ.
func (m *Manager) logChanges(before, after string) {
	if before == after || !strings.HasPrefix(before, ConfHeader) || before == ConfHeader {
		return
	}
	old, now := parametersIn(before), parametersIn(after)
	all := maps.Clone(old)
	maps.Copy(all, now)
	for _, name := range slices.Sorted(maps.Keys(all)) {
		switch {
		case old[name] == now[name], name == GUCRetryInterval: // the agent changes that one with the role
		case mayBeSecret.MatchString(name):
			m.Log.Info("changed a parameter of PostgreSQL", "name", name)
		default:
			m.Log.Info("changed a parameter of PostgreSQL", "name", name, "from", old[name], "to", now[name])
		}
	}
}

// parametersIn leaves out the recovery section and what follows it, which change in every failover.
func parametersIn(conf string) map[string]string {
	conf, _, _ = strings.Cut(conf, recoverySection)
	found := map[string]string{}
	for line := range strings.Lines(conf) {
		if name, _, ok := strings.Cut(line, " = "); ok {
			found[name], _ = pgconf.LastSetting(line, name)
		}
	}
	return found
}
