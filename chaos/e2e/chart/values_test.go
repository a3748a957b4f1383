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
			c.await("both standbys are synchronous", func() bool { return strings.Count(c.in(last, "regent list"), "Sync Standby") == 2 })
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
