package chart

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

func TestBadValuesAreRefused(t *testing.T) {
	c := offline(t)
	c.sh("helm lint --strict " + chart + " --set image=$IMAGE")
	for args, message := range map[string]string{
		"shop --set image=":                               "image is required",
		"shop --set members=0":                            "members.*minimum",
		"shop --set members=10":                           "members.*maximum",
		"shop --set replicas=2":                           "'replicas' not allowed",
		"shop --set-string useEndpoints=false":            "useEndpoints.*boolean",
		"shop --set storage.size=10GB":                    "storage/size",
		"shop --set terminationGracePeriodSeconds=5":      "terminationGracePeriodSeconds.*minimum",
		"shop --set podSecurityContext.runAsUser=0":       "runAsUser.*minimum",
		"shop --set config.kubernetes.use_endpoints=true": "config.kubernetes can't be set",
		"shop --set config.postgresql.data_dir=/tmp/data": "config.postgresql.data_dir can't be set",
		"1shop":                 "must begin with a letter",
		strings.Repeat("s", 53): "at most 52",
		"shop-config":           "must not end in -config",
	} {
		c.refuses("helm template --set image=$IMAGE "+args+" "+chart, message)
	}
}

func TestBadValuesForProductionAreRefused(t *testing.T) {
	c := offline(t)
	const s3 = "backup.s3.bucket=b,backup.s3.existingSecret=s,"
	for _, row := range [][2]string{
		{"tls.require=true", "'require' not allowed"},
		{"tls.required=true,tls.enabled=false", "tls.required can't be set, because tls.enabled"},
		{"tls.existingSecret=a,config.postgresql.parameters.ssl=off", "tls.existingSecret can't be set, because config sets ssl"},
		{"tls.required=true,existingSecret=a", "needs tls.existingSecret"},
		{"tls.required=true,config.postgresql.pg_hba=null", "tls.required needs the rules"},
		{"application.user=a", "application.database is required"},
		{"application.database=a;b", "application/database"},
		{"application.database=template1", "application.database can't be"},
		{"application.database=replicator", "application.user can't be"},
		{"application.database=a,existingSecret=a", "application.existingSecret is required"},
		{"backup.s3.bucket=s3://b", "backup/s3/bucket"},
		{"backup.s3.bucket=b", "backup.s3.existingSecret is required"},
		{"backup.s3.existingSecret=s", "backup.s3.bucket is required"},
		{s3 + "backup.s3.endpoint=http://a", "backup/s3/endpoint"},
		{s3 + "backup.s3.path=a/../b", "backup/s3/path"},
		{s3 + "backup.schedule=0 30 2 * * *", "backup.schedule must"},
		{s3 + "backup.schedule=30 24 * * *", "backup.schedule must"},
		{s3 + "backup.schedule=30 5-2 * * *", "backup.schedule must"},
		{s3 + "backup.schedule=0 0 30 2 *", "backup.schedule must"},
		{s3 + "backup.keepDays=0", "backup/keepDays"},
		{s3 + "backup.options.repo1-path=/a", "backup.options.repo1-path can't be set"},
		{s3 + "config.postgresql.parameters.archive_command=true", "archive_command can't be set"},
		{"restore.time=2026-12-24 10:00:00Z", "restore.release is required"},
		{"restore.release=old", "restore.s3.bucket is required"},
		{s3 + "restore.release=shop,restore.s3.path=/", "own backups"},
		{s3 + "restore.release=old,restore.time=2026-12-24 10:00:00", "restore.time must"},
		{s3 + "restore.release=old,restore.time=2026-02-30 10:00:00Z", "restore.time must"},
		{"monitoring.alerts=true", "needs monitoring.podMonitor"},
		{"zones.spread=yes", "zones/spread"},
		{"podLabels.role=db", "podLabels.role can't be set"},
		{"labels.cluster-name=a", "labels.cluster-name can't be set"},
		{"podAnnotations.port=8008", "podAnnotations/port"},
		{"extraEnv[0].name=PATRONI_NAME", "extraEnv: .* PATRONI_NAME"},
		{"extraEnv[0].name=PATRONI_KUBERNETES_USE_ENDPOINTS", "extraEnv: PATRONI_KUBERNETES_USE_ENDPOINTS"},
		{"extraVolumes[0].name=data", "extraVolumes: .* data"},
		{"extraVolumeMounts[0].name=a,extraVolumeMounts[0].mountPath=/a", "extraVolumeMounts: there is no volume a"},
		{"extraVolumeMounts[0].name=tmp,extraVolumeMounts[0].mountPath=/var/lib/regent/data/", "extraVolumeMounts: the chart uses"},
		{"sidecars[0].name=regent,sidecars[0].image=a", "sidecars: .* regent"},
	} {
		c.refuses(template+"--set '"+row[0]+"'", row[1])
	}
	c.sh(template + "--set '" + s3 + `backup.schedule=*/15 08-20/2 1\,31 * 0-6,restore.release=old,restore.time=2026-12-24T10:00:00.5-05:30'`)
}

// Argo CD compares each rendering with the last.
func TestWithOwnSecretsEachRenderingIsTheSame(t *testing.T) {
	c := offline(t)
	for _, values := range []string{"", ",tls.required=true,tls.existingSecret=b,application.database=d,application.existingSecret=c"} {
		render := template + "--set existingSecret=a" + values
		c.sh(render + " >first; " + render + " | diff first -")
	}
}

func TestAReleaseWithItsOwnValuesShrinksAndIsRemoved(t *testing.T) {
	c := start(t)
	const own = "--set existingSecret=own,storage.className=fast,resources.limits.memory=1Gi,imagePullSecrets[0].name=pull " +
		`--set tolerations[0].operator=Exists --set-json 'affinity={"nodeAffinity": {}}'`
	c.sh(`kubectl create secret generic own --from-literal superuser-password=0123 --from-literal 'replication-password=a: $(b) \ "#'`)
	c.refuses(install+own, "own lacks the key restapi-password")
	c.sh(`kubectl patch secret own -p '{"stringData": {"restapi-password": "off"}}'`)
	c.sh(install + own)
	r := c.connect("0123")

	// No pod has an IPv6 address here, so this only checks that the settings would be valid.
	c.in(c.node.Pods()[0], `export $(env | grep CONNECT_ADDRESS | sed "s/$POD_IP/fd00::5/"); regent config validate /etc/regent/patroni.yml`)

	c.refuses(upgrade+"--set members=1", "one at a time, first to 2")
	r.step("the member that leads is removed", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		last := c.node.Pods()[2]
		if last != primary {
			c.in(last, "regent edit-config --force -s synchronous_node_count=2")
			c.Await("both standbys are synchronous", func() bool { return strings.Count(c.in(last, "regent list"), "Sync Standby") == 2 })
			c.in(last, "regent switchover --force --candidate "+last.Name)
			r.healthy()
		}
		c.sh(upgrade + "--set members=2")
		c.endInTime(last)
		r.members = 2
	})
	r.stop()

	c.sh("helm uninstall shop")
	c.refuses(install, "new passwords would not match")
	c.sh("kubectl delete pvc --all")
	c.refuses(install, "has no volumes left.* kubectl delete -n default configmap -l cluster-name=shop")
	c.sh("kubectl delete -n default configmap -l cluster-name=shop")
	c.sh(install + "--set members=1 --wait")
}

func TestHelmWarnsOfRulesThatMakeTheAgentsNeedTheirPassword(t *testing.T) {
	c := offline(t)
	for rule, warns := range map[string]bool{
		"local all all scram-sha-256": true, "local all app peer": true, "host all all all md5": true,
		"local all all peer": false, "local\tall  postgres peer map=mine": false, "local all all trust": false,
	} {
		notes := c.sh(install + "--dry-run=client --set 'config.postgresql.pg_hba={" + rule + "}' | sed -n '/^NOTES/,$p'")
		if strings.Contains(notes, "can lock the agents out") != warns {
			t.Errorf("%s:\n%s", rule, notes)
		}
	}
}

func TestHelmNamesEachValueWithoutEffect(t *testing.T) {
	c := offline(t)
	notes := func(values string) string {
		return c.sh("helm install shop " + chart + " --dry-run=client --set image=$IMAGE,resources.requests.memory=1Gi," + values +
			" | sed -n '/^NOTES/,$s/^WARNING: //p'")
	}
	for _, row := range [][2]string{
		{"config.postgresql.parameters.shared_buffers=1GB,config.tags.nosync=true,config.postgresql.mine.command=a", ""},
		{"dynamicConfig.postgresql.parameters.max_connections=200,dynamicConfig.postgresql.use_slots=true", ""},
		{"config.postgresql.parameters.max_connections=200", "Set dynamicConfig.postgresql.parameters.max_connections."},
		{"config.postgresql.parameters.port=1", "the agent sets it"},
		{"config.postgresql.use_slots=false", "Set dynamicConfig.postgresql.use_slots."},
		{"config.synchronous_mode=false", "Set dynamicConfig.synchronous_mode."},
		{"config.regent.stop_wait=1", "Set dynamicConfig.regent.stop_wait."},
		{"config.postgresql.work_mem=1MB", "none of Regent's settings"},
		{"dynamicConfig.postgresql.pg_hba={a}", "Set config.postgresql.pg_hba."},
		{"dynamicConfig.postgresql.parameters.ssl=off", "config or the chart overrides it"},
		{"enabled=false", "condition of a dependency"},
		{"resources.requests=null", "evicts these pods first"},
	} {
		value, want := row[0], row[1]
		if got := notes(value); !strings.Contains(got, want) || (got == "") != (want == "") || strings.Contains(got, "\n") {
			t.Errorf("%s: got %q, want %q", value, got, want)
		}
	}
}

func TestTheChartIsADependency(t *testing.T) {
	c := offline(t)
	c.sh(`mkdir -p app/charts; cp -r ` + chart + ` app/charts
		echo '{apiVersion: v2, name: app, version: 1.0.0,
  dependencies: [{name: regent, version: ">0.0.0", condition: regent.enabled}]}' >app/Chart.yaml`)
	const render = "helm template shop app --set global.a=b,regent.image=$IMAGE,regent.application.database=shop,regent.enabled="
	if on, off := c.sh(render+"true"), c.sh(render+"false"); !strings.Contains(on, "kind: StatefulSet") || off != "" {
		t.Errorf("enabled, it gives\n%s\nand disabled\n%s", on, off)
	}
}
