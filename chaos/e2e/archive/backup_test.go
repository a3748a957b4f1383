package archive

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/machines"
	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

// backedUp is a cluster with TLS on its REST API, which pgBackRest archives and backs up.
type backedUp struct {
	*cluster
	dir string
}

const backRestLine = "pgbackrest --config=%s/$MEMBER.conf --stanza=demo"

func newBackedUp(t *testing.T) *backedUp {
	pgtest.Tool(t, "pgbackrest", "/usr/bin/pgbackrest")
	b := &backedUp{dir: pgtest.SocketDir(t)}
	call := fmt.Sprintf(backRestLine, b.dir)
	b.cluster = prepare(t, sandbox.Options{TLS: true, Postgres: fmt.Sprintf("create_replica_methods: [basebackup, restore]\n"+
		"restore: {command: \"sh -c '%[1]s --delta restore'\", no_params: true, keep_data: true}\n"+
		"recovery_conf: {restore_command: '%[1]s archive-get %%f %%p'}", call)},
		"archive_mode: 'on'", "archive_command: '"+call+" archive-push %p'")
	section := fmt.Sprintf("\nregent:\n  backup: {command: '%[1]s stanza-create && %[1]s backup --type=full'}\n", call)
	for _, n := range b.Nodes() {
		b.Must(n.AmendConfig("\nregent:\n", section))
	}
	return b
}

// repository writes each member's pgbackrest.conf.
func (b *backedUp) repository(settings string) {
	for _, n := range b.Nodes() {
		own := filepath.Join(b.dir, n.Name())
		port, _, _ := n.Ports()
		b.Must(os.MkdirAll(own, 0o700))
		b.Must(os.WriteFile(own+".conf", fmt.Appendf(nil, "[global]\n%s\nlog-path=%[2]s\nlock-path=%[2]s\nstart-fast=y\nrepo1-bundle=y\n"+
			"compress-type=lz4\nrepo1-retention-full=7\n[demo]\npg1-path=%s\npg1-port=%d\npg1-user=postgres\npg1-socket-path=%s\n",
			settings, own, n.DataDir(), port, n.RunDir()), 0o600))
	}
}

func (b *backedUp) backup(n *sandbox.Node, args ...string) (string, error) {
	cmd := exec.CommandContext(b.Ctx, pgtest.Binary(b.T, "regent"), append([]string{"backup", n.ConfigFile()}, args...)...)
	cmd.Env = append(os.Environ(), "MEMBER="+n.Name(), "PGPASSWORD="+b.Password())
	out, err := cmd.CombinedOutput()
	return b.Printed(out), err
}

// night runs the command on the members, as the timers do. Only the primary has work.
func (b *backedUp) night(nodes ...*sandbox.Node) {
	b.T.Helper()
	for _, n := range nodes {
		want := map[bool]string{true: "The backup of demo is done", false: "is a standby"}[n == b.Leader]
		if out, err := b.backup(n); err != nil || !strings.Contains(out, want) {
			b.T.Fatalf("on %s: %v\n%s", n.Name(), err, out)
		}
	}
}

// serves waits until each member's answer on a path matches.
func (b *backedUp) serves(path, pattern string, nodes ...*sandbox.Node) {
	b.T.Helper()
	for _, n := range nodes {
		b.Eventually(n.Name()+" serves "+pattern, func() error {
			_, body, err := n.Get(b.Ctx, path)
			return holds(regexp.MustCompile(pattern).Match(body), fmt.Sprintf("%v: %.3000s", err, body))
		})
	}
}

func TestBackupsToADirectoryDoNotEndSilently(t *testing.T) {
	testset.OnlyAll(t)
	b := newBackedUp(t)
	b.story("repo1-path="+b.dir+"/repo", "repo1-path=/dev/null/repo", "/dev/null/repo")
}

func TestBackupsToS3DoNotEndSilently(t *testing.T) {
	testset.OnlyAll(t)
	b := newBackedUp(t)
	s := machines.StartS3(t)
	b.Must(os.WriteFile(b.dir+"/s3.pem", []byte(s.Authority), 0o600))
	bucket := fmt.Sprintf("repo1-type=s3\nrepo1-path=/demo\nrepo1-s3-endpoint=%s\nrepo1-storage-port=%d\nrepo1-storage-ca-file=%s/s3.pem\n"+
		"repo1-s3-uri-style=path\nrepo1-s3-bucket=%s\nrepo1-s3-region=%s\nrepo1-s3-key=%s\nrepo1-s3-key-secret=",
		s.Host, s.Port, b.dir, machines.S3Bucket, machines.S3Region, machines.S3Key)
	b.story(bucket+machines.S3Secret, bucket+"expired-secret", "403")
}

// story has the settings of a repository that works and of one that doesn't, with a word of the latter's error.
func (b *backedUp) story(works, broken, cause string) {
	b.repository(works)
	firsts := make(chan error, len(b.Nodes()))
	for _, n := range b.Nodes() {
		go func() {
			out, err := b.backup(n, "--first")
			firsts <- holds(err == nil, out)
		}()
	}
	b.start()
	for range b.Nodes() {
		b.Must(<-firsts)
	}
	b.doctorSays(`ok +backups +the last good backup ended \d+ s ago on ` + b.Leader.Name())

	b.T.Log("the new primary makes the next backup")
	b.mustRegent("edit-config", "--force", "-p", "work_mem=4711kB")
	b.switchover(b.Standbys()[0])
	b.Whole()
	b.night(b.Nodes()...)
	maker := b.Leader
	b.serves("/ui", `<dt>Backup</dt><dd>The last good backup ended \d+ s ago on `+maker.Name(), b.Nodes()...)

	b.T.Log("a broken repository raises the alarm, which outlives that member")
	b.repository(broken)
	if out, err := b.backup(maker); err == nil || !strings.Contains(out, "The backup has failed") {
		b.T.Fatalf("%v\n%s", err, out)
	}
	b.repository(works)
	b.serves("/metrics", `regent_cluster_problem{.*code="backup-failed"`, b.Nodes()...)
	survivors := b.Standbys()
	b.Must(maker.KillNode())
	b.failsOver()
	b.serves("/metrics", `regent_cluster_backup_age_seconds{.*} \d`, survivors...)
	if out, _ := b.regent("list"); !regexp.MustCompile(`WARNING \[backup-failed\] .* on ` + maker.Name() + `.*` + cause).MatchString(out) {
		b.T.Fatal(out)
	}
	b.night(survivors...)
	b.doctorSays(`ok +backups +the last good backup ended \d+ s ago on ` + b.Leader.Name())

	b.T.Log("the backup has the dynamic configuration")
	b.Must(maker.PowerOn())
	b.Whole()
	b.mustRegent("edit-config", "--force", "-p", "work_mem=null")
	b.write(1)
	b.knowsArchived(b.Nodes()...)
	b.mustRegent("restore", "--method", "restore", "--force")
	b.Whole()
	b.haveAll(b.Nodes()...)
	b.mustRegent("edit-config", "--force", "--replace", filepath.Join(b.Leader.RunDir(), "restored.dynamic.json"))
	b.Answers(b.Leader, "SHOW work_mem", "4711kB")
}

func TestABackupOfADamagedPageRaisesAnAlarm(t *testing.T) {
	testset.OnlyAll(t)
	b := newBackedUp(t)
	b.repository("repo1-path=" + b.dir + "/repo")
	b.start()
	b.SQL(b.Leader, "CREATE TABLE rotten WITH (autovacuum_enabled = off) AS SELECT 1 AS n")
	b.SQL(b.Leader, "CHECKPOINT")
	file := filepath.Join(b.Leader.DataDir(), b.SQL(b.Leader, "SELECT pg_relation_filepath('rotten')"))
	page, err := os.ReadFile(file)
	b.Must(err)
	copy(page[4000:], "rust")
	b.Must(os.WriteFile(file, page, 0o600))
	b.night(b.Leader)
	b.serves("/metrics", `regent_cluster_problem{.*code="data-damaged"`, b.Nodes()...)
	b.doctorSays(`backups .*damaged pages on ` + b.Leader.Name() + `.*invalid page checksum`)

	damaged := b.Leader
	b.switchover(b.Standbys()[0])
	b.Whole()
	b.night(b.Leader)
	b.doctorSays(`backups .*damaged pages on ` + damaged.Name())
	b.mustRegent("reinit", "demo", damaged.Name(), "--force", "--wait")
	b.Whole()
	b.doctorSays(`ok +backups +the last good backup`)
	b.Must(damaged.StopAgent(b.Ctx))
	b.doctorSays(`ok +backups +the last good backup`)
}
