package chart

import (
	"testing"

	"github.com/pgregent/regent/pgmgr/pgtest"
)

func TestValuesPassThroughToThePod(t *testing.T) {
	c := start(t)
	c.sh("kubectl create configmap more --from-literal MORE=more; " + install + `--wait -f - <<'EOF'
members: 1
labels: {team: a}
annotations: {note: b}
podLabels: {zone: west}
podAnnotations: {note: c}
zones: {spread: required, siteLabel: zone}
service: {type: NodePort, annotations: {note: d}}
serviceAccount: {annotations: {note: e}}
extraEnv: [{name: EXTRA, value: $(PATRONI_NAME)}]
extraEnvFrom: [{configMapRef: {name: more}}]
extraVolumes: [{name: scratch, emptyDir: {}}]
extraVolumeMounts: [&scratch {name: scratch, mountPath: /scratch}]
application: {database: My-Shop, user: select}
config:
  bootstrap: {post_init: "psql -c 'CREATE TABLE own AS SELECT datname FROM pg_database'"}
  postgresql:
    parameters:
initContainers:
  - &container
    name: first
    image: regent:test
    command: [touch, /scratch/first]
    securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
    volumeMounts: [*scratch, {name: sockets, mountPath: /var/run/postgresql}]
sidecars:
  - {<<: *container, name: beside, command: [sleep, infinity]}
EOF`)
	c.says(`kubectl exec shop-0 -- sh -c 'echo $EXTRA $MORE /scratch/*'`, "^shop-0 more /scratch/first$")
	c.says("kubectl exec shop-0 -c beside -- psql -Atc 'SHOW ssl' -c 'TABLE own'", "(?s)^on.*My-Shop")
	c.says("kubectl exec shop-0 -- regent list", "west")
	c.says("kubectl get pdb/shop pod/shop-0 service/shop sa/shop -o 'jsonpath={..team} {..note} {..spec.type} {..whenUnsatisfiable}'",
		"^a a a b c d e NodePort DoNotSchedule$")
}

// Releases of one name in two namespaces each have a primary, and then this one loses its own.
func TestTheAlertsSeeOnlyTheirRelease(t *testing.T) {
	c := offline(t)
	c.sh(template + `--set monitoring.podMonitor=true,monitoring.alerts=true -s templates/monitoring.yaml | sed -n '/^  groups:/,$p' >rules.yml
cat >test.yml <<'EOF'
rule_files: [rules.yml]
tests:
  - interval: 1m
    input_series:
      - {series: 'patroni_primary{job="default/shop", scope="shop"}', values: 1+0x5 0+0x5}
      - {series: 'patroni_postgres_running{job="default/shop", scope="shop"}', values: 1+0x11}
      - {series: 'patroni_standby_leader{job="default/shop", scope="shop"}', values: 0+0x11}
      - {series: 'patroni_primary{job="other/shop", scope="shop"}', values: 1+0x11}
      - {series: 'patroni_postgres_running{job="other/shop", scope="shop"}', values: 1+0x11}
      - {series: 'patroni_standby_leader{job="other/shop", scope="shop"}', values: 0+0x11}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 4m, exp_samples: []}
      - expr: count by (alertname, namespace, severity) (ALERTS)
        eval_time: 10m
        exp_samples: [{labels: '{alertname="RegentNoPrimary", namespace="default", severity="critical"}', value: 1}]
EOF
` + pgtest.Tool(t, "prometheus", "/usr/bin/promtool") + " test rules test.yml")
}
