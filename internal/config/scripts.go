package config

import (
	"maps"
	"os/exec"
	"slices"

	"github.com/pgregent/regent/pgmgr/script"
)

// scripts checks the command lines of callbacks and hooks. If here is set, it also checks that this host has the
// executables. A script that can't be run doesn't prevent a start.
func (v *validator) scripts(here bool) {
	pg := v.c.Postgres
	lines := map[string]string{"postgresql.pre_promote": pg.PrePromote, "postgresql.before_stop": pg.BeforeStop}
	for on, line := range pg.Callbacks {
		lines["postgresql.callbacks."+on] = line
	}
	for _, key := range slices.Sorted(maps.Keys(lines)) {
		if lines[key] == "" {
			continue
		}
		words, err := script.Split(lines[key])
		switch {
		case err != nil && !here:
			v.add(Warning, key, "can't be run: it has an unclosed quote or a trailing backslash", "write it as for a shell")
		case err == nil && here:
			if _, err := exec.LookPath(words[0]); err != nil {
				v.add(Warning, key, "can't be run: "+reason(err), "name a program that the agent's user may execute")
			}
		}
	}
}
