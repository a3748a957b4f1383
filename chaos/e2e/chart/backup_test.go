package chart

import (
	"context"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

const (
	createS3Secret = `kubectl create secret generic s3 --from-literal access-key-id="$S3_KEY_ID" --from-file ca.crt="$S3_CA" ` +
		`--from-literal secret-access-key="$S3_KEY"$'\n' --from-literal 'cipher-pass=a #b=c'; `
	toS3 = "--set backup.s3.bucket=$BUCKET,backup.s3.endpoint=$S3_ENDPOINT,backup.s3.existingSecret=s3 "
)

func TestALostClusterComesBackUnderItsName(t *testing.T) {
	c := start(t)
	c.withBucket()
	const (
		one  = install + toS3 + "--set members=1 "
		log  = "kubectl logs shop-0"
		psql = "kubectl exec shop-0 -- psql -qAtc "
		lose = "helm uninstall shop; kubectl delete pods,pvc,secrets,configmaps -l app.kubernetes.io/instance=shop --grace-period=1; " +
			"kubectl delete configmaps -l cluster-name=shop; "
	)
	c.sh(createS3Secret + one + "--set backup.s3.bucket=missing")
	c.says(log, "check backup.s3 and its Secret.*404")
	c.sh(lose + one + "--set 'backup.schedule=* * * * *'")
	c.says(listBackups, "(?s)aes-256-cbc.*full backup.*full backup")
	c.sh(psql + "'CREATE TABLE orders AS SELECT 1 AS id'")
	c.archiveAll(c.node.Pods()[0])
	t.Log(c.sh(log + " -c backup"))

	c.sh(lose + one)
	c.says(log, "has the WAL of an earlier shop")
	c.sh(lose)
	c.refuses(one+"--wait --timeout 15s --set backup.s3.path=second,restore.release=shop,restore.s3.path=,restore.time=2020-01-01T00:00:00Z",
		"INSTALLATION FAILED")
	c.says(log, "not before the target")
	t.Log(c.sh(log))
	c.sh(upgrade + "--wait --set restore.time=")
	c.says(listBackups, "full backup")

	// A restore within the new cluster must use its own backups.
	c.sh(psql + "'INSERT INTO orders VALUES (2)' -c \"SELECT pg_create_restore_point('two')\" -c 'DROP TABLE orders'")
	c.sh("kubectl exec shop-0 -- regent restore --to-name two --force")
	c.says(psql+"'TABLE orders'", "^1\n2$")
	c.sh(upgrade + "--wait --set backup.s3.path=third")
	c.says(log+" -c backup", "The backup of shop is done")
	c.archiveAll(c.node.Pods()[0])
}

// With pgBackRest's default timeout, the promotion would outlast this test's timeout many times.
func TestAStandbyIsPromotedWhileS3Hangs(t *testing.T) {
	c := start(t)
	c.withBucket()
	c.sh(createS3Secret + install + toS3)
	r := c.connect(c.generatedPassword())
	c.says(listBackups, "full backup")
	r.step("the primary's pod is deleted", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		link, err := c.net.Cut(testbed.Flow{From: replicas[0].UID, To: "s3"}, testbed.Flow{From: replicas[1].UID, To: "s3"})
		c.Must(err)
		c.sh("kubectl delete pod --wait=false " + primary.Name)
		ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
		defer cancel()
		for r.writer.Last().Node != address(replicas[0]) && r.writer.Last().Node != address(replicas[1]) {
			c.Must(procs.Pause(ctx, time.Second))
		}
		c.Must(link.Heal())
	})
}
