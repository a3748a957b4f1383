package manual

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/internal/sandbox/testset"
)

// productionParts are the places that only TestFromBareHostsToProduction follows.
const productionParts = "restore#when-all-hosts-are-lost"

// carry copies bundles from admin to hosts, as a reader does with scp.
func (n *network) carry(names []string) error {
	for _, name := range names {
		source, target := "shop*/"+name+".tar", name+".tar" // a member is in one of the two clusters
		if name == "app" {
			source, target = "shop/clients.tar", "clients.tar"
		}
		if err := n.copy("admin", source, name, target); err != nil {
			return err
		}
	}
	return nil
}

func (n *network) moveDirectory(from string) error {
	n.say(from, "tar -c --remove-files -f directory.tgz shop")
	if err := n.copy(from, "directory.tgz", "admin", "directory.tgz"); err != nil {
		return err
	}
	n.say("admin", "rm -rf shop; tar -x -f directory.tgz")
	return nil
}

func (n *network) copy(from, source, to, target string) error {
	text, err := n.machine(from).Run(n.ctx, "base64 "+source)
	if err == nil {
		text, err = n.machine(to).Run(n.ctx, "base64 -d > "+target+" <<END\n"+text+"END")
	}
	if err != nil {
		return fmt.Errorf("copy %s: %w: %s", source, err, text)
	}
	return nil
}

// await repeats a script until it succeeds.
func (n *network) await(host, script string) {
	n.Helper()
	if err := n.run(block{on: []string{host}, till: true, text: script}); err != nil {
		n.Fatal(err)
	}
}

// writer inserts one row with each connection, as the application's user with verify-full. It notes the rows that were
// acknowledged, and the errors. The file active names the cluster.
const writer = `cat > writer <<'END'
for ((id = 1; ; id++)); do
	psql -q "$(cat /etc/regent-clients/$(cat active)/uri)" -c "INSERT INTO hello VALUES ($id)" 2>>errors && echo $id >> acknowledged
	sleep 0.1
done
END
touch errors acknowledged; echo shop > active
systemd-run --unit writer --same-dir bash writer`

const asApplication = `psql -At "$(cat /etc/regent-clients/shop/uri)" `

func (n *network) awaitWrites() {
	n.Helper()
	n.await("app", "test $(wc -l < acknowledged) -gt $(("+n.say("app", "wc -l < acknowledged")+"+ 5))")
}

func (n *network) expectAllRows() {
	n.Helper()
	said := n.say("app", "sort acknowledged > want; "+asApplication+"-c 'TABLE hello' | sort > have; comm -23 want have; wc -l < want")
	if fields := strings.Fields(said); len(fields) != 1 || fields[0] == "0" {
		n.Fatalf("these acknowledged rows are lost; the last number counts all: %v", fields)
	}
	n.Logf("all of %s acknowledged rows are there", strings.TrimSpace(said))
}

// undisturbed fails if work ends an open session, or fails a write.
func (n *network) undisturbed(work func()) {
	n.Helper()
	const session = asApplication + `-c "SELECT pid FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(3600)'" | grep .`
	n.say("app", `systemd-run --collect psql "$(cat /etc/regent-clients/shop/uri)" -c 'SELECT pg_sleep(3600)'`)
	n.await("app", session)
	before := n.say("app", "cat errors; "+session)
	work()
	n.awaitWrites()
	if after := n.say("app", "cat errors; "+session); after != before {
		n.Fatalf("errors and the open session were\n%s\nand are\n%s", before, after)
	}
	n.say("app", asApplication+`-c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(3600)'"`)
}

func (n *network) leader(asked string) string {
	n.Helper()
	return strings.TrimSpace(n.say(asked, `regent list -f tsv 2>/dev/null | awk -F '\t' '/\tLeader\t/ { print $2 }'`))
}

// backUp starts the nightly unit on some members, as their timers would. Exactly one of them has to make a backup.
func (n *network) backUp(members ...string) {
	n.Helper()
	const count = "runuser -u postgres -- pgbackrest --stanza=shop info | grep -cE '(full|diff) backup:'"
	before := n.say(members[0], count)
	for _, name := range members {
		n.say(name, "systemctl is-active regent-backup.timer; systemctl start regent-backup")
	}
	n.say(members[0], "test $("+count+") = $(("+before+"+ 1))")
}

// expectNoComplaint runs doctor on each member. It accepts only notes on what a simulated host lacks, and leaves out the
// disk, which is the test's own.
func (n *network) expectNoComplaint(members ...string) {
	n.Helper()
	for _, name := range members {
		n.await(name, "set -o pipefail; regent doctor --skip disks | tee /tmp/doctor; ! grep -e not-checked -e backup-missing /tmp/doctor")
		var report struct {
			Findings []struct{ Check, Level, Finding string }
		}
		said := n.say(name, "regent doctor --skip disks -f json")
		if err := json.Unmarshal([]byte(said), &report); err != nil || len(report.Findings) < 10 {
			n.Fatalf("%v: %s", err, said)
		}
		for _, f := range report.Findings {
			ofTheHost := f.Check == "watchdog" || f.Check == "clock" || strings.Contains(f.Finding, "you survive the loss of any one of")
			if f.Level != "ok" && !(f.Level == "note" && ofTheHost) {
				n.Errorf("doctor on %s: %+v", name, f)
			}
		}
	}
}

// laterPackage builds this tree as a later version than packages does.
func laterPackage(t *testing.T) (deb, version string) {
	t.Helper()
	dir, version := t.TempDir(), "99.0.0"
	if out, err := exec.CommandContext(t.Context(), "../../../scripts/packages.sh", version, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.deb")) // the pattern is valid
	return files[0], version
}

// One cluster goes through its whole life by the manual's commands, on hosts that have nothing installed. Nobody edits
// a file, and no acknowledged row is lost.
func TestFromBareHostsToProduction(t *testing.T) {
	long(t)
	testset.OnlyAll(t)
	later, version := laterPackage(t)
	n := newNetworkOn(t, bareSystem)
	members := []string{"pg1", "pg2", "pg3"}
	n.play("install#1-packages")
	begun := time.Now()
	n.play("install#2-plan-the-cluster")
	n.play("install#3-apply-the-plan")
	t.Logf("from init to three running members, a first backup and doctor's verdict: %.1f s", time.Since(begun).Seconds())
	n.play("install#4-connect")
	n.play("install#5-monitor")
	n.await("app", `promtool query instant http://localhost:9090 'count(up == 1) == 3' | grep .
promtool query instant http://localhost:9090 regent_cluster_backup_age_seconds | grep .
promtool query instant http://localhost:9090 regent_certificate_expiry_timestamp_seconds | grep .`)
	n.expectNoComplaint(members...)
	n.say("app", writer)
	n.awaitWrites()
	n.backUp(members...)

	primary := n.leader("pg1")
	survivors := slices.DeleteFunc(slices.Clone(members), func(name string) bool { return name == primary })
	if err := n.machine(primary).Unplug(); err != nil {
		t.Fatal(err)
	}
	n.awaitWrites()
	n.backUp(survivors...)
	var err error
	if n.all[primary], err = n.site.PowerOn(n.ctx, n.all[primary]); err != nil {
		t.Fatal(err)
	}
	n.await(primary, "test $(regent list | grep -c streaming) = 2")
	n.expectAllRows()

	members = append(members, "pg4")
	n.undisturbed(func() {
		n.play("hosts#add-a-host")
		n.play("hosts#renew-the-certificates")
		for _, name := range append(members, "app") {
			if err := n.machine(name).Copy(n.ctx, later, "/tmp/later.deb"); err != nil {
				t.Fatal(err)
			}
			n.say(name, "apt-get install -y /tmp/later.deb")
			if name != "app" { // its router must keep running
				n.await(name, "regent version shop "+name+" | grep '^"+name+".*"+version+"'")
			}
		}
	})
	n.await("app", "promtool query instant http://localhost:9090 'count(up == 1) == 4' | grep .")
	n.expectNoComplaint(members...)
	n.say("pg1", "regent switchover --candidate pg4 --force")
	n.await("pg4", "test $(regent list | grep -c streaming) = 3")
	n.awaitWrites()
	n.say("app", "systemctl stop writer")
	n.expectAllRows()

	n.say("pg4", "regent edit-config --force --quiet -p work_mem=7MB; systemctl start regent-backup")
	n.say("app", asApplication+"-c 'INSERT INTO hello VALUES (0)' && echo 0 >> acknowledged")
	n.say("pg4", "runuser -u postgres -- pgbackrest --stanza=shop check") // it archives the current segment, as archive_timeout would
	n.say("admin", "regent init shop --remove pg4")                       // no new host takes its place
	n.play("restore#when-all-hosts-are-lost")
	n.expectAllRows()
	n.await("pg1", "test $(regent list | grep -c streaming) = 2; ! regent show-config | grep 'work_mem: 7MB'") // the plan lacks it
	n.expectNoComplaint("pg1", "pg2", "pg3")
}
