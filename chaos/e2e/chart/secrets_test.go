package chart

import (
	"fmt"
	"slices"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
)

const (
	withApplication = " --set image=$IMAGE,members=1,application.database=shop "
	badLabel        = "--set 'labels.team=Data Platform' "
	// neverReady fails after Helm has changed every object, because no pod runs.
	neverReady = "--wait --timeout 1s "
	generated  = `kubectl get secrets shop-app shop-passwords shop-authority shop-server-tls \
		-o 'jsonpath={range .items[*]}{.metadata.uid} {.data}{end}' | sha256sum`
	applicationPassword = "kubectl get secret shop-app -o 'jsonpath={.data.password}' | base64 -d"
	firstPod            = `{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "shop-0"}}`
)

// withoutPods returns a cluster that has only an API server.
func withoutPods(t *testing.T) *cluster {
	t.Helper()
	c := offline(t)
	c.server = testcluster.StartAPIServer(t)
	c.env = kube.Environment(c.env, c.server.API().AdminKubeconfig())
	return c
}

// apart returns the same cluster for a subtest, with its shell in a new namespace.
func (c *cluster) apart(t *testing.T, name string) *cluster {
	t.Helper()
	own := *c
	own.TB, own.env = t, slices.Clone(c.env)
	return own.namespace(name)
}

// forbid has an admission policy refuse new Secrets whose name matches, until the function that it returns is called.
func (c *cluster) forbid(pattern string) (allow func()) {
	c.Helper()
	c.sh(fmt.Sprintf(`kubectl create -f - <<'EOF'
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: forbid}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [CREATE], resources: [secrets]}]}
  validations: [{expression: "!object.metadata.name.matches('^probe$|%s')", message: forbidden by policy}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: forbid}
spec: {policyName: forbid, validationActions: [Deny]}
EOF`, pattern))
	const probe = "kubectl create secret generic probe --dry-run=server"
	c.says(probe, "forbidden by policy")
	return func() {
		c.Helper()
		c.sh("kubectl delete validatingadmissionpolicy,validatingadmissionpolicybinding forbid")
		c.says(probe, "secret/probe created")
	}
}

func (c *cluster) stillPrints(script, want, after string) {
	c.Helper()
	if got := c.sh(script); got != want {
		c.Fatalf("after %s, %s prints\n%s\nwant\n%s", after, script, got, want)
	}
}

// Helm deletes a hook's object before it creates it, and deletes what a new revision lacks before it waits for the pods.
func TestNoFailedChangeLosesAGeneratedSecret(t *testing.T) {
	all := withoutPods(t)
	for name, installed := range map[string]string{"today": chart, "latest": latestChart} {
		t.Run(name, func(t *testing.T) {
			c := all.apart(t, name)
			c.sh("helm install shop " + installed + withApplication + `
				kubectl create secret generic own --from-literal password=own --from-literal tls.crt=a --from-literal tls.key=b
				kubectl get statefulset shop -o 'jsonpath={"{"}"spec": {.spec.template.spec}{"}"}' >spec.json
				kubectl patch --local -f - --type merge --patch-file spec.json -o json <<<'` + firstPod + `' |
					sed 's/"volumes": \[/&{"name": "data", "emptyDir": {}},/' | kubectl create -f -`)
			before, password := c.sh(generated), c.sh(applicationPassword)
			for _, row := range [][2]string{
				{badLabel, "Data Platform"},
				{"--set 'annotations.a b=c'", `"a b"`},
				{neverReady + "--set application.existingSecret=own,tls.existingSecret=own", "not ready"},
				{neverReady + "--set tls.enabled=false --cleanup-on-fail", "not ready"},
			} {
				c.refuses(upgrade+row[0], row[1])
				c.stillPrints(generated, before, row[0])
				c.sh("helm rollback shop 1")
				c.stillPrints(generated, before, "the rollback of "+row[0])
			}

			allow := c.forbid("^shop-")
			c.refuses(upgrade+"--set labels.team=a", "forbidden by policy")
			allow()
			c.stillPrints(generated, before, "a policy has refused new Secrets")

			// It is the same if Helm is killed between the two requests.
			allow = c.forbid("^shop-app$")
			c.refuses(upgrade+"--set labels.team=b", "forbidden by policy")
			allow()
			c.refuses(upgrade+badLabel, "Data Platform")
			c.sh(upgrade + "--set labels.team=c")
			c.stillPrints(applicationPassword, password, "only the second request has failed")
			c.stillPrints("kubectl get secrets -l team=c -o name | grep -cx secret/shop-app", "1", "a new label")

			c.sh(upgrade + "--set application.existingSecret=own")
			c.stillPrints(applicationPassword, "", "a move to another Secret")
			c.sh(upgrade + "--set labels.team=d; " + upgrade + "--set application.existingSecret=")
			c.stillPrints(applicationPassword, password, "a move back")

			c.sh("helm uninstall shop; kubectl delete pod shop-0")
			c.refuses("helm install shop "+chart+withApplication+badLabel+"--rollback-on-failure", "Data Platform")
			c.stillPrints(applicationPassword, password, "a failed installation")
			c.sh("kubectl get secrets shop-passwords shop-authority")
		})
	}
}

// `kubectl create secret --from-file` and a YAML block both add a line break.
func TestAPasswordMayEndInALineBreak(t *testing.T) {
	c := start(t)
	c.sh(`kubectl create secret generic own --from-literal $'superuser-password=a\n' --from-literal $'replication-password=b\r\n' \
			--from-literal $'restapi-password=\n'
		kubectl create secret generic same --from-literal superuser-password=a --from-literal replication-password=b \
			--from-literal restapi-password=c`)
	const values = "--wait --set existingSecret=own,members=2,application.database=shop"
	c.refuses(install+values, "own lacks the key restapi-password")
	c.sh(`kubectl patch secret own -p '{"stringData": {"restapi-password": "c\n"}}'; ` + install + values)
	c.startApplication()
	c.asApplication("SELECT 1")
	c.says("kubectl exec shop-0 -- regent reload shop --force | grep -c 'request received'", "^2$")
	c.sh(upgrade + "--dry-run=server --set existingSecret=same")

	c.sh(`kubectl patch secret shop-app -p '{"stringData": {"password": "new one\r\n"}}'; ` + upgrade)
	c.stillPrints(applicationPassword+"; echo .", "new one.", "an upgrade")
	c.says("kubectl exec shop-1 -- cat /etc/regent-secrets/application/password", "^new one")
	c.sh("kubectl exec shop-1 -- bash /etc/regent/create-application")
	c.says(`kubectl exec app -- sh -c 'psql "$(grep new%20one /etc/regent-clients/shop/uri)" -Atc "SELECT 1"'`, "^1$")
}

// Argo CD applies a new rendering for each commit, and Vault changes a Secret whenever it likes.
func TestPasswordsSurviveRenderingsAndFollowTheirSecret(t *testing.T) {
	c := start(t)
	const apply = template + "--set application.database=shop%s | kubectl apply -f -; kubectl rollout status statefulset shop"
	c.sh(fmt.Sprintf(apply, ",dynamicConfig.postgresql.parameters.max_connections=150"))
	r := c.connectAsDBA()
	c.startApplication()
	r.allShow("max_connections", "150")
	r.logsIn()
	first := c.sh(passwords)
	r.step("the chart is rendered again", func(*kubelet.Pod, []*kubelet.Pod) {
		c.sh(fmt.Sprintf(apply, ",dynamicConfig.postgresql.parameters.max_connections=160"))
	})
	r.allShow("max_connections", "160")
	if now := c.sh(passwords); now != first {
		t.Errorf("the passwords were %s, and are %s", first, now)
	}
	c.asApplication("SELECT 1")

	const replicas = "-l role=replica"
	for _, which := range []string{replicas, "-l cluster-name=shop"} {
		r.step("the Secret changes as pods are deleted", func(primary *kubelet.Pod, deleted []*kubelet.Pod) {
			if which != replicas {
				deleted = append(deleted, primary)
			}
			// kubectl 1.34 waits forever if the StatefulSet has replaced one of several pods before it looks.
			c.sh(c.section("Change the members' passwords") + "kubectl delete pods --wait=false " + which)
			c.endInTime(deleted...)
		})
		r.logsIn()
	}
}
