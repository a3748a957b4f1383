package chart

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// The writer keeps its password and sslmode=disable, until the release requires TLS.
func TestAFormerReleaseIsUpgradedAndThenGetsWhatIsNew(t *testing.T) {
	c := start(t)
	c.withBucket()
	c.sh("helm install shop " + latestChart +
		" --set tls.enabled=false,useEndpoints=true,config.postgresql.parameters.work_mem=7MB,image=regent:" + latestRelease)
	r := c.connect(c.generatedPassword())
	const reuse = "helm upgrade shop " + chart + " --wait --reuse-values "
	c.refuses(reuse+"--set tls.enabled=true,tls.required=true", "tls.required must be false")
	r.step("the chart is new, with TLS", func(*kubelet.Pod, []*kubelet.Pod) { c.sh(reuse + "--set tls.enabled=true") })
	r.step("the image is new, with backups and an application", func(*kubelet.Pod, []*kubelet.Pod) {
		c.sh(createS3Secret + reuse + toS3 + "--set image=$IMAGE,application.database=shop")
	})
	primary, replicas := r.healthy()
	c.sh("curl -sf http://" + primary.IP + ":8008/primary")
	c.in(replicas[0], "bash /etc/regent/create-application")
	c.startApplication()
	if got := c.asApplication("SHOW work_mem"); got != "7MB" {
		t.Errorf("work_mem is %s", got)
	}
	c.says(listBackups, "full backup")
	c.archiveAll(primary)

	r.stop()
	c.in(primary, "psql -c 'DROP SCHEMA public CASCADE; CREATE SCHEMA public'") // the next writer counts from the start
	r = c.connectWith(r.password, "require")
	r.step("TLS is required", func(*kubelet.Pod, []*kubelet.Pod) { c.sh(upgrade + "--wait --set tls.required=true") })
	r.renews("db.test", func() { c.sh(upgrade + "--set 'tls.extraNames={db.test,127.0.0.1}'") })
	const certificate = `kubectl get secret shop-server-tls -o 'jsonpath={.data.tls\.crt}'`
	before := c.sh(certificate)
	c.sh(`kubectl annotate secret shop-server-tls --overwrite regent/renew-after=2020-01-01T00:00:00Z
		kubectl patch secret shop-app -p '{"stringData": {"password": "a b+c@/"}}'; ` + upgrade + "--force-conflicts")
	if c.sh(certificate) == before {
		t.Error("a certificate that is due was not renewed")
	}
	c.says("kubectl exec shop-0 -- cat /etc/regent-secrets/application/password", "^a b")
	c.sh("kubectl exec shop-0 -- bash /etc/regent/create-application")
	c.says(`kubectl exec app -- sh -c 'psql "$(grep a%20b /etc/regent-clients/shop/uri)" -Atc "SELECT 1"'`, "^1$")
}

// Clients trust the authority and know the passwords, and a restore needs the backups where they are.
func TestTheSecretsAndBackupsOfTheLatestReleaseStay(t *testing.T) {
	c := start(t)
	c.withBucket()
	c.sh(createS3Secret + "helm install shop " + latestChart + " --wait " + toS3 +
		"--set members=1,application.database=shop,image=regent:" + latestRelease)
	c.says(listBackups, "full backup")
	c.startApplication()
	c.asApplication("CREATE TABLE orders AS SELECT 1 AS id")
	const stored = `kubectl get secrets -l app.kubernetes.io/instance=shop -o 'jsonpath={range .items[*]}{.metadata.name} {.data}{"\n"}{end}'
		` + listBackups + " | grep 'full backup' | sed -n 1p"
	before := c.sh(stored)
	for _, name := range []string{"shop-authority", "shop-server-tls", "shop-app"} {
		if !strings.Contains(before, name) {
			t.Fatalf("the release has made no Secret %s", name)
		}
	}
	c.sh(upgrade + "--wait --set image=$IMAGE")
	c.says(`kubectl exec app -- sh -c 'psql "$DATABASE_URL" -Atc "TABLE orders"'`, "^1$")
	if after := c.sh(stored); after != before {
		t.Errorf("the Secrets and the first backup were\n%s\nand are\n%s", before, after)
	}
	c.sh("kubectl exec shop-0 -- pgbackrest --stanza=shop check")
}
