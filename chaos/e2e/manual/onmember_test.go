package manual

import "testing"

// onTerminal starts a shell in tmux. see waits for a text on its screen, and press types.
const onTerminal = `tmux new-session -d -x 150 -y 100 bash
trap 'tmux capture-pane -p; tmux kill-server' EXIT
see() { until tmux capture-pane -p | grep -qF -- "$1"; do test $SECONDS -lt 90; sleep 0.1; done; }
press() { tmux send-keys "$@"; }
`

func TestDailyCommandsWorkBesideThePlan(t *testing.T) {
	n := withPackages(t)
	n.say("admin", planThree+"--backups /srv/backup; "+applyShop)
	n.expect("admin", "regent list shop; cd shop; regent why; regent --on pg3 doctor || true", "Leader", "On pg1:")
	n.await("admin", "regent list -f tsv | grep -q 'pg2.*Leader' || regent switchover --candidate pg2 --force")
	n.expect("admin", "TZ=Asia/Tokyo regent backup; regent backup --list", "On pg2:", "full")

	n.say("admin", `echo 'CREATE TABLE hello (id int);' > make.sql; regent psql -d shop -1 -f make.sql
seq 500000 > rows; regent psql -d shop -c 'COPY hello FROM STDIN' < rows
regent psql -d shop -c 'COPY (TABLE hello ORDER BY 1) TO STDOUT' | cmp - rows`)
	n.exits(3, "echo 'SELECT 1/0' | regent psql -v ON_ERROR_STOP=1", "division by zero")
	n.exits(1, "timeout --preserve-status --foreground -s INT 3 regent psql -c 'SELECT pg_sleep(60)'", "canceling statement")
	n.expect("admin", `export TZ=Asia/Tokyo; at=$(date '+%F %T'); sleep 1; regent query -d shop -c 'DELETE FROM hello'
regent restore --to-time "$at" --into /var/tmp/copy; regent restore --to-time "$at" --force
regent query -d shop -c 'SELECT count(*) FROM hello'`, "On pg1:", "500000")

	n.playBlocks(block{do: "old-server", args: []string{"pg4"}})
	n.expect("admin", "PGPASSWORD=any regent import postgresql://former@10.0.0.14/shop --into moved --owner shop --force", "moved")

	// The jump host and sudo ask for passwords, and the login's shell is not bash.
	n.say("pg2", "echo 'ops ALL=(ALL) ALL' > /etc/sudoers.d/ops; echo ops:open-sesame | chpasswd; chsh -s /bin/dash ops")
	n.say("admin", `mv ~ops/.ssh ~ops/keys; echo ops:jump-word | chpasswd
echo 'PasswordAuthentication yes' > /etc/ssh/sshd_config.d/00-test.conf; systemctl reload ssh`)
	n.expect("admin", onTerminal+`press 'regent --on pg2 psql; echo "first $?."' Enter
see 'Password for sudo'; press open-sesame Enter; see 'postgres=#'
press 'SELECT pg_sleep(60) \g' Enter; sleep 1; press C-c; see 'canceling statement'
tmux resize-window -x 123; sleep 0.5; press '\! stty size' Enter; see '100 123'; press C-d; see 'first 0.'
press 'regent switchover; echo "second $?."' Enter; see 'Primary [pg'; press C-c; see 'second 1.'
press 'clear; regent apply shop --check; echo "third $?."' Enter
for question in 1 2; do
	until last=$(tmux capture-pane -p | grep . | tail -1) && [[ $last = *assword* && $last != "${answered:-}" ]]; do
		test $SECONDS -lt 90; sleep 0.1
	done
	answered=$last
	if [[ $last = *sudo* ]]; then press open-sesame Enter; else sleep 17; press jump-word Enter; fi
done
see third; if journalctl -u ssh | grep Failed; then exit 1; fi`, "third 0.")

	n.playBlocks(block{do: "unplug", args: []string{"pg1"}})
	n.say("pg2", "echo 'ops ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ops")
	n.expect("admin", "timeout 14 regent list", "pg2")
}
