package setup_test

import (
	"os"
	"strings"
	"testing"
)

func TestACloneHasTheOriginalsKeysOnlyToBeCreated(t *testing.T) {
	a := newAdmin(t)
	a.environ = []string{"AWS_ACCESS_KEY_ID=the-id", "AWS_SECRET_ACCESS_KEY=the-key"}
	a.init(three + "--backups s3://bucket/db --s3-region r --encrypt-backups --user app")
	a.add("pgbackrest: {repo1-s3-uri-style: host, repo2-path: /second}\npostgresql: {parameters: {shared_preload_libraries: pg_cron}}")
	a.init("shop")
	theirs, before := a.bundleOf("pg1").Secrets, a.files()
	drill := newAdmin(t)
	said := drill.init("drill pg1=10.1.0.11 --backups /srv/drill --clone-of "+a.dir, "--to-time", "2020-12-24 10:00:00+01")
	expectIn(t, said, "up to 2020-12-24")

	creating := facts
	creating.Restore, creating.Creates, creating.Clones, creating.Limits = true, true, true, map[string]string{"max_connections": "300"}
	files, c := drill.rendered("pg1", creating), drill.member("pg1", creating)
	expectIn(t, files["original.conf"], "[shop]", "bucket=bucket", "secret=the-key", theirs.BackupKey, "uri-style=host", "!repo2", "mode=off")
	expectIn(t, files["drill.conf"], "[drill]", "/srv/drill", "!bucket", "cipher-pass", "!"+theirs.BackupKey)
	expectIn(t, files["patroni.yml"], `max_connections: "300"`, "stanza=drill archive-push", "!pg_cron", "!hostssl all all")
	if to := c.Regent.Bootstrap.Restore.Target; !strings.HasPrefix(to, "2020-12-24 09:00:00") || c.Bootstrap.Users[0].Name != "app" {
		t.Errorf("the target is %s, and the users are %v", to, c.Bootstrap.Users)
	}
	if !c.Regent.Bootstrap.Restore.Detach {
		t.Error("the clone keeps the original's subscriptions")
	}
	for name, text := range drill.files() {
		expectIn(t, text, "!"+theirs.Application, "!"+theirs.Superuser, "!"+theirs.Replication, "!"+theirs.REST, "!"+theirs.Raft)
		if name != "pg1.tar" {
			expectIn(t, text, "!"+theirs.BackupKey, "!the-key")
		}
		if strings.HasSuffix(name, "ca.crt") && text == before[name] {
			t.Error("the clone has the original's authority")
		}
	}
	created := facts
	created.Restore = true
	for _, text := range drill.rendered("pg1", created) {
		expectIn(t, text, "!"+theirs.BackupKey, "!stanza=shop", "!original")
	}

	drill.edit("cluster.yml", "24 10:00:00+01:00", "24T10:00:00+0100")
	drill.init("drill")
	if to := drill.member("pg1", creating).Regent.Bootstrap.Restore.Target; to != c.Regent.Bootstrap.Restore.Target {
		t.Errorf("another spelling gives the target %s", to)
	}
	const good = "2020-12-24T10:00:00+0100"
	for _, bad := range []string{"2020-02-30 10:00:00+01", "2020-12-24 25:00:00+01", "2999-12-24 10:00:00+01", "2020-12-24 10:00:00"} {
		drill.edit("cluster.yml", good, bad)
		if said, code := drill.try("drill"); code != 1 || !strings.Contains(said, "clone_of.to_time") {
			t.Errorf("%s, exit code %d: %s", bad, code, said)
		}
		drill.edit("cluster.yml", bad, good)
	}
	if err := os.RemoveAll(a.dir); err != nil {
		t.Fatal(err)
	}
	said, _ = drill.try("drill")
	expectIn(t, said, "delete clone_of")
}

func TestACloneThatCouldHarmItsOriginalIsRefused(t *testing.T) {
	a, bare := newAdmin(t), newAdmin(t)
	a.init("shop pg1=10.0.0.11 --backups /srv/backup")
	bare.init("shop pg1=10.0.0.11")
	of := " --clone-of " + a.dir
	for line, want := range map[string]string{
		"shop d=10.1.0.1" + of:                           "another name",
		"drill d=10.0.0.11" + of:                         "hosts of its own",
		"drill d=10.1.0.1 --backups /srv/backup/" + of:   "only reads",
		"drill d=10.1.0.1 --standby-of " + bare.dir + of: "either a clone",
		"drill d=10.1.0.1 --clone-of " + bare.dir:        "no backups to clone",
		"drill d=10.1.0.1 --to-time 2020-01-01":          "with --clone-of",
		"drill d=10.1.0.1 --clone-of=":                   "with --clone-of",
		"drill d=10.1.0.1 --to-time=" + of:               "not a past time",
		"drill d=10.1.0.1 --to-time 2999-01-01" + of:     "not a past time",
	} {
		if said, code := newAdmin(t).try(line); code == 0 || !strings.Contains(said, want) {
			t.Errorf("%s, exit code %d: %s", line, code, said)
		}
	}
}
