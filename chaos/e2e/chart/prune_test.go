package chart

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

func TestArgoCDFindsNothingToPruneAfterAnUpgrade(t *testing.T) {
	c := start(t)
	c.sh("helm install shop " + latestChart + " --set image=regent:" + latestRelease)
	r := c.connectAsDBA()
	c.sh("kubectl get configmap shop-leader")
	r.step("the release is upgraded", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		c.sh(upgrade + "--set image=$IMAGE")
		c.endInTime(append(replicas, primary)...)
	})
	c.in(c.node.Pods()[0], "regent edit-config --force -p work_mem=7MB")
	if found := c.extraneous(); len(found) > 0 {
		t.Errorf("Argo CD would prune %v", found)
	}
}

// extraneous returns what Argo CD would prune, or report as out of sync, if it tracked the release by its label. Argo CD
// itself does not run. It takes a StatefulSet for the owner of the claims that are named after it, and a Service for that
// of its Endpoints.
func (c *cluster) extraneous() (found []string) {
	c.Helper()
	var list struct {
		Items []struct {
			Kind     string
			Metadata struct {
				Name            string
				Annotations     map[string]string
				OwnerReferences []struct{}
			}
		}
	}
	c.Must(json.Unmarshal([]byte(c.sh("kubectl get all,pvc,secrets,configmaps -l app.kubernetes.io/instance=shop -o json")), &list))
	for _, o := range list.Items {
		a, name := o.Metadata.Annotations, o.Kind+"/"+o.Metadata.Name
		owned := len(o.Metadata.OwnerReferences) > 0 || regexp.MustCompile(`^PersistentVolumeClaim/data-shop-\d+$`).MatchString(name)
		exempt := slices.Contains(strings.Split(a["argocd.argoproj.io/sync-options"], ","), "Prune=false") &&
			a["argocd.argoproj.io/compare-options"] == "IgnoreExtraneous"
		if rendered := a["meta.helm.sh/release-name"] != ""; !rendered && !owned && !exempt {
			found = append(found, name)
		}
	}
	return found
}
