package config

import (
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/config/yamltree"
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

// patronisProgram matches the programs of Patroni's package that settings name, also as files or modules of Python.
var patronisProgram = regexp.MustCompile(
	`(?:^|[\s/"';&|(])(patroni_(?:aws|barman|wale_restore)|patroni[./]scripts[./][\w./]+)(?:$|[\s"';&|)])`)

// PatronisPrograms returns a notice for each setting that stops working when Patroni's package is removed.
func PatronisPrograms(c *Config) []Problem { return patronisProgramsIn(c.root, "") }

func patronisProgramsIn(section *yamltree.Node, prefix string) (found []Problem) {
	for _, e := range section.Entries() {
		found = append(found, patronisProgramsIn(e.Value, prefix+e.Key+".")...)
		isCommand := strings.HasSuffix(e.Key, "command") || strings.HasSuffix(prefix, ".callbacks.") ||
			isWord(e.Key, "pre_promote", "before_stop", "post_bootstrap", "post_init")
		line := e.Key // a replica method without a command runs its name
		if isCommand {
			line = str(e.Value, "")
		} else if !strings.HasSuffix(prefix, "postgresql.") || !e.Value.Get("command").IsNull() {
			continue
		}
		if m := patronisProgram.FindStringSubmatch(line); m != nil {
			found = append(found, problemAt(e.Pos, Notice, prefix+e.Key, "runs "+m[1]+", which goes when Patroni is removed",
				"keep Patroni installed with its service disabled, or replace the command"))
		}
	}
	return found
}

// StopCallbackNotice returns a notice for each on_stop callback. A script for Patroni may not know the role that it gets here.
func StopCallbackNotice(c *Config) (found []Problem) {
	for _, path := range []string{"postgresql.callbacks.on_stop", "bootstrap.dcs.postgresql.callbacks.on_stop"} {
		if t := c.root.At(path); str(t, "") != "" {
			found = append(found, problemAt(t.Pos, Notice, path,
				"gets the role demoted in a switchover or failover, where Patroni usually passes primary or master",
				"make sure that the script treats demoted like those, or a virtual IP stays on the former primary"))
		}
	}
	return found
}
