package chart

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/internal/sandbox/kube"
)

const (
	install  = "helm install shop " + chart + " --set image=$IMAGE,terminationGracePeriodSeconds=30 "
	template = "helm template shop " + chart + " --set image=$IMAGE "
	upgrade  = "helm upgrade shop " + chart + " --reset-then-reuse-values "
)

func (c *cluster) generatedPassword() string {
	c.Helper()
	return c.sh("kubectl get secret shop-passwords -o 'jsonpath={.data.superuser-password}' | base64 -d")
}

func TestAReleaseOnConfigMapsLosesNothing(t *testing.T) { operate(t, false) }

func TestAReleaseOnEndpointsLosesNothing(t *testing.T) { operate(t, true) }

func operate(t *testing.T, endpoints bool) {
	c := start(t)
	kind, otherKind := fmt.Sprint("--set useEndpoints=", endpoints), fmt.Sprint("--set useEndpoints=", !endpoints)
	c.sh(install + kind)
	r := c.connect(c.generatedPassword())
	r.step("commands run in a pod", r.runCommands)
	r.step("the primary's pod is deleted", r.deletePrimary)
	r.step("two pods are evicted", r.evictTwo)
	c.refuses(upgrade+otherKind, "useEndpoints must stay .* each elect a primary")
	c.refuses(upgrade+"--set storage.size=20Gi", `storage.size must stay "10Gi"`)
	c.sh(`kubectl create secret generic other --from-literal restapi-password=a --from-literal superuser-password=` + r.password +
		` --from-literal replication-password=b`)
	c.refuses(upgrade+"--set existingSecret=other", "has another replication-password than shop-passwords")
	c.sh(`kubectl patch secret other -p "{\"data\": $(kubectl get secret shop-passwords -o 'jsonpath={.data}')}"
		` + upgrade + "--dry-run=server --set existingSecret=other")
	r.step("an upgrade changes no pod", r.upgradeNothing)
	r.step("an upgrade replaces the pods", r.upgradePods)
	r.step("all pods are deleted", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		c.sh("kubectl delete pods --all --wait=false")
		c.endInTime(append(replicas, primary)...)
	})
	r.step("the release is installed again", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		c.sh("helm uninstall shop")
		c.endInTime(append(replicas, primary)...)
		c.refuses(install+otherKind, "useEndpoints must stay .* shop-config")
		c.sh(install + kind)
	})
	if shown := c.in(c.node.Pods()[0], "regent show-config"); !strings.Contains(shown, "work_mem: 7MB") {
		t.Errorf("the dynamic configuration was lost:\n%s", shown)
	}
}

func (r *release) runCommands(primary *kubelet.Pod, replicas []*kubelet.Pod) {
	r.in(replicas[0], "regent config validate /etc/regent/patroni.yml; regent list")
	r.in(replicas[0], "regent edit-config --force -p work_mem=7MB; regent reload shop --force")
	if code := r.sh("curl -s -o /dev/null -w '%{http_code}' -X POST http://" + primary.IP + ":8008/reload"); code != "401" {
		r.Errorf("a request without the password got %s", code)
	}
	if found := r.addresses(r.Context(), "shop-members"); len(found) != r.members {
		r.Errorf("the headless Service has %v", found)
	}
	for _, foreign := range []string{"patch pods/other-0", "patch $(kubectl get configmaps -o name | grep shop-files)", "get secrets"} {
		r.refuses("kubectl auth can-i --as system:serviceaccount:default:shop "+foreign, "^no")
	}
}

func (r *release) deletePrimary(primary *kubelet.Pod, _ []*kubelet.Pod) {
	r.sh("kubectl delete pod --wait=false " + primary.Name)
	r.endInTime(primary)
	if next, _ := r.healthy(); next.Name == primary.Name {
		r.Errorf("%s did not hand over", primary.Name)
	}
}

func (r *release) evictTwo(primary *kubelet.Pod, replicas []*kubelet.Pod) {
	evict := func(p *kubelet.Pod) error {
		_, err := r.server.API().Admin(r.Context(), http.MethodPost, kube.Path("default", "pods", p.Name)+"/eviction",
			fmt.Sprintf(`{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": %q}}`, p.Name))
		return err
	}
	r.Await("the budget allows one eviction", func() bool { return evict(primary) == nil })
	if err := evict(replicas[0]); !kube.HasStatus(err, http.StatusTooManyRequests) {
		r.Errorf("the second eviction: %v", err)
	}
	r.endInTime(primary)
}

func (r *release) upgradeNothing(*kubelet.Pod, []*kubelet.Pod) {
	const state = `kubectl get configmaps,endpoints,pods -l cluster-name=shop \
		-o 'jsonpath={..metadata.uid} {..annotations.acquireTime} {..annotations.config} {..annotations.initialize}'
		kubectl get secrets shop-passwords shop-authority shop-server-tls -o 'jsonpath={..data}'`
	before := r.sh(state)
	r.sh(upgrade + "--wait --set config.bootstrap.dcs.ttl=60")
	if after := r.sh(state); after != before {
		r.Errorf("before: %s\nafter: %s", before, after)
	}
}

func (r *release) upgradePods(primary *kubelet.Pod, replicas []*kubelet.Pod) {
	r.sh(upgrade + "--wait --set config.postgresql.parameters.shared_buffers=48MB")
	r.endInTime(append(replicas, primary)...)
	r.healthy()
	for _, p := range r.node.Pods() {
		if got := r.in(p, "psql -Atc 'SHOW shared_buffers'"); got != "48MB" {
			r.Errorf("%s has shared_buffers %s", p.Name, got)
		}
	}
}
