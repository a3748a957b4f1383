package plan

import (
	"bytes"
	"net/netip"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// Preload is the key of the preloaded libraries, and Untracked that which keeps pg_stat_statements from storing a password.
const (
	Preload   = parameter + "shared_preload_libraries"
	Untracked = parameter + "pg_stat_statements.track_utility"
	parameter = Parameters + "."
)

// harmless matches the parameters of well-known libraries. Any other name with a dot may be an application's, and hold its secret.
var harmless = regexp.MustCompile(`^([^.]+|(auto_explain|auth_delay|cron|pg_partman_bgw|pg_prewarm|pg_qualstats|pg_stat_\w+|` +
	`pg_trgm|pg_wait_sampling|pgaudit|plpgsql|postgis|timescaledb|hnsw|ivfflat|citus|squeeze)\..*)$`)

// IsShared reports whether a parameter for all members goes into the dynamic configuration. Anybody can read that.
func IsShared(v Value) bool {
	name := strings.ToLower(v.Name)
	return harmless.MatchString(name) && !strings.HasSuffix(name, "_command") && Hide(name, v.Text) == v.Text
}

// SharesRules reports whether the rules for all members go there.
func SharesRules(c Cluster) bool {
	return !slices.ContainsFunc(c.PostgreSQL.HBA, func(v Value) bool { return Hide(HBA, v.Text) != v.Text })
}

// Public returns the description without the settings that stay in the hosts' files.
func Public(c Cluster) Cluster {
	all := c.PostgreSQL
	if !SharesRules(c) {
		all.HBA = nil
	}
	all.Parameters = slices.DeleteFunc(slices.Clone(all.Parameters), func(v Value) bool { return !IsShared(v) })
	c.Settings, c.Hosts = Settings{PostgreSQL: all}, slices.Clone(c.Hosts)
	c.Users = slices.Clone(c.Users)
	for i, u := range c.Users {
		c.Users[i].Settings = slices.DeleteFunc(slices.Clone(u.Settings), func(v Value) bool { return !IsShared(v) })
	}
	for i := range c.Hosts {
		c.Hosts[i].Settings = Settings{}
	}
	return c
}

// Defaults are the dynamic settings that a plan has without naming them.
func Defaults(c Cluster) Tree {
	t := Tree{
		"ttl": "20", "loop_wait": "5", "retry_timeout": "5", "regent.takeover_in_failsafe": "true", "postgresql.use_pg_rewind": "true",
		parameter + "password_encryption": `"scram-sha-256"`, parameter + "log_lock_waits": `"on"`,
		parameter + "log_min_duration_statement": `"5s"`, Preload: `"pg_stat_statements"`, Untracked: `"off"`,
	}
	if !c.Creation.Async {
		t.Set("synchronous_mode", "quorum")
		t.Set("manage_synchronized_standby_slots", true)
	}
	if !c.Creation.Async && c.AcrossSites() {
		t.Set("synchronous_cross_site", "remote_only")
	}
	if c.Store() != "raft" {
		t.Set("failsafe_mode", true)
	}
	return t
}

// Dynamic returns the dynamic configuration of a plan. The cluster lacks the defaults without, and needs the libraries keep.
func Dynamic(c Cluster, without, keep []string) Tree {
	t := Defaults(c)
	for _, key := range without {
		delete(t, key)
	}
	for key, value := range c.Dynamic {
		t[key] = value
	}
	if c.TakeoverAfter != 0 {
		t.Set("regent.takeover_after", c.TakeoverAfter)
	}
	for _, v := range c.PostgreSQL.Parameters {
		key := parameter + strings.ToLower(v.Name)
		if IsShared(v) {
			t.Set(key, v.Text)
		}
	}
	if libraries := withLibraries(t.Text(Preload), slices.Concat(c.Libraries(), keep)); libraries != "" {
		t.Set(Preload, libraries)
	}
	for _, v := range c.LibraryParameters(pgconf.LibraryList(t.Text(Preload))) {
		if !c.PostgreSQL.Parameters.Has(v.Name) {
			t.Set(parameter+v.Name, v.Text)
		}
	}
	if SharesRules(c) {
		var text bytes.Buffer
		var rules []string
		v := newView()
		v.Cluster, v.Own = c, c.Settings
		if err := parsed().ExecuteTemplate(&text, "rules", v); err != nil || yaml.Unmarshal(text.Bytes(), &rules) != nil {
			panic("the template for pg_hba is broken") // it quotes every value
		}
		t.Set(HBA, rules)
	}
	return t
}

// DynamicDifferences returns indented lines that lead from one dynamic configuration to another, and what goes without a replacement.
func DynamicDifferences(old, now Tree) (lines, takenAway []string) {
	for _, key := range old.Keys(now) {
		d := (Difference{Key: key, Old: old.Texts(key), New: now.Texts(key)})
		if !old.Same(now, key) {
			for _, line := range d.Lines() {
				lines = append(lines, "  "+line)
			}
			takenAway = append(takenAway, d.TakenAway()...)
		}
	}
	return lines, takenAway
}

// withLibraries adds those that a list lacks. Citus refuses any other place than the first.
func withLibraries(list string, needed []string) string {
	for _, name := range needed {
		switch {
		case slices.Contains(pgconf.LibraryList(list), name):
		case name == "citus":
			list = name + ", " + list
		default:
			list += ", " + name
		}
	}
	return strings.Trim(list, ", ")
}

// Parameters are those of the plan that the member's file has.
func (v view) Parameters() (all Values) {
	for _, p := range v.Own.PostgreSQL.Parameters {
		if strings.EqualFold(parameter+p.Name, Preload) {
			p.Text = withLibraries(p.Text, v.Cluster.Libraries())
		}
		if !v.Shares && config.WhoSets(p.Name) != config.SetByAll || !IsShared(p) || v.Host.PostgreSQL.Parameters.Has(p.Name) {
			all = append(all, p)
		}
	}
	return all
}

// HasRules reports whether the member's file has pg_hba, which then replaces that of the dynamic configuration.
func (v view) HasRules() bool {
	return !v.Shares || v.Creates || v.KeepsRules || len(v.Host.PostgreSQL.HBA) > 0 || !SharesRules(v.Cluster)
}

// ShutOut are the addresses of former hosts.
func (v view) ShutOut() (all []netip.Prefix) {
	for _, text := range v.Cluster.ShutOut {
		network, _ := Network(text) // the description has been checked
		all = append(all, network)
	}
	return all
}
