package manual

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// adminsSSH is the reader's own configuration. pg2 refuses root, and pg3 is behind a jump host. That is admin's own sshd,
// so that pg3 can be reached whichever other host is down.
const adminsSSH = `mkdir -p .ssh
ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519
touch .ssh/known_hosts
cat > .ssh/config <<END
Host 10.0.0.12
  User ops
Host 10.0.0.13
  ProxyJump ops@10.0.0.40
END`

// logins lets the owner of $key in: as ops, who may use sudo without a password, and on all hosts but pg2 as root.
const logins = `useradd --create-home --shell /bin/bash ops
echo 'ops ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/ops
install -d -m 700 -o ops ~ops/.ssh
echo "$key" > ~ops/.ssh/authorized_keys
if [ "$(hostname)" != pg2 ]; then mkdir -p .ssh; echo "$key" > .ssh/authorized_keys; fi
cat /etc/ssh/ssh_host_ed25519_key.pub`

// letAdminIn does for a new host what its owner would: it installs admin's key there, and notes the host's key on admin,
// in place of that of a former host with this address. When admin itself is new, it does so for all hosts.
func (n *network) letAdminIn(name string) {
	n.Helper()
	if n.all["admin"] == nil {
		return
	}
	if name == "admin" {
		n.say("admin", adminsSSH)
	}
	key := strings.TrimSpace(n.say("admin", "cat .ssh/id_ed25519.pub"))
	for other, m := range n.all {
		if other == name || name == "admin" {
			hostKey := strings.TrimSpace(n.say(other, "key='"+key+"'\n"+logins))
			n.say("admin", "sed -i '/^"+m.Address+" /d' .ssh/known_hosts; echo '"+m.Address+" "+hostKey+"' >> .ssh/known_hosts")
		}
	}
}

func TestAdminReachesTheHostsAlsoAfterARebootOrAReplacement(t *testing.T) {
	testset.OnlyAll(t)
	n := newNetwork(t)
	for _, name := range []string{"pg1", "admin", "pg2", "pg3"} {
		n.machine(name)
	}
	const ssh = "ssh -o BatchMode=yes -o ConnectTimeout=2 "
	n.expect("admin", ssh+"10.0.0.11 'echo $USER@$(hostname)'", "root@pg1")
	n.expect("admin", ssh+"10.0.0.12 'echo $USER is $(sudo -n whoami)'; ! "+ssh+"root@10.0.0.12 true", "ops is root", "Permission denied")
	n.expect("admin", ssh+"10.0.0.13 hostname; journalctl -u ssh", "pg3", "Accepted publickey for ops")

	n.expect("admin", `boot() { `+ssh+`10.0.0.12 cat /proc/sys/kernel/random/boot_id; }
for round in 1 2; do
	before=$(boot)
	`+ssh+`10.0.0.12 "echo $round >> kept; sudo systemctl reboot" || true
	until now=$(boot) && [ "$now" != "$before" ]; do test $SECONDS -lt 120; sleep 0.2; done
done`)
	n.expect("pg2", "cat ~ops/kept", "1\n2\n")

	n.say("admin", "cp .ssh/known_hosts former")
	n.playBlocks(block{do: "unplug", args: []string{"pg1"}})
	n.machine("pg1")
	n.say("admin", ssh+"10.0.0.11 true")
	n.expect("admin", "! "+ssh+"-o UserKnownHostsFile=former 10.0.0.11 true", "Host key verification failed")
}
