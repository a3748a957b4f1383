package manual

import (
	"fmt"
	"strings"
	"testing"
)

const applyShop = "regent apply shop --yes "

// applied returns three members and app that `regent apply` has set up, with a writer.
func applied(t *testing.T) *network {
	t.Helper()
	n := withPackages(t)
	n.expect("admin", planThree+"--backups /srv/backup --app-hosts 10.0.0.20; "+applyShop, "The cluster shop is as planned.")
	n.say("app", asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'\n"+writer)
	n.awaitWrites()
	return n
}

// exits runs a command on admin, which must end with this code and say some texts.
func (n *network) exits(code int, command string, texts ...string) {
	n.Helper()
	n.expect("admin", command+" && echo 'exit code 0.' || echo \"exit code $?.\"", append(texts, fmt.Sprintf("exit code %d.", code))...)
}

// interrupt starts apply, and runs a script as soon as it has printed a text. The run must then fail. $run is its process group.
func (n *network) interrupt(options, at, script string) {
	n.Helper()
	n.expect("admin", `set -m; : > said; `+applyShop+options+` >> said 2>&1 & run=$!
until grep -qF '`+at+`' said; do kill -0 $run || { cat said; exit 1; }; sleep 0.01; done
`+script+`
if wait $run; then cat said; exit 1; fi; cat said`)
}

const ctrlC = "kill -INT -- -$run"

func (n *network) expectNoSecretLeft(hosts ...string) {
	n.Helper()
	secrets := n.say("admin", "sed -n 's/^[a-z_]*: //p' shop/secrets.yml")
	for _, name := range hosts {
		n.await(name, "! pgrep -f 'regent apply-hos[t]'")
		n.say(name, "cat > /dev/shm/secrets <<END\n"+secrets+`END
if journalctl --no-pager | grep -Ff /dev/shm/secrets; then exit 1; fi
if grep -rlsFf /dev/shm/secrets -D skip /run/regent* /home /var/log /var/lib/postgresql/*/*.regent/*.log | grep .; then exit 1; fi
test -z "$(find /root /home /run /var/tmp /etc/regent* -maxdepth 2 -name '*.tar' -o -name regent-join)"`)
	}
}

func TestApplyIsInterruptedAndRunAgain(t *testing.T) {
	n := withPackages(t)
	n.say("admin", planThree+"--backups /srv/backup --app-hosts 10.0.0.20")
	n.exits(3, "regent apply shop --check", "Changes on pg1, pg2, pg3:\n  set up a member")
	n.exits(1, "regent apply shop < /dev/null", "add --yes")
	n.say("pg1", "test ! -e /etc/regent/patroni.yml")
	n.interrupt("", "[2/4]", ctrlC)
	n.interrupt("", "Waiting for the first backup", "pkill -KILL -P $run ssh")
	n.expect("admin", applyShop+"; regent apply shop --check", "The cluster shop is as planned.")
	n.say("app", asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'\n"+writer)
	n.awaitWrites()

	n.say("admin", `sed -i -E 's/^(application|superuser): .*/\1: second-\1/; s/^replication: .*/replication: zweites-Paßwort/' shop/secrets.yml`)
	n.say("admin", "echo 'postgresql: {parameters: {log_statement: all}}' >> shop/cluster.yml")
	n.exits(3, "regent apply shop --check", "Change the password of postgres, shop, replicator", "password: ***")
	n.interrupt("", "[1/4]", "kill -KILL -- -$run")
	n.interrupt("", "[2/", ctrlC)
	n.expect("admin", applyShop+"> said; cat said; regent apply shop --check; ! grep -e second- -e zweites said", "is as planned.")
	n.awaitWrites()
	n.expectNoSecretLeft("pg1", "pg2", "pg3", "app")

	n.undisturbed(func() {
		for _, at := range []string{"[2/4]", "Round 2 of 3", "[3/", "Round 3 of 3"} {
			n.interrupt("--rotate", at, ctrlC)
		}
		n.expect("admin", "cp shop/ca.crt new; "+applyShop+"--rotate; cmp shop/ca.crt new; regent apply shop --check", "Finish the last round")
	})

	const patch = "--patch 'echo begun >> patched; sleep 3; echo ended >> patched'"
	before := n.say("pg1", "regent history -f tsv | wc -l")
	n.interrupt(patch, "Running the command", "sleep 1; "+ctrlC)
	n.interrupt(patch, "is back after", ctrlC)
	n.expect("admin", applyShop+patch, "Go on with the patch day", "is as planned.")
	n.say("pg1", "test $(regent history -f tsv | wc -l) = $(("+before+"+ 1))")
	runs := ""
	for _, name := range []string{"pg1", "pg2", "pg3"} {
		runs += n.say(name, "cat patched; test $(journalctl --list-boots -q | wc -l) -le 2")
	}
	if want := strings.Repeat("begun\nended\n", 4); runs != want {
		t.Errorf("the command has run as\n%s", runs)
	}
	n.awaitWrites()
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}

func TestApplyNamesWhatKeepsItFromAHost(t *testing.T) {
	n := applied(t)
	const network = "regent init shop --clients 10.0.0.0/24,10.%d.0.0/16 > /dev/null; "
	n.say("admin", fmt.Sprintf(network, 1)+"cp .ssh/known_hosts known; sed -i '/^10.0.0.11 /d' .ssh/known_hosts")
	n.exits(1, applyShop, "pg1 cannot be reached: Host key verification failed", "Nothing was changed")
	n.say("admin", "cp known .ssh/known_hosts")

	n.say("pg2", "echo 'ops ALL=(ALL) ALL' > /etc/sudoers.d/ops; echo ops:open-sesame | chpasswd")
	n.exits(1, applyShop, "pg2 asks for sudo's password")
	n.expect("admin", `tmux new-session -d -x 200 -y 100 'regent apply shop; echo "exit code $?."; sleep 60'
answer() { until [ "$(tmux capture-pane -p | grep -cF "$1")" = "${3:-1}" ]; do test $SECONDS -lt 90; sleep 0.1; done; tmux send-keys "$2" Enter; }
trap 'tmux capture-pane -p; tmux kill-server' EXIT
answer 'Password for sudo on 10.0.0.12:' wrong; answer 'Password for sudo' open-sesame 2; answer 'Apply this?' y; answer 'exit code' ''
! tmux capture-pane -p | grep sesame`, "exit code 0.")
	n.say("pg2", "echo 'ops ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ops")

	// The first run waits at its question. A second one, from a copy of the directory, must not get past it.
	n.expect("admin", fmt.Sprintf(network, 2)+`cp -a shop copy; mkfifo answer; regent apply shop <> answer > first 2>&1 & run=$!
until grep -q 'Apply this' first; do sleep 0.1; done
if `+applyShop+`--dir copy; then exit 1; fi
regent apply shop --check || echo "exit code $?."
kill -STOP $run; `+applyShop+`--dir copy; kill -CONT $run; echo y > answer; if wait $run; then exit 1; fi
cat first; rm -r shop; mv copy shop`,
		"another `regent apply` is working there", "exit code 3.", "is as planned.", "the connection was lost")

	standby := "pg2"
	if n.leader("pg1") == standby {
		standby = "pg3"
	}
	if err := n.machine(standby).Unplug(); err != nil {
		t.Fatal(err)
	}
	n.say("admin", fmt.Sprintf(network, 3)+"true")
	n.exits(1, "regent apply shop --check", standby+" cannot be reached")
	n.exits(1, applyShop+"--rotate --skip "+standby, "Round 1 of 3", "round 2 of replacing the authority would lock out "+standby)
	var err error
	if n.all[standby], err = n.site.PowerOn(n.ctx, n.all[standby]); err != nil {
		t.Fatal(err)
	}
	n.exits(0, applyShop+"--rotate", "Round 3 of 3")
	n.awaitWrites()
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}

func TestApplyHealsAPlanThatPostgresRefuses(t *testing.T) {
	n := withPackages(t)
	const (
		restore = "cp good.yml shop/cluster.yml; "
		badRule = "echo 'postgresql: {pg_hba: [hostssl shop reports 10.0.5.0/24 ldap ldapport=389]}' >> shop/cluster.yml; "
		noStart = "echo 'postgresql: {parameters: {superuser_reserved_connections: 5000}}' >> shop/cluster.yml; "
	)
	n.say("admin", planThree+"--app-hosts 10.0.0.20; cp shop/cluster.yml good.yml")
	n.exits(1, badRule+applyShop, "options PostgreSQL refuses", "Nothing was changed")
	n.exits(1, restore+noStart+applyShop, "journalctl -u regent")
	n.exits(0, restore+applyShop, "The cluster shop is as planned.")
	n.say("app", asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'\n"+writer)
	n.awaitWrites()

	n.exits(1, badRule+applyShop+"--restart", "options PostgreSQL refuses", "Nothing was changed")
	n.say("pg1", "! grep ldap /var/lib/postgresql/*/shop/pg_hba.conf")
	n.exits(1, restore+"echo 'postgresql: {parameters: {pg_stat_statements.track: most}}' >> shop/cluster.yml; "+applyShop,
		"refuses the value of pg_stat_statements.track", "has its former settings again")
	n.exits(1, restore+noStart+applyShop+"--restart", "must be less than max_connections", "no member that has it would start again")
	n.awaitWrites()
	n.exits(0, restore+applyShop+"--restart; regent apply shop --check", "The cluster shop is as planned.")
	n.awaitWrites()
	n.say("app", "systemctl stop writer")
	n.expectAllRows()
}
