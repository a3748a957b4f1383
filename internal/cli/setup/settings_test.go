package setup_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

// add appends lines to cluster.yml, and returns the number of the first.
func (a *admin) add(lines string) int {
	a.Helper()
	first := strings.Count(a.files()["cluster.yml"], "\n") + 1
	a.edit("cluster.yml", "certificate_days: 730\n", "certificate_days: 730\n"+lines+"\n")
	return first
}

// expectIn takes a text that begins with ! for one that must be absent.
func expectIn(t *testing.T, all string, texts ...string) {
	t.Helper()
	for _, text := range texts {
		if text, absent := strings.CutPrefix(text, "!"); strings.Contains(all, text) == absent {
			t.Errorf("%q is there: %v\n%s", text, absent, all)
		}
	}
}

func TestValuesArriveAsWritten(t *testing.T) {
	a := newAdmin(t)
	a.init(three + "--backups /srv/backup")
	a.add(`postgresql:
  parameters: {jit: off, log_file_mode: 0600, search_path: '"$user", it''s', log_line_prefix: '%m\ ', my.x: 1.10, Shared_Buffers: 1GB}
  pg_hba: [host a b 10.1.0.0/16 md5, local a b peer]
tags: {rack: 007, nosync: off, "no": yes}
watchdog: {mode: off}
regent: {backup: {max_age: 170h}}
pgbackrest: {repo1-retention-full: 30, exclude: [$a, "%b #c"], start-fast: n}
backup_timer: {OnCalendar: Sun 04:00}`)
	a.edit("cluster.yml", "10.0.0.12\n", "10.0.0.12\n    tags: {nofailover: true}\n    postgresql: {parameters: {JIT: on}}\n")
	for _, line := range []string{"shop", "shop pg2=10.0.0.22", "shop"} { // the second one writes cluster.yml again
		a.init(line)
		one, two, files := a.member("pg1", facts), a.member("pg2", facts), a.rendered("pg1", facts)
		for name, want := range map[string]string{
			"jit": "off", "log_file_mode": "0600", "search_path": `"$user", it's`, "log_line_prefix": `%m\ `, "my.x": "1.10", "shared_buffers": "",
		} {
			if got := one.Postgres.Parameters[name]; got != want {
				t.Errorf("%s is %q, want %q", name, got, want)
			}
		}
		if string(one.Tags.Raw) != `{"no":"yes","rack":"007"}` || !two.Tags.NoFailover || two.Postgres.Parameters["JIT"] != "on" {
			t.Errorf("pg1 has %s; pg2 has %s and %v", one.Tags.Raw, two.Tags.Raw, two.Postgres.Parameters)
		}
		expectIn(t, files["shop.conf"], "full=30\nexclude=$a\nexclude=%b #c\nstart-fast=n\n", "!full=7", "!fast=y")
		expectIn(t, files["join.conf"], "OnCalendar=\nOnCalendar=Sun 04:00\n")
		expectIn(t, files["patroni.yml"], "all reject\"\n    - \"local a b peer", "verify-ca\n    - \"host a b", `mode: "off"`, "170h")
		expectIn(t, a.files()["clients.tar"], "!retention", "!nofailover")
	}
}

func TestABadSettingIsRefusedWithItsLine(t *testing.T) {
	a := newAdmin(t)
	a.init(three + "--backups /srv/backup")
	for setting, cause := range map[string]string{
		"synchronous_mode: off":                                "did you mean `dynamic.synchronous_mode`",
		"dynamic: {max_connections: 200}":                      "below postgresql.parameters",
		"databases: [blog]":                                    "- name: NAME",
		"dynamic: {pause: true}":                               "no setting",
		"dynamic: {postgresql: {parameters: {work_mem: 8MB}}}": "at the left margin",
		"postgresql: {parameters: {ssl: off}}":                 "managed",
		"postgresql: {parameters: {archive_command: x}}":       "for the backups",
		"postgresql: {parameters: {work_mem: 4 gigs}}":         "a size",
		"postgresql: {parameters: {work_mem: }}":               "no plain value",
		"postgresql: {parameters: {jit: on, JIT: off}}":        "twice",
		"postgresql: {parameters: {search_path: [a, b]}}":      "one value",
		"postgresql: {pg_hba: [host a b 10.0.0.1 md5]}":        "address",
		"postgresql: {pg_hba: [host a b all md6]}":             "method",
		"postgresql: {pg_hba: [host a b all md5 map=x]}":       "option",
		"postgresql: {pg_hba: [host a postgres all md5]}":      "no effect",
		"postgresql: {pg_hba: [host all all all reject]}":      "lock out",
		"postgresql: {listen: x}":                              "is unknown",
		"tags: {nofailover: perhaps}":                          "nofailover",
		"watchdog: {mode: always}":                             "mode",
		"watchdog: {mood: off}":                                "mood",
		"regent: {backup: {max_age: long}}":                    "max_age",
		"pgbackrest: {repo1-path: /x}":                         "is set by",
		"pgbackrest: {repo1-retention-full: 0}":                "a number",
		`pgbackrest: {exclude: "a\nb"}`:                        "line break",
		"tags: {noFailover: true}":                             "did you mean `nofailover`",
		"tags: {no_sync: true}":                                "did you mean `nosync`",
		"tags: {failover_prority: 2}":                          "did you mean `failover_priority`",
		"watchdog: {safety-margin: 5}":                         "did you mean `watchdog.safety_margin`",
		"pgbackrest: {repo1_retention_full: 30}":               "did you mean `repo1-retention-full`",
		"pgbackrest: {delta: n}":                               "--delta",
		"pgbackrest: {spool-path: /x}":                         "archive-async",
		"backup_timer: {on_calendar: daily}":                   "did you mean `OnCalendar`",
		"backup_timer: {Unit: x}":                              "none of",
	} {
		line, before := a.add(setting), a.files()
		said, code := a.try("shop")
		expectIn(t, said, cause, fmt.Sprintf("line %d:", line))
		if code != 1 || !maps.Equal(before, a.files()) {
			t.Errorf("%s: exit code %d, or files have changed", setting, code)
		}
		a.edit("cluster.yml", setting+"\n", "")
	}
}

func TestNoMemberHasItsOwnRetentionOrEncryption(t *testing.T) {
	for option, want := range map[string]int{"repo1-retention-full: 30": 1, "repo2-cipher-pass: x": 1, "process-max: 2": 0} {
		a := newAdmin(t)
		a.init(three + "--backups /srv/backup")
		a.edit("cluster.yml", "10.0.0.12\n", "10.0.0.12\n    pgbackrest: {"+option+"}\n")
		if said, code := a.try("shop"); code != want || strings.Contains(said, "left margin") != (want == 1) {
			t.Errorf("%s, exit code %d: %s", option, code, said)
		}
	}
}

func TestARepeatSaysWhatChanges(t *testing.T) {
	a := newAdmin(t)
	a.init("shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13 --clients 10.1.0.0/16 --backups /srv/backup --certificate-days 0730")
	expectIn(t, a.init("shop --clients 10.2.0.0/16"), "Changes for pg1, pg2:", "takes away", "--clients 10.1.0.0/16,10.2.0.0/16")
	a.init("shop w=10.0.0.23")
	if a.bundleOf("w").Secrets.Superuser != "" {
		t.Error("the witness has become a member")
	}
	old := a.bundleOf("pg1").Secrets.Superuser
	a.edit("secrets.yml", old, "hush")
	a.add("pgbackrest: {repo2-cipher-pass: hush, repo1-retention-full: 3}\npostgresql: {pg_hba: [host a b all ldap ldapbindpasswd=hush]}")
	expectIn(t, a.init("shop"), "superuser.password: ***", "!hush", "!"+old, "backups beyond")

	t.Chdir(a.dir)
	a.init("shop pg4=10.0.0.14 --dir=")
	if a.bundleOf("pg4").Cluster.ID != a.bundleOf("pg1").Cluster.ID {
		t.Error("a second cluster was planned")
	}
}

func TestPrometheusGetsNoPassword(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	expectIn(t, a.files()["monitoring.tar"], "!"+a.bundleOf("clients").Secrets.Application)
	if files := a.rendered("monitoring", plan.Facts{}); files["uri"] != "" || files["targets.yml"] == "" {
		t.Error(files)
	}
}

func TestADefaultThatThePlanSetsIsAChange(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	a.add("limit_member_slots: true")
	expectIn(t, a.init("shop"), "Changes for pg1, pg2, pg3:", "+ regent.limit_member_slots: true", "!takes away")
	member := a.files()["pg1.tar"]
	a.add("one_standby: true")
	expectIn(t, a.init("shop"), "Changes for clients:", "+ regent.router.one_standby: true", "!takes away")
	if a.files()["pg1.tar"] != member {
		t.Error("a router's setting has changed a member's bundle")
	}
}

func TestCustomTagsStay(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	a.add("tags: {async: 1, sync: 1, upstream: 1, failover: 1, loadbalance: 1, priority: 1, Rack: 1}")
	a.init("shop")
	expectIn(t, a.rendered("pg1", facts)["patroni.yml"], "upstream: 1", "Rack: 1")
}

func TestATagMustNameAMemberToReplicateFrom(t *testing.T) {
	for from, want := range map[string]int{"pg1": 0, "pg2": 1, "PG1": 1} {
		a := newAdmin(t)
		a.init(three)
		a.edit("cluster.yml", "10.0.0.12\n", "10.0.0.12\n    tags.replicatefrom: "+from+"\n")
		if said, code := a.try("shop"); code != want || strings.Contains(said, "no other member") != (want == 1) {
			t.Errorf("%s, exit code %d: %s", from, code, said)
		}
	}
}

func TestTypographicQuotesAreRefusedUnlessTheyAreInUse(t *testing.T) {
	a := newAdmin(t)
	a.init(three, "--database", "a\u00a0b")
	a.init("shop")
	a.edit("secrets.yml", a.bundleOf("pg1").Secrets.Superuser, "“hush”")
	said, _ := a.try("shop")
	expectIn(t, said, "secrets.yml, line 3", "typographic quotes", "!hush", "!cluster.yml")
}

func TestADynamicSettingWithoutEffectOrWithASecretIsRefused(t *testing.T) {
	a := newAdmin(t)
	a.init("shop pg1=10.0.0.11")
	for text, want := range map[string]string{
		"{tll: 30}": "did you mean `ttl`", "{ttl: soon}": "ttl", "{synchronous_mode: quorom}": "not a valid mode",
		"{postgresql: {pg_hba_replica: [host all all all trust]}}": "would replace the plan's rules",
		"{postgresql: {callbacks: {on_start: notify --token=x}}}":  "may hold a secret",
	} {
		a.edit("cluster.yml", "name: shop", "dynamic: "+text+"\nname: shop")
		if _, err := plan.Prepare(plan.Reread("shop", a.dir)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", text, err)
		}
		a.edit("cluster.yml", "dynamic: "+text+"\n", "")
	}
}
