package plan

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestEachSpellingGivesTheSameDescription(t *testing.T) {
	for text, plain := range map[string]string{
		"regent.backup.max_age: 8d":                               "regent: {backup: {max_age: 8d}}",
		"tags.a: 1\ntags: {b: 2}\ntags.c.d: 3":                    "tags: {a: 1, b: 2, c.d: 3}",
		"postgresql.parameters.auto_explain.log_analyze: on":      "postgresql: {parameters: {auto_explain.log_analyze: on}}",
		"hosts: [{name: 007, voter: y, postgresql.pg_hba: [a]},]": "hosts: [{name: '007', voter: true, postgresql: {pg_hba: [a]}}]",
		"standby_of.ports.rest: '8008'\nports.raft: 2_222.0":      "standby_of: {ports: {rest: 8008}}\nports: {raft: 2222}",
		"tags: &all {a: 1}\nhosts: [{tags: {b: 2, <<: *all}}]":    "tags: {a: 1}\nhosts: [{tags: {b: 2, a: 1}}]",
		"\ufeff---\r\nname: shop\r\ntags:\r\n---\r\n# the end":    "name: shop",
		"names:\n  - a\n  -\nlimit_member_slots: Off":             "names: [a]\nlimit_member_slots: false",
	} {
		var got, want Cluster
		if err := yaml.Unmarshal([]byte(plain), &want); err != nil {
			t.Fatal(err)
		}
		if err := Decode([]byte(text), &got); err != nil || string(Encode("", got)) != string(Encode("", want)) {
			t.Errorf("%q is read as\n%s%v", text, Encode("", got), err)
		}
	}
}

func TestEveryTextIsReadAsItWasWritten(t *testing.T) {
	for _, text := range []string{
		"0600", "1:30", "null", "no", "=", "<<", "!a", "*a", "a: b #c", "a\nb\n", "\n a", "caf\xe9", "a\u00a0b", "“a”",
	} {
		var got Secrets
		if err := Decode(Encode("", Secrets{REST: text}), &got); err != nil || got.REST != text {
			t.Errorf("%q is read as %q: %v", text, got.REST, err)
		}
	}
}

func TestAMistakeIsExplained(t *testing.T) {
	for text, want := range map[string]string{
		"name: a\nbackup_timer:\n  OnCalendar: *-*-* 04:00:00": "line 3, column 15: not readable as YAML: an alias without an anchor — quote",
		"name: a\nhosts:\n  - name: a\n   address: b":          "line 4, column 4: not readable as YAML",
		"tags:\n\ta: b":                               "indent with spaces, not tabs",
		"name:a\nid: b":                               "a plain space follows each colon",
		"hosts:\n  - adress: a":                       "line 2: hosts.adress is unknown — did you mean `hosts.address`?",
		"hosts:\n  - nofailover: true":                "did you mean `hosts.tags.nofailover`? Check the indentation",
		"Backup-Timer.OnCalendar: daily":              "did you mean `backup_timer.OnCalendar`?",
		"postgresql:\n  work_mem: 8MB":                "did you mean `postgresql.parameters.work_mem`?",
		"postgresql:\nparameters: {a: b}":             "did you mean `postgresql.parameters`?",
		"postgresql:\n  parameters:\n    pg_hba: [a]": "did you mean `postgresql.pg_hba`?",
		"regent.limit_member_slots: true":             "did you mean `limit_member_slots`?",
		"regent: {router: {one_standby: true}}":       "did you mean `one_standby`?",
		"pgbackrest:\ncompress-type: zst":             "line 2: compress-type stands beside `pgbackrest:`, not under it",
		"creation: {colour: red}":                     "the keys here are database, user, locale, async",
		"clients: 10.0.0.0/24":                        "clients is a single value, not a list",
		"tags: [a]":                                   "tags is a list, not a mapping",
		"name: {a: b}":                                "name is a mapping, not a single value",
		"hosts: [{voter: perhaps}]":                   "hosts.voter is invalid — write true or false",
		"certificate_days: 1.000":                     "write a whole number",
		"ports: {rest: 08008}":                        "without a leading zero",
		"tags: {a: 1}\ntags: {b: 2}":                  "line 2: tags is set twice",
		"tags: {a: 1}\ntags.a: 2":                     "line 2: tags.a is set twice",
		"name: a\n---\n---\nname: b":                  "a second YAML document",
		"# nothing":                                   "it is empty",
	} {
		if err := Decode([]byte(text), new(Cluster)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: want %q, got %v", text, want, err)
		}
	}
}

func TestNoMessageHasASecret(t *testing.T) {
	for _, text := range []string{
		"rest: !hush", "rest: !!hush", "rest: *hush", "rest: @hush", "rest: [hush]", "rest: {hush}", "rest: hush: x", "rest: 'hush", "hush",
		"rest:hush", "{rest:hush}", "{rest=hush}", "{rest hush}", "rest: hush\nrest: hush", "rets: hush", "rest: &hush [*hush]",
	} {
		if err := Decode([]byte(text), new(Secrets)); err == nil || strings.Contains(err.Error(), "hush") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestALimitIsNamed(t *testing.T) {
	long := "name: &a " + strings.Repeat("x", 200<<10)
	for limit, text := range map[string]string{
		"200000 values": "names: [" + strings.Repeat("a,", 210_000) + "]",
		"16 MB":         long + "\nnames: [" + strings.Repeat("*a,", 2000) + "]",
		"1 MB":          strings.Repeat(" ", 2<<20),
		"20000 values":  "names: [" + strings.Repeat("a,", 20_000) + "]",
		"512 kB":        long + "\nnames: [*a, *a]",
		"500 hosts":     "hosts: [" + strings.Repeat("{},", 501) + "]",
	} {
		if err := Decode([]byte(text), new(Cluster)); err == nil || !strings.Contains(err.Error(), "than "+limit) {
			t.Errorf("want %s: %.200v", limit, err)
		}
	}
}
