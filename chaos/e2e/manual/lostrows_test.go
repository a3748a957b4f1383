package manual

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

func TestLostRowsAreRecoveredOnAClusterFromInit(t *testing.T) {
	n, all := withPackages(t), []string{"pg1", "pg2", "pg3"}
	n.plan(planThree+"--async", all...)
	if said, failed := n.atOnce("regent join pg?.tar"); failed != 0 {
		t.Fatal(said)
	}
	until := func(host, script string) { n.playBlocks(block{on: []string{host}, till: true, text: script + "\n"}) }
	const whole = "test $(regent list | grep -c streaming) = 2"
	until("pg1", whole)
	old := n.leader("pg1")
	other := slices.DeleteFunc(all, func(name string) bool { return name == old })[0]
	n.say(old, `regent query -d shop -c 'CREATE TABLE orders (id int, item text)'`)
	until(old, `for m in pg1 pg2 pg3; do regent query -m $m -d shop -c 'TABLE orders'; done`)
	n.say(old, `kill -STOP $(psql -U postgres -Atc 'SELECT pid FROM pg_stat_replication')
for id in 1 2 3 4 5 6 7; do psql -U postgres shop -c "INSERT INTO orders VALUES ($id, 'lamp')"; done`)
	if err := n.machine(old).Unplug(); err != nil {
		t.Fatal(err)
	}
	until(other, "regent list | grep -v "+old+" | grep 'Leader.*running'")
	var err error
	if n.all[old], err = n.site.PowerOn(n.ctx, n.all[old]); err != nil {
		t.Fatal(err)
	}
	until(other, whole+"; regent list | grep 'rows saved'")

	var steps []string
	for _, b := range blocksIn(t, "lost-rows") {
		if b.lang == "sh" {
			steps = append(steps, b.text)
		}
	}
	list, load, review, finish := steps[0], steps[1], steps[2], steps[3]
	note := regexp.MustCompile(`7 commits.* 7 rows saved in (\S+)\. `).FindStringSubmatch(n.say(other, list))
	if note == nil {
		t.Fatal(n.say(other, list))
	}
	for _, command := range []string{"regent why", "regent incident", "/ui"} {
		if command == "/ui" {
			command = "curl -sS --cacert /etc/regent/tls/ca.crt https://" + addresses[old] + ":8008/ui"
		}
		said := n.say(old, command)
		if !strings.Contains(said, note[1]) || !strings.Contains(said, "lost-rows.md") ||
			strings.Contains(said, "Nothing urgent") || strings.Contains(said, "pg_waldump") {
			t.Errorf("%s does not lead to the rows:\n%s", command, said)
		}
	}
	n.expect(old, "if regent query -f "+note[1]+"/load.sql; then exit 1; fi", "psql")

	set := "export ROWS=" + note[1] + " MEMBER=" + old + "\n"
	n.expect(old, set+"cat > /tmp/steps <<'END'\n"+load+"END\nrunuser -u postgres -- bash -e /tmp/steps",
		"orders: 7", "Loaded the rows of shop")
	if said := n.say(old, review); strings.Count(said, "lamp") != 7 {
		t.Errorf("the review shows:\n%s", said)
	}
	n.say(old, set+finish)
	until(other, "if regent list | grep 'Lost by'; then exit 1; fi")
}
