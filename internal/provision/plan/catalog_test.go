package plan_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

func described(t *testing.T, text string) plan.Cluster {
	t.Helper()
	c := plan.New("shop", "id")
	if err := plan.Decode([]byte("hosts: [{name: pg1, address: 10.0.0.11}]\n"+text), &c); err != nil {
		t.Fatal(err)
	}
	return c
}

func TestAFaultyCatalogIsRefused(t *testing.T) {
	for text, cause := range map[string]string{
		"databases: [{owner: a}]":                              "needs a name",
		"databases: [{name: " + strings.Repeat("é", 32) + "}]": "63 bytes",
		"databases: [{name: a, readers: ['b ']}]":              "a space",
		"databases: [{name: template1, owner: a}]":             "reserved",
		"databases: [{name: a, owner: postgres}]":              "reserved",
		"databases: [{name: a, readers: [replicator]}]":        "reserved",
		"users: [{name: pg_monitor}]":                          "reserved",
		"users: [{name: regent_plan}]":                         "reserved",
		"databases: [{name: a}, {name: a}]":                    "twice",
		"users: [{name: a}, {name: a}]":                        "twice",
		"databases: [{name: a, readers: [b, b]}]":              "twice",
		"databases: [{name: a, readers: [a]}]":                 "its owner among",
		"databases: [{name: shop, owner: b}]":                  "leave its owner out",
		"databases: [{name: a, extensions: [../x]}]":           "invalid extension",
		"users: [{name: a, connection_limit: 0}]":              "not between",

		"users: [{name: a, settings: {Role: b}}]":                   "line 2: users.settings.Role would let",
		"users: [{name: a, settings: {work_men: 1MB}}]":             "no parameter",
		"users: [{name: a, settings: {search_path: [a, b]}}]":       "takes one value",
		"users: [{name: a, settings: {synchronous_commit: local}}]": "lose",

		"databases: [{name: a, extensions: [pg_cron]}, {name: b, extensions: [pg_cron]}]":                  "only one database",
		"databases: [{name: a, extensions: [pg_cron]}]\npostgresql: {parameters: {cron.database_name: b}}": "only one database",
	} {
		if err := described(t, text).Check(); !strings.Contains(fmt.Sprint(err), cause) {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestExtensionsGetTheirLibrariesInOrder(t *testing.T) {
	c := described(t, "databases: [{name: a, extensions: [pg_cron, pg_stat_kcache, pg_partman]},"+
		" {name: b, extensions: [citus, pg_stat_kcache]}]")
	if got := fmt.Sprint(c.Check(), c.Libraries()); got != "<nil> [citus pg_stat_statements pg_stat_kcache pg_cron]" {
		t.Error(got)
	}
	byHand := described(t, "").LibraryParameters([]string{"$libdir/pg_cron.so"})
	if c.LibraryParameters(c.Libraries()).Get(plan.CronDatabase) != "a" || len(byHand) != 1 || c.LibraryParameters(nil) != nil {
		t.Errorf("by hand, pg_cron gets %v", byHand)
	}
}
