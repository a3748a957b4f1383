package setup_test

import (
	"strings"
	"testing"
)

func TestANewRepositoryGetsWeeklyFullBackups(t *testing.T) {
	a, able := newAdmin(t), facts
	able.Bundles, able.Blocks = true, true
	a.init(three)
	expectIn(t, a.init("shop --backups /srv/backup"), "Sun; the others are differential", "last 7 days")
	expectIn(t, a.rendered("pg1", able)["patroni.yml"], `full_on: "Sun"`, "REGENT_BACKUP_TYPE", "!verify_in", "PGBACKREST_ANNOTATION")
	expectIn(t, a.rendered("pg1", facts)["patroni.yml"], "!ANNOTATION") // that pgBackRest has none
	expectIn(t, a.rendered("pg1", able)["shop.conf"], "bundle=y\nrepo1-block=y\n", "type=time\nrepo1-retention-full=7\n", "!cipher")
	expectIn(t, a.rendered("pg1", facts)["shop.conf"], "!bundle", "!block")

	a.add("pgbackrest: {repo1-bundle: n, repo1-retention-full: 4}")
	expectIn(t, a.init("shop --full-on 1,15 --verify-in /v --verify-on 2"), "the last 4 full backups",
		"day 2 of the month, by a standby in /v", "another length of time")
	expectIn(t, a.rendered("pg1", able)["shop.conf"], "!bundle=y", "!block", "!type=time", "full=4")
	if b := a.member("pg1", facts).Regent.Backup; b.FullOn.IsZero() || b.VerifyIn != "/v" || b.VerifyMaxAge().Hours() != 33*24 {
		t.Errorf("the member has %+v", b)
	}
}

func TestANewRepositoryGetsFastCompression(t *testing.T) {
	able := facts
	able.Bundles, able.Zstd = true, true
	for own, want := range map[string][]string{
		"":                    {"compress-type=zst\ncompress-level=1\n"},
		"compress-level: 6":   {"compress-type=zst", "!level=1", "level=6"},
		"compress-type: none": {"!zst", "!compress-level"},
		"compress: n":         {"!zst", "!compress-level"},
		"annotation: a=b":     {"!zst", "compress-level=1"},
	} {
		a := newAdmin(t)
		a.init(three + "--backups /srv/backup")
		expectIn(t, a.rendered("pg1", facts)["shop.conf"], "!zst", "compress-level=1")
		a.add("pgbackrest: {" + own + "}")
		a.init("shop")
		expectIn(t, a.rendered("pg1", able)["shop.conf"], want...)
		a.edit("cluster.yml", "  fast_compression: true\n", "")
		a.init("shop")
		expectIn(t, a.rendered("pg1", able)["shop.conf"], "!zst", "!level=1")
	}
}

func TestAPlanWithNightlyFullBackupsKeepsThem(t *testing.T) {
	a, able := newAdmin(t), facts
	able.Bundles = true
	a.init(three + "--backups /srv/backup")
	a.edit("cluster.yml", "  full_on: Sun\n", "")
	a.add("backup_timer: {OnCalendar: Sat}")
	a.init("shop pg4=10.0.0.14")
	expectIn(t, a.rendered("pg4", able)["patroni.yml"], "--type=full", "!full_on")
	expectIn(t, a.rendered("pg4", able)["shop.conf"], "full=7", "!type=time", "!bundle")
	expectIn(t, a.init("shop --full-on 1"), "no longer the last 7 full ones")
}

func TestTheKeyOfTheBackupsIsMadeOnce(t *testing.T) {
	a := newAdmin(t)
	said := a.init("shop pg1=10.0.0.11 pg2=10.0.0.12 --witness w=10.0.0.13 --backups /srv/backup --encrypt-backups")
	key := a.bundleOf("pg1").Secrets.BackupKey
	if len(key) < 50 {
		t.Fatalf("the key is %q", key)
	}
	expectIn(t, said, "THE BACKUPS ARE LOST", "!"+key)
	for _, line := range []string{"--encrypt-backups=false", "--encrypt-backups", "--rotate 1", "--rotate 2", "--rotate 3"} {
		said := a.init("shop " + line)
		expectIn(t, said, "!"+key, "!THE BACKUPS ARE LOST")
		if strings.Contains(line, "encrypt") {
			expectIn(t, said, "also give a new --backups")
		}
	}
	expectIn(t, a.rendered("pg2", facts)["shop.conf"], "cipher-type=aes-256-cbc\nrepo1-cipher-pass="+key+"\n")
	for _, name := range []string{"cluster.yml", "w.tar", "clients.tar", "monitoring.tar"} {
		expectIn(t, a.files()[name], "!"+key)
	}
	a.edit("secrets.yml", "backup_key: "+key+"\n", "")
	if said, code := a.try("shop"); code != 1 || !strings.Contains(said, "backup_key") {
		t.Errorf("a lost key is replaced, with exit code %d: %s", code, said)
	}
}

func TestAStandbyClusterHasTheKeyOfTheBackupsThatItShares(t *testing.T) {
	a := newAdmin(t)
	a.init(three + "--backups /srv/backup --encrypt-backups")
	dr, plan := &admin{T: t, dir: a.dir + "-dr", now: a.now}, "dr dr1=10.1.0.11 --standby-of "+a.dir+" "
	for _, option := range []string{"--encrypt-backups=false", "--full-on daily"} {
		if said, code := dr.try(plan + option); code != 1 || !strings.Contains(said, "--full-on=Sun --encrypt-backups=true") {
			t.Errorf("%s, exit code %d: %s", option, code, said)
		}
	}
	key := a.bundleOf("pg1").Secrets.BackupKey
	expectIn(t, dr.init(plan), "!THE BACKUPS ARE LOST")
	expectIn(t, dr.rendered("dr1", facts)["dr.conf"], key)
	expectIn(t, dr.init("dr --backups /srv/other"), "THE BACKUPS ARE LOST")
	expectIn(t, dr.rendered("dr1", facts)["dr.conf"], "cipher-pass", "!"+key)
}

func TestWrongOptionsForTheBackupsAreRefused(t *testing.T) {
	for options, want := range map[string]string{
		"--encrypt-backups":                  "need --backups",
		"--verify-in /v":                     "need --backups",
		"--backups /b --full-on weekly":      "--full-on needs days",
		"--backups /b --verify-on Mon":       "needs --verify-in",
		"--backups /b --verify-in tmp":       "absolute path",
		"--backups /b --verify-in /b/x/../v": "must not be in",
	} {
		if said, code := newAdmin(t).try(three + options); code != 1 || !strings.Contains(said, want) {
			t.Errorf("%s, exit code %d: %s", options, code, said)
		}
	}
}

func TestOnlyApplyIsOfferedForAMoveOfTheBackups(t *testing.T) {
	a := newAdmin(t)
	a.init(three)
	expectIn(t, a.init("shop --backups /srv/backup"), "regent apply", "regent join")
	expectIn(t, a.init("shop --backups /srv/other"), "regent apply", "!regent join", "!Or copy")
}
