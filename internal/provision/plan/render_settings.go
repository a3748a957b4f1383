package plan

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

const (
	// TimerFile has the backups' schedule, if the cluster has one of its own.
	TimerFile = "/etc/systemd/system/regent-backup.timer.d/join.conf"
	// RecordFile has what `regent join` has installed.
	RecordFile = ConfigDir + "/joined"
	// PlannedFile has a Planned, for `regent doctor` on any member.
	PlannedFile = ConfigDir + "/planned"
)

// Sized reports whether the default of a setting depends on the host's memory or processors.
func Sized(key string) bool {
	name := strings.TrimPrefix(key, Parameters+".")
	return slices.Contains([]string{"shared_buffers", "effective_cache_size", "maintenance_work_mem", PgBackRest + ".process-max"}, name)
}

// TimerUnit returns the file with a schedule. Without values, the package's schedule applies.
func TimerUnit(values Values) File {
	text := "# Written by `regent join`, from backup_timer in cluster.yml.\n[Timer]\n"
	if values.Has("OnCalendar") {
		text += "OnCalendar=\n" // or else the package's time would stay
	}
	for _, v := range values {
		text += v.Name + "=" + v.Text + "\n"
	}
	return File{TimerFile, []byte(text), Everybody}
}

var (
	typed   = regexp.MustCompile(`^(true|false|0|-?[1-9]\d{0,8})$`)
	flagTag = regexp.MustCompile(`^(nofailover|noloadbalance|clonefrom|nosync|nostream): (?i:on|off|yes|no|true|false)$`)
	noText  = regexp.MustCompile(`^(?i:[^a-z].*|y|n|on|off|yes|no|true|false|null)$`)
)

// setting is a line of YAML. Tags are published with their types, so a number or boolean stays one if that keeps its spelling.
func setting(v Value, withType bool) string {
	if !withType || !typed.MatchString(v.Text) && !flagTag.MatchString(v.Name+": "+v.Text) {
		v.Text = strconv.Quote(v.Text)
	}
	if noText.MatchString(v.Name) {
		v.Name = strconv.Quote(v.Name)
	}
	return v.Name + ": " + v.Text
}

const (
	localGuard = "local all,replication postgres,replicator scram-sha-256"
	plainGuard = "hostnossl all,replication postgres,replicator all reject"
)

// GuardRules keep the user's rules from applying to the agents' roles.
func GuardRules() []string { return []string{localGuard, plainGuard} }

// Guards are those that this member's rules need.
func (v view) Guards() (rules []string) {
	for _, guard := range []struct{ kinds, rule string }{
		{`^\s*local\s`, localGuard},
		{`^\s*host(nossl|gssenc|nogssenc)?\s`, plainGuard},
	} {
		kinds := regexp.MustCompile(guard.kinds)
		if slices.ContainsFunc(v.Own.PostgreSQL.HBA, func(rule Value) bool { return kinds.MatchString(rule.Text) }) {
			rules = append(rules, guard.rule)
		}
	}
	return rules
}

// Rules returns the user's rules for the Unix socket, or the others.
func (v view) Rules(local bool) (rules []string) {
	for _, rule := range v.Own.PostgreSQL.HBA {
		if strings.HasPrefix(strings.TrimSpace(rule.Text), "local") == local {
			rules = append(rules, rule.Text)
		}
	}
	return rules
}

// WithFormerComments returns a file as two kinds of releases wrote it, to compare it with their checksums: those whose plan did not
// own the dynamic configuration, and the older ones without settings in cluster.yml.
func WithFormerComments(text []byte) (former, older []byte) {
	former = bytes.Replace(text, []byte("configuration. To change it, edit cluster.yml."),
		[]byte("configuration. Change it with `regent edit-config`."), 1)
	return former, []byte(strings.NewReplacer(
		"# To change a setting, edit cluster.yml, and run `regent init` and `regent join` again.",
		"# You may edit this file, and apply it with `systemctl reload regent`. `regent join` never overwrites your changes.",
		"Change them in cluster.yml.", "To set one with `regent edit-config`, delete it here first.",
		"`regent join` from cluster.yml.", "`regent join`, which never overwrites your changes.",
		"# Set options there, below pgbackrest.", "# Keep the options of the repository the same on all members.",
		"-- The application may own this database. None of its functions, operators or settings may act for the superuser.\n"+
			"SET ROLE NONE;\nSET search_path = pg_catalog;\n", "",
	).Replace(string(former)))
}
