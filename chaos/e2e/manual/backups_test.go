package manual

import (
	"encoding/json"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/machines"
)

var tableMB = flag.Int("table-mb", 4, "the size of each of the twenty tables in the test of a night's backup")

// backupList is the output of `regent backup --list`.
type backupList struct {
	Backups    []listedBackup
	Restorable struct {
		Periods []struct{ From, To time.Time }
	}
}

type listedBackup struct {
	Label, Type  string
	Stored       int64
	Unrestorable bool
}

func (n *network) backupList(host string) (l backupList) {
	n.Helper()
	if said := n.say(host, "regent backup --list -f json"); json.Unmarshal([]byte(said), &l) != nil {
		n.Fatal(said)
	}
	return l
}

// nights runs the nightly unit, or `regent backup --full` for an F, with writes around it. Then the repository must have
// backups of these types.
func (n *network) nights(runs, want string) {
	n.Helper()
	leader := n.leader("pg1")
	for _, run := range runs {
		n.awaitWrites()
		n.say(leader, map[rune]string{'F': "regent backup --full", 'n': "systemctl start regent-backup"}[run]+"; sleep 2")
		n.archiveNow(leader)
	}
	var types []string
	for _, b := range n.backupList(leader).Backups {
		types = append(types, b.Type)
	}
	if got := strings.Join(types, " "); got != want {
		n.Fatalf("the backups are %s, and not %s:\n%s", got, want, n.say(leader, "journalctl -u regent-backup"))
	}
}

// archiveNow returns the segment that it has completed.
func (n *network) archiveNow(leader string) string {
	n.Helper()
	segment := strings.TrimSpace(n.say(leader, "psql -U postgres -Atc 'SELECT pg_walfile_name(pg_switch_wal())'"))
	n.await(leader, `psql -U postgres -Atc "SELECT last_archived_wal >= '`+segment+`' FROM pg_stat_archiver" | grep t`)
	return segment
}

// restoresExactly compares a copy at that time with the cluster's own record of its commits.
func (n *network) restoresExactly(host string, at time.Time) {
	n.Helper()
	n.expect(host, fmt.Sprintf(`runuser -u postgres -- regent restore --into /var/tmp/copy --to-time '%[1]s' | grep 'is restored'
psql -U postgres -d shop -Atc "SELECT id FROM hello WHERE pg_xact_commit_timestamp(xmin) <= '%[1]s' ORDER BY 1" > want
psql -h /var/tmp/copy/run -p 5433 -U postgres -d shop -Atc 'SELECT id FROM hello ORDER BY 1' > have
runuser -u postgres -- /usr/lib/postgresql/15/bin/pg_ctl stop -D /var/tmp/copy/data -m immediate > /dev/null; rm -r /var/tmp/copy
test -s want; diff want have; wc -l < have`, at.Format("2006-01-02 15:04:05-07")))
}

// inBucket runs curl on the first file below a directory of the repository that matches a pattern.
func (n *network) inBucket(dir, pattern, options string) string {
	n.Helper()
	const list = "runuser -u postgres -- pgbackrest --stanza=shop repo-ls --recurse "
	file := strings.Fields(n.say("pg1", list+dir+" | grep -E '"+pattern+"'"))[0]
	return n.say("backup", fmt.Sprintf("curl -sSf --noproxy '*' --cacert /srv/s3/cert.pem --aws-sigv4 aws:amz:%s:s3 -u %s:%s "+
		"-H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' https://%s/%s/db/%s/%s %s",
		machines.S3Region, machines.S3Key, machines.S3Secret, addresses["backup"], machines.S3Bucket, dir, file, options))
}

const (
	verifyNow   = "systemctl start regent-backup-verify"
	allVerified = "regent list > said 2>&1; if grep verification- said; then exit 1; fi"
	askAgent    = "curl -sS --cacert /etc/regent/tls/ca.crt https://10.0.0.11:8008"
	// farDay keeps a midnight during the test from calling for a full backup or a verification.
	farDay  = " $(date -d '3 days' +%a)"
	planOne = "regent init shop pg1=10.0.0.11 --async --backups /srv/backup --full-on" + farDay
)

func TestEncryptedBackupsRestoreToEveryListedMoment(t *testing.T) {
	for _, release := range []string{"debian", "newest"} {
		t.Run(release, func(t *testing.T) {
			n := withPackages(t)
			install := func() {
				if release == "newest" {
					n.downloads("pgbackrest", "pg1", "pg2", "pg3")
				}
			}
			install()
			n.applyEncrypted()
			n.expect("pg1", "pgbackrest version; echo $(grep -E '^repo1-b' /etc/pgbackrest/conf.d/shop.conf).",
				map[string]string{"debian": "repo1-bundle=y.", "newest": "repo1-bundle=y repo1-block=y."}[release])
			n.nights("nFn", "full diff full diff")
			old := n.leader("pg1")
			n.powerCycle(old)
			n.await("pg1", whole)
			if n.leader("pg1") == old { // it came back in time
				n.say(old, "regent failover --force --candidate "+map[bool]string{true: "pg2", false: "pg1"}[old == "pg1"])
				n.await("pg1", whole)
			}
			n.nights("n", "full diff full diff diff")
			n.awaitWrites()
			n.archiveNow(n.leader("pg1"))
			n.awaitWrites()
			missing := n.archiveNow(n.leader("pg1"))
			n.nights("nFn", "full diff full diff diff diff full diff")
			n.findADamagedFile()
			n.inBucket("archive/shop", missing+"-", "-X DELETE")
			n.restoreToEachEnd(3)
			n.loseAllHostsWithEncryption(install)
		})
	}
}

func (n *network) applyEncrypted() {
	n.Helper()
	s3 := machines.StartS3On(n.T, n.machine("backup"))
	n.expect("admin", "cat > s3.crt <<END\n"+s3.Authority+"END\n"+fmt.Sprintf("AWS_ACCESS_KEY_ID=%s AWS_SECRET_ACCESS_KEY=%s "+planThree+
		"--app-hosts 10.0.0.20 --backups s3://%s/db --s3-endpoint %s --s3-region %s --s3-ca s3.crt --encrypt-backups --verify-in /var/tmp %s",
		machines.S3Key, machines.S3Secret, machines.S3Bucket, s3.Host, machines.S3Region, "--full-on"+farDay+" --verify-on"+farDay),
		"THE BACKUPS ARE LOST")
	n.expect("admin", "echo 'pgbackrest: {repo1-retention-full: 3}' >> shop/cluster.yml; "+applyShop, "is as planned.")
	n.say("admin", "echo 'postgresql: {parameters: {track_commit_timestamp: on}}' >> shop/cluster.yml; "+applyShop+"--restart")
	n.await("app", asApplication+"-c 'CREATE TABLE hello (id int PRIMARY KEY)'")
	n.say("app", writer)
	for dir, pattern := range map[string]string{"backup/shop": "manifest$", "archive/shop": "zst$"} {
		if begins := n.inBucket(dir, pattern, "-r 0-7"); begins != "Salted__" {
			n.Errorf("a file of %s is not encrypted: %q", dir, begins)
		}
	}
}

// findADamagedFile damages the latest full backup. The next night replaces it, and so expires the first.
func (n *network) findADamagedFile() {
	n.Helper()
	verifyOnce := func() {
		said, failed := n.atOnce("since=$(date +%s); " + verifyNow + " || code=1\n" +
			"journalctl -u regent-backup-verify -o cat --since @$since; ls /var/tmp; exit $code")
		if failed > 0 || strings.Count(said, "The backup is verified") != 1 || strings.Contains(said, "regent-verify-") {
			n.Fatal(said)
		}
	}
	verifyOnce()
	all := n.backupList("pg1").Backups
	n.inBucket("backup/shop/"+all[len(all)-2].Label, "bundle/1$", "-X PUT -H 'Content-Type: text/plain' -d damaged")
	_, standbys := n.roles()
	n.expect(standbys[0], "if regent backup --verify; then exit 1; fi; test -z \"$(find /var/tmp -name 'regent-verify-*')\"",
		"The verification has failed")
	n.expect("pg1", "regent backup --list; regent list; "+askAgent+"/metrics | grep verification-failed",
		"may not restore", "WARNING [verification-failed]", `code="verification-failed"`)
	n.nights("nn", "full diff diff diff full diff full diff")
	verifyOnce()
	n.say("pg1", allVerified)
}

func (n *network) restoreToEachEnd(periods int) {
	n.Helper()
	leader, standbys := n.roles()
	n.say("app", "systemctl stop writer")
	n.archiveNow(leader)
	n.expect(standbys[0], "regent backup --list", "passed")
	listed := n.backupList(standbys[0]).Restorable.Periods
	if len(listed) != periods {
		n.Fatalf("want %d periods: %v", periods, listed)
	}
	last := listed[len(listed)-1]
	n.await("pg1", fmt.Sprintf(`%[1]s/metrics | grep 'restorable_from.* %[2]d$'; %[1]s/metrics | grep 'restorable_to.* %[3]d$'
%[1]s/ui | grep 'to %[4]s.*3 full, 5 differential.*passed'`, askAgent, last.From.Unix(), last.To.Unix(), last.To.Format(time.DateTime)))
	for _, p := range listed {
		n.restoresExactly(standbys[0], p.From)
		n.restoresExactly(standbys[0], p.To)
	}
	// A gap ends each period but the last. Beyond that one, the command has the primary archive what is missing.
	outside := []time.Time{listed[0].From.Add(-time.Second)}
	for _, p := range listed[:periods-1] {
		outside = append(outside, p.To.Add(time.Second))
	}
	n.restoresExactly(standbys[0], last.To.Add(time.Second))
	for _, beyond := range outside {
		n.say(standbys[0], "if runuser -u postgres -- regent restore --into /var/tmp/copy --to-time '"+beyond.Format(time.RFC3339)+
			"'; then exit 1; fi; rm -rf /var/tmp/copy")
	}
}

func (n *network) loseAllHostsWithEncryption(install func()) {
	n.Helper()
	n.say("admin", "cp shop/secrets.yml saved; sed -i 's/^backup_key: .*/backup_key: another/' shop/secrets.yml")
	n.exits(1, applyShop, "encryption of a repository cannot be changed")
	n.replaceAll()
	install()
	n.exits(1, applyShop+"--restore", "cannot be decrypted")
	n.exits(0, "cp saved shop/secrets.yml; "+applyShop+"--restore", "is as planned.")
	n.await("app", asApplication+"-c 'SELECT 1'")
	n.expectAllRows()
	n.say("pg1", "regent show-config | grep track_commit_timestamp") // the file is unchanged, and so not in the last backup
}

func TestAVerificationSparesTheDiskAndLeavesNothing(t *testing.T) {
	n := withPackages(t)
	n.say("admin", planThree+"--backups /srv/backup --verify-in /srv/verify --verify-on"+farDay+" --full-on"+farDay)
	n.exits(1, applyShop, "install -d -o postgres -g postgres /srv/verify")
	n.atOnce("install -d -o postgres -g postgres /srv/verify; mount -t tmpfs -o size=270m,uid=postgres none /srv/verify")
	n.exits(0, applyShop, "is as planned.")
	leader, standbys := n.roles()
	host := standbys[0]
	const empty = `; test -z "$(ls /srv/verify)"; if pgrep -f 'regent-verif[y]-'; then exit 1; fi`
	n.expect(leader, "systemctl is-active regent-backup-verify.timer; regent backup --verify --if-due", "verified on a standby")
	n.expect(host, "if "+verifyNow+"; then exit 1; fi; regent list"+empty, "verification-failed", "too little room: the copy needs")

	const begun = "; until test -e /srv/verify/*/data/postmaster.pid; do sleep 0.01; done; "
	n.expect(host, "mount -o remount,size=600m /srv/verify; regent backup --verify > said 2>&1 & run=$!"+begun+
		"fallocate -l 320M /srv/verify/other; if wait $run; then exit 1; fi; rm /srv/verify/other; cat said; regent backup --list"+empty,
		"it was stopped, and the copy is removed")
	n.expect(host, "regent backup --verify > said 2>&1 & run=$!"+begun+"kill -STOP $(head -1 /srv/verify/*/data/postmaster.pid); "+
		"kill -KILL $run; ls /srv/verify; systemctl start regent-backup-overdue; sleep 1"+empty, "regent-verify-")
	n.expect(standbys[1], "mount -o remount,size=600m /srv/verify; "+verifyNow+" --no-block"+begun+
		"echo nice $(ps -o ni= $(head -1 /srv/verify/*/data/postmaster.pid)); systemctl stop regent-backup-verify"+empty, "nice 19")
	n.expect(host, "regent backup --verify > said 2>&1 & run=$!"+begun+"kill -KILL $(head -1 /srv/verify/*/data/postmaster.pid); "+
		"if wait $run; then exit 1; fi; cat said"+empty, "The verification has failed")
	const auto = " /var/lib/postgresql/15/shop/postgresql.auto.conf"
	n.expect(host, "echo shared_preload_libraries=absent >>"+auto+"; if regent backup --verify; then exit 1; fi; sed -i /absent/d"+auto+empty,
		`could not access file "absent"`)
	n.expect(host, "mkdir /tmp/none; mount --bind /tmp/none /srv/backup; if regent backup --list; then exit 1; fi; umount /srv/backup; "+
		askAgent+"/metrics | grep '^regent_cluster_backups.*full.* 1$'", "check that its share is mounted")
	if slices.ContainsFunc(n.backupList(host).Backups, func(b listedBackup) bool { return b.Unrestorable }) {
		t.Error("a lack of room, a missing library or an interruption is blamed on the backup")
	}
	n.expect(standbys[1], verifyNow+"; regent backup --verify --if-due; "+allVerified+empty, "No verification is due")
	label := n.backupList(host).Backups[0].Label
	n.say(leader, "regent backup")
	n.expect(host, "regent backup --verify --set "+label, "Backup "+label+" was restored", "is not recorded", "The backup is verified")
	// The latest backup is damaged, and the earlier one does not make up for it.
	n.say(leader, "for f in /srv/backup/backup/shop/*D/bundle/*; do echo damaged > $f; done")
	n.expect(host, "if regent backup --verify; then exit 1; fi; regent backup --verify --set "+label+"; regent backup --list; regent list",
		"Trying again", "stays marked", "may not restore |", "verification-failed")
	n.exits(0, "regent init shop --verify-in '' --verify-on ''; "+applyShop, "is as planned.")
	n.say(host, "! systemctl is-enabled regent-backup-verify.timer")
}

// A quiet pgBackRest prints no warning, and a differential backup doesn't repeat one.
func TestDamagedPagesAreFoundWithoutTheToolsWarnings(t *testing.T) {
	n := withPackages(t)
	n.downloads("pgbackrest", "pg1")
	n.exits(0, planOne+
		"; echo 'pgbackrest: {log-level-console: error}' >> shop/cluster.yml; "+applyShop)
	n.expect("pg1", `psql -U postgres -qc 'CREATE TABLE t AS SELECT generate_series(1, 9999)' -c 'VACUUM FREEZE t' -c CHECKPOINT; sleep 1
file=$(psql -U postgres -Atc "SELECT pg_relation_filepath('t')")
printf xxxx | dd of=/var/lib/postgresql/15/shop/$file bs=1 seek=9000 conv=notrunc
regent backup --full > said 2>&1; cat said; if grep 'WARN:' said; then exit 1; fi; regent backup
regent list 2>&1 | grep $file; regent backup --list`,
		"is damaged, and so is this backup", "Making a differential backup", "data-damaged", "damaged pages")
	n.say("pg1", "psql -U postgres -c 'DROP TABLE t' -c CHECKPOINT; regent backup; if regent list 2>&1 | grep data-damaged; then exit 1; fi")
}

// With -table-mb 50, this is the benchmark of a night's backup. The sizes are only logged.
func TestANightsBackupCopiesWhatHasChanged(t *testing.T) {
	for _, release := range []string{"debian", "newest"} {
		t.Run(release, func(t *testing.T) {
			n := withPackages(t)
			if release == "newest" {
				n.downloads("pgbackrest", "pg1")
			}
			n.exits(0, planOne+"; "+applyShop)
			n.say("pg1", fmt.Sprintf(`for i in $(seq 20); do
psql -U postgres -qc "CREATE TABLE t$i AS SELECT g AS id, md5(g::text || $i) || md5($i::text || g) AS v FROM generate_series(1, %d) g"
done; psql -U postgres -qc 'VACUUM FREEZE ANALYZE'
for try in $(seq 600); do ls /var/lib/postgresql/15/shop/pg_wal/archive_status | grep ready > /dev/null || break; sleep 1; done`, *tableMB*10000))
			measure := func(flags string) (read, stored float64) {
				n.archiveNow("pg1")
				said := n.say("pg1", "sleep 2; bash -c 'regent backup "+flags+" > /dev/null; grep rchar /proc/$$/io'")
				if _, err := fmt.Sscanf(said, "rchar: %f", &read); err != nil {
					t.Fatal(said)
				}
				all := n.backupList("pg1").Backups
				return read, float64(all[len(all)-1].Stored)
			}
			fullRead, fullStored := measure("--full")
			n.say("pg1", "psql -U postgres -qc 'UPDATE t7 SET v = reverse(v) WHERE id % 10 = 0' -c 'VACUUM FREEZE ANALYZE t7'")
			read, stored := measure("")
			t.Logf("a full backup reads %.0f MB and stores %.1f MB; the next reads %.1f%% and stores %.1f%% of that",
				fullRead/1e6, fullStored/1e6, 100*read/fullRead, 100*stored/fullStored)
			n.expect("pg1", `runuser -u postgres -- pgbackrest --stanza=shop info | grep 'diff backup'
runuser -u postgres -- regent restore --into /var/tmp/copy | grep 'D is restored'
sum() { psql "$@" -U postgres -Atc 'SELECT sum(hashtext(v)) FROM (TABLE t7 UNION ALL TABLE t8) t'; }
test $(sum) = $(sum -h /var/tmp/copy/run -p 5433)`)
		})
	}
}
