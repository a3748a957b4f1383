package cli

import (
	"strings"

	"github.com/spf13/cobra"
)

// examples are command lines without the binary's name, which may be regent or patronictl. A test checks them against
// the commands' options.
const examples = `
agent /etc/regent/patroni.yml
agent --check /etc/regent/patroni.yml  # would it start?
apply shop
apply shop --check  # from cron
apply shop --restart  # after you have changed shared_buffers in shop/cluster.yml
apply shop --patch 'apt-get update && apt-get -y upgrade'
apply shop --rotate  # replace the authority
backup
backup --if-overdue  # from your own scheduler, every hour
backup --record backup-host.yml  # after a backup that another host has made
config explain work_mem
config generate --sample patroni.yml
config generate --dsn "host=10.0.0.11 user=postgres" patroni.yml  # from a server that runs
config validate /etc/regent/patroni.yml
dcs import -c new.yml --from old.yml
dcs move
dcs move --status
demo --exit
demote-cluster --host 10.1.0.11,10.1.0.12 --port 5432
doctor
doctor -f json --skip archiving,watchdog  # for monitoring
dsn
dsn --role replica
edit-config  # in an editor
edit-config --force -p work_mem=16MB -s ttl=20
edit-config --force -p work_mem=null  # back to the default
end-lease --leader pg1
failover --candidate pg2
flush shop switchover
flush shop pg2 restart --force
fsm graph -f dot
fsm table
history -f json
import postgresql://shop@old.example.com/shop --check
import postgresql://shop@old.example.com/shop
import postgresql://shop@old.example.com/shop --cut-over
import postgresql://shop@old.example.com/shop --dump --owner shop  # for a small database
init shop pg1=10.0.0.11 pg2=10.0.0.12 pg3=10.0.0.13 --clients 10.0.0.0/24 --backups /srv/backup
init shop pg4=10.0.0.14  # add a host
init shop --renew
join pg1.tar
join --restore pg1.tar  # after all hosts were lost
journal replay
journal show -n 20
journal show --since 03:00 --until 03:30
journal verify
list
list -w 1  # again every second
list shop -f json -d etcd3://10.0.0.11:2379  # without a file
pause --wait
promote-cluster
query -c "SELECT * FROM pg_stat_replication" --format pretty
query --role replica -U app --password -d orders -f report.sql
query -w 1 -c "SELECT inet_server_addr()"  # who is the primary, every second
raft member add 10.0.0.14:2222
raft member list
raft member remove pg3
raft recover -c /etc/regent/patroni.yml
reinit shop pg3 --wait
reload shop --force
remove --member pg3  # its machine is gone
remove --pooler 'app1 /var/run/postgresql:6432'  # its host is gone
remove shop  # the whole cluster
restart shop --pending --force  # where a changed parameter needs it
restart shop pg2 --scheduled 2030-01-31T03:00
resume --wait
router /etc/regent-clients/shop/router.yml
show-config
slots
slots --acknowledge orders  # its consumer was loaded afresh
switchover  # asks to whom, and when
switchover --candidate pg2 --force
switchover --site west --force
switchover --scheduled 2030-01-31T03:00 --force
topology
upgrade /etc/regent/patroni.yml
version shop  # of every member
why
why --member pg2 --at 10m  # ten minutes ago
witness /etc/regent/witness.yml
`

// addExamples sets the examples of a command that has none of its own.
func addExamples(cmd *cobra.Command) {
	if cmd.Example != "" || cmd.HasSubCommands() {
		return
	}
	program, path, _ := strings.Cut(cmd.CommandPath(), " ")
	var own []string
	for line := range strings.SplitSeq(examples, "\n") {
		if strings.HasPrefix(line+" ", path+" ") {
			own = append(own, "  "+program+" "+line)
		}
	}
	cmd.Example = strings.Join(own, "\n")
}
