package chart

import (
	"fmt"
	"strings"
	"testing"
)

const podWithEverything = `
apiVersion: v1
kind: Pod
metadata: {name: web-0, labels: {app: web}}
spec:
  hostname: web-0
  subdomain: web
  enableServiceLinks: false
  securityContext: {runAsNonRoot: true, runAsUser: 999, fsGroup: 999, seccompProfile: {type: RuntimeDefault}}
  initContainers:
    - &common
      name: init
      image: regent:test
      command: [sh, -c, 'openssl req -x509 -nodes -subj /CN=web -keyout key -out server.pem && cat key >>server.pem']
      workingDir: /tmp
      securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
      volumeMounts: [{name: tmp, mountPath: /tmp}, {name: secret, mountPath: /secret}, {name: all, mountPath: /secret/all}]
    - {<<: *common, name: old, image: "regent:bare", restartPolicy: Always, command: [sleep, 1h]}
  containers:
    - <<: *common
      name: web
      command: [openssl, s_server, -www, -accept, "8443"]
      ports: [{name: https, containerPort: 8443}]
      startupProbe: {tcpSocket: {port: https}, periodSeconds: 1, failureThreshold: 60}
      readinessProbe: {httpGet: {scheme: HTTPS, port: https}, periodSeconds: 1}
    - <<: *common
      name: side
      image: regent:17
      command: [sh, -c, 'echo $S_a $B ${C-unset} >/dev/stderr; exec sleep 1h']
      envFrom: [{prefix: S_, secretRef: {name: one}}, {configMapRef: {name: none, optional: true}}]
      env:
        - {name: B, valueFrom: {configMapKeyRef: {name: two, key: b}}}
        - {name: C, valueFrom: {secretKeyRef: {name: one, key: c, optional: true}}}
  volumes:
    - {name: tmp, emptyDir: {}}
    - {name: secret, secret: {secretName: one, defaultMode: 0600}}
    - name: all
      projected:
        sources:
          - configMap: {name: two, items: [{key: b, path: deep/b, mode: 0555}]}
          - secret: {name: later, optional: true}
          - downwardAPI: {items: [{path: labels, fieldRef: {fieldPath: metadata.labels}}]}
`

// The other tests prove nothing about the chart where the stand-in is more lenient than a kubelet.
func TestTheStandInRunsPodsAsAKubeletDoes(t *testing.T) {
	c := start(t)
	other, s3 := c.namespace("other"), c.s3()
	other.sh(`kubectl create secret generic one --from-literal a=1; kubectl create configmap two --from-literal b=2
		kubectl create service clusterip web --clusterip None; kubectl wait --for create serviceaccount/default
		tee pod.yaml <<'EOF' | kubectl create -f -` + podWithEverything + `EOF
		sed 's/web/lost/g; s/regent:test/unknown/' pod.yaml | kubectl create -f -
		kubectl wait --for condition=Ready --timeout 1m pod/web-0`)
	web := other.node.Pods()[1]
	c.Await("the name resolves", func() bool { _, err := web.Exec(t.Context(), "getent", "hosts", "web"); return err == nil })
	const exec = "kubectl exec -n other web-0 "
	for script, want := range map[string]string{
		"kubectl -n other logs web-0 -c side":                                          "1 2 unset",
		"kubectl exec --namespace=other service/web -- ps -o comm= 1":                  "openssl",
		"echo in | " + exec + "-i -c side -- cat - /proc/1/comm":                       "in\nsleep",
		exec + "-- cat <<<in":                                                          "",
		exec + "-- stat -Lc %a /secret/a /secret/all/deep/b":                           "640\n555",
		exec + "-- readlink /secret/a":                                                 "..data/a",
		exec + "-c side -- ls /usr/lib/postgresql":                                     "17",
		exec + "-- getent hosts web-0.web.other.svc.cluster.local | cut -d ' ' -f 1":   web.IP,
		exec + "-c side -- /usr/lib/postgresql/17/bin/initdb -N -A peer db >/dev/null": "",
	} {
		if got := c.sh(script); got != want {
			t.Errorf("%s: got %q, want %q", script, got, want)
		}
	}
	c.sh(exec + fmt.Sprintf("-i -c side -- sh -c 'cat >ca; PGBACKREST_REPO1_S3_KEY=%s PGBACKREST_REPO1_S3_KEY_SECRET=%s pgbackrest repo-ls "+
		"--repo1-type=s3 --repo1-s3-uri-style=path --repo1-storage-ca-file=ca --repo1-s3-endpoint=%s --repo1-s3-bucket=%s "+
		"--repo1-s3-region=%s' <%s", s3.Key, s3.Secret, s3.Endpoint, s3.Name, s3.Region, s3.CAFile))
	c.refuses(exec+"-- touch /secret/b", "Read-only")
	c.refuses(exec+"-c old -- pgbackrest version", "pgbackrest")
	c.refuses("kubectl exec web-0 -- true", "not found")
	if log := other.node.Pods()[0].Container("init").Process.Tail(1); !strings.Contains(log, `no image "unknown"`) {
		t.Errorf("with an unknown image: %s", log)
	}

	other.sh(`kubectl patch secret one -p '{"stringData": {"a": "3"}}'; kubectl label --overwrite pod web-0 app=new
		kubectl create secret generic later --from-literal c=4`)
	c.Await("the volumes are refreshed", func() bool { return c.in(web, "cd /secret; cat a all/c all/labels || true") == `34app="new"` })
	other.sh("kubectl delete pods --all --grace-period 1")
}
