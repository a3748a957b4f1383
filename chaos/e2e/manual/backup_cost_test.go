package manual

import (
	"crypto/sha1"
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var costsPage = flag.String("backup-costs", "", "measure the CPU time of backups at full size, and write it into this `page`")

const (
	// tuned is pgBackRest on the cluster's repository, with none of the plan's options.
	tuned     = "pgbackrest --config=/etc/hand.conf --stanza=shop "
	tunedConf = `cat > /etc/hand.conf <<END
[shop]
pg1-path=/var/lib/postgresql/15/shop
repo1-path=/srv/backup
repo1-retention-full=2
repo1-bundle=y
compress-type=zst
compress-level=1
start-fast=y
log-level-file=off
END`
	pgTools = "/usr/lib/postgresql/15/bin/"
	// restoreByHand ends with a server that has replayed the archive, as `regent restore --into` does.
	restoreByHand = tuned + "restore --pg1-path=/var/tmp/copy/data --archive-mode=off\n" +
		pgTools + "pg_ctl start -D /var/tmp/copy/data -l /var/tmp/copy/log -o '-p 5433 -k /var/tmp/copy/run -c listen_addresses='\n" +
		"until test -f /var/tmp/copy/data/pg_wal/00000002.history; do sleep 0.2; done"
	sumOfRows = " -U postgres -Atc 'SELECT sum(hashtext(v)) FROM t'"
)

// cpu runs a script as postgres, and returns its CPU time in seconds. A cgroup counts also a server that the script starts.
func (n *network) cpu(script string) float64 {
	n.Helper()
	said := n.say("pg1", "cd /; cat > /var/tmp/measured <<'END'\n"+`used() { read _ us < /sys/fs/cgroup$(cut -d: -f3 /proc/$$/cgroup | tail -1)/cpu.stat; }
used; before=$us
{ `+script+`
} >&2
used; echo used $((us - before))
END
systemd-run --quiet --scope runuser -u postgres -- bash -e /var/tmp/measured`)
	var microseconds float64
	if _, err := fmt.Sscanf(said[max(strings.LastIndex(said, "used "), 0):], "used %f", &microseconds); err != nil {
		n.Fatal(said)
	}
	return microseconds / 1e6
}

// With -backup-costs, this is the benchmark of the CPU time. No figure fails it.
func TestBackupsFitAHandTunedPgBackRest(t *testing.T) {
	sizes, trials, segments := []int{10}, 1, 1000
	if *costsPage != "" {
		sizes, trials, segments = []int{100, 1000}, 5, 200_000
	}
	n := withPackages(t)
	n.exits(0, planOne+"; "+applyShop)
	n.expect("pg1", tunedConf+"\nls -R /srv/backup/archive/shop; psql -U postgres -c 'CREATE TABLE t (id int, v text)'", ".zst")
	table := "| What | Regent | By hand | Ratio |\n|---|---|---|---|\n"
	median := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	compare := func(what string, measure func(script string) float64, ours, theirs string) {
		var a, b []float64
		for range trials {
			a, b = append(a, measure(ours)), append(b, measure(theirs))
		}
		t.Logf("%s: %.3f and %.3f", what, a, b)
		table += fmt.Sprintf("| %s | %.2f s | %.2f s | %.2f |\n", what, median(a), median(b), median(a)/median(b))
	}
	for _, mb := range sizes {
		n.say("pg1", fmt.Sprintf(`psql -U postgres -qc 'TRUNCATE t' -c 'INSERT INTO t SELECT g, md5(g::text) || md5((-g)::text)
FROM generate_series(1, %d) g' -c 'VACUUM FREEZE ANALYZE'`, mb*10000))
		n.archiveNow("pg1")
		size := fmt.Sprintf(" of %d MB", mb)
		compare("A full backup"+size, func(script string) float64 {
			n.say("pg1", "psql -U postgres -c 'INSERT INTO t VALUES (0)'")
			return n.cpu(script)
		}, "regent backup --full", tuned+"backup --type=full")
		n.say("pg1", "regent backup --full")
		compare("A restore"+size, n.cpuOfRestore, "regent restore --into /var/tmp/copy", "mkdir -p /var/tmp/copy/run; "+restoreByHand)
	}
	ours := strings.TrimSpace(n.say("pg1", "psql -U postgres -Atc 'SHOW archive_command'"))
	n.archiveNow("pg1")
	segment := strings.TrimSpace(n.say("pg1", "psql -U postgres -Atc 'SELECT pg_walfile_name(pg_current_wal_insert_lsn())'"))
	n.say("pg1", "psql -U postgres -qc 'INSERT INTO t SELECT * FROM t LIMIT 150000'")
	n.archiveNow("pg1")
	n.say("pg1", "runuser -u postgres -- "+tuned+"archive-get "+segment+" /var/tmp/"+segment)
	compare("Archiving a segment", func(command string) float64 {
		n.say("pg1", "rm /srv/backup/archive/shop/*/*/"+segment+"-*")
		return n.cpu(strings.ReplaceAll(command, "%p", "/var/tmp/"+segment))
	}, ours, tuned+"archive-push %p")

	n.growRepository(300, segments)
	table += fmt.Sprintf("| `regent backup --list` of a large repository | %.2f s | | |\n", n.cpu("regent backup --list | grep 'any time'"))
	var hourly []float64
	for range trials {
		n.commitAndArchive()
		hourly = append(hourly, n.cpu("regent backup --if-overdue > /var/tmp/said 2>&1\n"+
			"if grep -v 'No backup is needed' /var/tmp/said; then exit 1; fi"))
	}
	table += fmt.Sprintf("| The hourly check of that repository | %.2f s | | |\n", median(hourly))
	t.Log("\n" + table)
	if *costsPage != "" {
		n.publishCosts(table)
	}
}

// cpuOfRestore also checks and removes the copy.
func (n *network) cpuOfRestore(script string) float64 {
	n.Helper()
	defer n.say("pg1", "test $(psql"+sumOfRows+") = $(psql -h /var/tmp/copy/run -p 5433"+sumOfRows+")\n"+
		"cd /; runuser -u postgres -- "+pgTools+"pg_ctl stop -D /var/tmp/copy/data -m immediate; rm -r /var/tmp/copy")
	return n.cpu(script)
}

func (n *network) commitAndArchive() {
	n.Helper()
	n.say("pg1", "sleep 2; psql -U postgres -c 'INSERT INTO t VALUES (0)'")
	n.archiveNow("pg1")
}

// growRepository lets the cluster skip some segments, for which the archive gets empty files. The list of backups gets earlier
// copies of the last one's entry.
func (n *network) growRepository(backups, segments int) {
	n.Helper()
	n.say("pg1", fmt.Sprintf(`systemctl stop regent; cd /srv/backup/archive/shop/15-1; data=/var/lib/postgresql/15/shop
last=$(ls */ | grep -E '^[0-9A-F]{24}-' | tail -1); first=$((16#${last:8:8} * 256 + 16#${last:16:8} + 1))
for ((i = first; i < first + %d; i++)); do printf '00000001%%08X/00000001%%08X%%08X-%%040d.zst\n' $((i/256)) $((i/256)) $((i%%256)) 0; done > /var/tmp/files
cut -d/ -f1 /var/tmp/files | uniq | xargs runuser -u postgres -- mkdir -p; xargs touch < /var/tmp/files
runuser -u postgres -- `+pgTools+`pg_resetwal -l $(printf '00000001%%08X%%08X' $((i/256)) $((i%%256))) $data
rm -f $data/standby.signal; runuser -u postgres -- `+pgTools+`postgres --single -D $data < /dev/null # this records wal_level again
systemctl start regent`, segments))
	n.await("pg1", "regent backup --full | grep 'is done'")
	n.commitAndArchive()
	const file = "/srv/backup/backup/shop/backup.info"
	info, _, _ := strings.Cut(n.say("pg1", "cat "+file), "\n[backrest]\nbackrest-checksum=")
	entries := regexp.MustCompile(`(?m)^\d{8}-\d{6}F(=.*)$`).FindAllStringSubmatch(info, -1)
	earlier := "[backup:current]\n"
	for i := backups - len(entries); i > 0; i-- {
		at := time.Now().AddDate(0, 0, -i)
		earlier += at.Format("20060102-150405F") + regexp.MustCompile(`(timestamp-\w+"):\d+`).
			ReplaceAllString(entries[len(entries)-1][1], fmt.Sprint("${1}:", at.Unix())) + "\n"
	}
	info = strings.Replace(info, "[backup:current]\n", earlier, 1)
	// pgBackRest's checksum is that of the file's content as JSON.
	var sections []string
	for section := range strings.SplitSeq(strings.TrimSpace(info), "\n\n") {
		name, values, _ := strings.Cut(section, "\n")
		values = regexp.MustCompile(`(?m)^([^=]+)=`).ReplaceAllString(values, `"$1":`)
		sections = append(sections, fmt.Sprintf("%q:{%s}", strings.Trim(name, "[]"), strings.ReplaceAll(values, "\n", ",")))
	}
	info += fmt.Sprintf("\n[backrest]\nbackrest-checksum=\"%x\"\n", sha1.Sum([]byte("{"+strings.Join(sections, ",")+"}")))
	n.say("pg1", ": > "+file)
	for part := range slices.Chunk(slices.Collect(strings.Lines(info)), 30) { // a script's length is limited
		n.say("pg1", "cat >> "+file+" <<'END'\n"+strings.Join(part, "")+"END")
	}
	n.expect("pg1", "echo $(runuser -u postgres -- "+tuned+"info | grep -c 'full backup') backups", fmt.Sprint(backups, " backups"))
}

func (n *network) publishCosts(table string) {
	n.Helper()
	const begin, end = "<!-- figures: backups -->\n", "<!-- figures: end -->\n"
	page, err := os.ReadFile(*costsPage)
	head, rest, _ := strings.Cut(string(page), begin)
	_, tail, marked := strings.Cut(rest, end)
	if !marked {
		n.Fatalf("%s lacks the marks: %v", *costsPage, err)
	}
	run := fmt.Sprintf("Measured on %s with %s.\n", time.Now().Format(time.DateOnly), strings.TrimSpace(n.say("pg1", "pgbackrest version")))
	if err := os.WriteFile(*costsPage, []byte(head+begin+"\n"+table+"\n"+run+"\n"+end+tail), 0o644); err != nil {
		n.Fatal(err)
	}
}
