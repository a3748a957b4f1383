package doctor

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr/pgconf"
)

// joinedFiles are the files of `regent join` that should be alike on all members.
func joinedFiles(cluster string) []string {
	return []string{plan.MemberFile, plan.PgBackRestFile(cluster), plan.TimerFile}
}

// isJoined reports whether `regent join` has set up this member.
func (f *facts) isJoined() bool {
	_, err := os.Lstat(plan.RecordFile)
	return err == nil && f.isMember() && f.Config.Source == plan.MemberFile
}

// askFiles reads a member's files through its PostgreSQL, so it sees edits that no agent knows of. A missing file is empty.
func (f *facts) askFiles(ctx context.Context, m *member) (files map[string]string, err error) {
	var paths []string
	for _, path := range append(joinedFiles(f.Config.Scope), plan.PlannedFile) {
		paths = append(paths, pgconf.QuoteLiteral(path))
	}
	err = f.query(ctx, m, "SELECT pg_catalog.json_object_agg(p, pg_catalog.pg_read_file(p, 0::int8, 1000000::int8, true)) "+
		"FROM (VALUES ("+strings.Join(paths, "), (")+")) v(p)", &files)
	return files, err
}

// ofOneHost matches the settings that differ between hosts by nature.
var ofOneHost = regexp.MustCompile(`^(name|site|(bootstrap|tags|watchdog)\..*|pgbackrest\.pg1-.*|` +
	`.*\.(listen|connect_address|self_addr|bin_dir|data_dir|unix_socket_directories))$`)

// annotation matches the part of the backup command that has the host's data directory, and the members at its last join.
var annotation = regexp.MustCompile(`PGBACKREST_ANNOTATION=\\"[^"]*" `)

// byRelease matches the differences that come from the release of pgBackRest which each host had when it joined.
var byRelease = regexp.MustCompile(`^(pgbackrest\.repo1-(block|bundle) [^;]*(; |$))+$`)

func (m *member) planned() (p plan.Planned) {
	_ = yaml.Unmarshal([]byte(m.files[plan.PlannedFile]), &p) // an earlier release has left none, and so counts as older
	return p
}

// joinedAlike compares each member with one that has the latest bundle.
func (e *exam) joinedAlike() {
	var all []*member
	for _, m := range e.members {
		if m.filesErr != nil {
			e.say(Note, "the files of %s are not compared with the others': %v", m.Name, m.filesErr).then("see the check members")
		} else if m.files[plan.MemberFile] != "" {
			all = append(all, m)
		}
	}
	slices.SortStableFunc(all, func(a, b *member) int { return b.planned().Made.Compare(a.planned().Made) })
	for _, m := range all {
		switch latest, differences := all[0], strings.Join(unplanned(e.Config.Scope, m, all[0]), "; "); {
		case differences == "":
		case m.planned().Made.Before(latest.planned().Made):
			text := fmt.Sprintf("%s is behind %s, which has joined with a later bundle: %s", m.Name, latest.Name, differences)
			if i := slices.IndexFunc(e.problems, health.FaultOf(m.Name, health.PlanOutdated).Matches); i >= 0 {
				e.found[i].Text += " " + oneLine(text) // the assessment knows no values
			} else {
				e.say(Warning, "%s", text).then("run `regent apply %s`, or `regent join` on %s with its current bundle", e.Config.Scope, m.Name)
			}
		case byRelease.MatchString(differences):
			e.say(Warning, "%s differs from %s, and may be unable to restore the same backups: %s", m.Name, latest.Name, differences).
				then("install the same pgBackRest on all members, and run `regent apply %s`", e.Config.Scope)
		default:
			e.say(Warning, "%s differs from %s: %s", m.Name, latest.Name, differences).
				then("`regent join --check` on each says how to move its edits into cluster.yml")
		}
	}
}

// unplanned describes the differences between two members that cluster.yml doesn't ask for.
func unplanned(cluster string, a, b *member) (all []string) {
	x, y := a.planned(), b.planned()
	ownRules := plan.GuardRules()
	for _, rule := range slices.Concat(x.Own.PostgreSQL.HBA, y.Own.PostgreSQL.HBA) {
		ownRules = append(ownRules, rule.Text)
	}
	for _, path := range joinedFiles(cluster) {
		of := func(m *member) []byte { return annotation.ReplaceAll([]byte(m.files[path]), nil) }
		for _, d := range plan.CompareFiles(path, of(a), of(b)) {
			shared, natural := x.Shared.Sets(d.Key) || y.Shared.Sets(d.Key), ofOneHost.MatchString(d.Key) || plan.Sized(d.Key)
			if d.Key == plan.HBA && (len(d.Old) == 0 && len(y.Own.PostgreSQL.HBA) > 0 || len(d.New) == 0 && len(x.Own.PostgreSQL.HBA) > 0) {
				continue // the other one has its rules from the dynamic configuration
			} else if d.Key == plan.HBA {
				d.Old, d.New = plan.Without(d.Old, ownRules), plan.Without(d.New, ownRules)
			} else if x.Own.Sets(d.Key) || y.Own.Sets(d.Key) || natural && !shared {
				continue
			}
			only := func(values, others []string) string {
				return plan.Hide(d.Key, strings.Join(plan.Without(values, others), ", "))
			}
			switch here, there := only(d.Old, d.New), only(d.New, d.Old); {
			case here != there:
				all = append(all, fmt.Sprintf("%s has %q on %s and %q on %s", d.Key, here, a.Name, there, b.Name))
			case !slices.Equal(d.Old, d.New): // in a secret, or in the order
				all = append(all, d.Key+" differs")
			}
		}
	}
	return all
}
