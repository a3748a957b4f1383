package chart

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

func TestACopyOnConfigMapsKeepsAwayFromTheOriginal(t *testing.T) {
	copyBesideOriginal(t, false, "configmaps")
}

func TestACopyWithEndpointsAndPodsKeepsAwayFromTheOriginal(t *testing.T) {
	copyBesideOriginal(t, true, "configmaps,endpoints,pods")
}

func TestACopyWithoutTheStateKeepsAwayFromTheOriginal(t *testing.T) {
	copyBesideOriginal(t, true, "configmaps")
}

func copyBesideOriginal(t *testing.T, endpoints bool, kinds string) {
	c := start(t)
	c.sh(install + fmt.Sprint("--set useEndpoints=", endpoints))
	r := c.connect(c.generatedPassword())
	r.step("the release is copied", func(primary *kubelet.Pod, _ []*kubelet.Pod) {
		originals, other := c.node.Pods(), c.namespace("copy")
		c.Await("a standby is synchronous", func() bool { return strings.Contains(c.in(primary, "regent list"), "Sync Standby") })
		c.in(primary, "psql -c 'CREATE TABLE copied AS SELECT 7'")
		c.copyObjects(other, "serviceaccounts,roles,rolebindings,secrets,services,pvc")
		for _, p := range originals {
			c.copyVolume(other, p)
		}
		const position = "kubectl get configmaps,endpoints -o 'jsonpath={..annotations.optime}' 2>/dev/null"
		copied := c.sh(position)
		c.Await("the objects are newer than the volumes", func() bool { return c.sh(position) != copied })
		const streams = "psql -Atc 'SELECT pid, client_addr FROM pg_stat_replication ORDER BY 1'"
		before := c.in(primary, streams)
		c.copyObjects(other, kinds+",controllerrevisions,statefulsets")

		isOriginal := func(a string) bool {
			return slices.ContainsFunc(originals, func(p *kubelet.Pod) bool { return address(p) == a })
		}
		var leader *kubelet.Pod
		other.Await("the copy has a primary and two replicas", func() bool {
			pods, found := other.node.Pods(), other.addresses(t.Context(), "shop")
			for _, p := range pods {
				if peers := other.peersOf(p); slices.ContainsFunc(peers, func(ip string) bool { return isOriginal(ip + ":5432") }) {
					t.Fatalf("the copy of %s has connected to the original: %v", p.Name, peers)
				}
				if slices.Equal(found, []string{address(p)}) {
					leader = p
				}
			}
			replicas := slices.DeleteFunc(other.addresses(t.Context(), "shop-replicas"), isOriginal)
			return leader != nil && len(replicas) == 2
		})
		other.Await("the copy takes writes", func() bool {
			out, _ := leader.Exec(t.Context(), "psql", "-Atqc", "DELETE FROM copied RETURNING *")
			return out == "7\n"
		})
		other.Await("no object names an original", func() bool {
			objects := other.sh("kubectl get configmaps,endpoints,endpointslices,pods -o json")
			return !slices.ContainsFunc(originals, func(p *kubelet.Pod) bool {
				return strings.Contains(objects, p.IP+":") || strings.Contains(objects, p.IP+`"`)
			})
		})
		if after := c.in(primary, streams); after != before || c.in(primary, "psql -Atc 'TABLE copied'") != "7" {
			t.Errorf("the original was disturbed; its streams were\n%s\nand are\n%s", before, after)
		}
	})
}

// peersOf returns the addresses to which a pod has a TCP connection, or has just closed one.
func (c *cluster) peersOf(p *kubelet.Pod) (found []string) {
	table, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp", p.Process.PID())) // the container may not be running yet
	for line := range strings.Lines(string(table)) {
		var ip [4]byte
		if _, err := fmt.Sscanf(strings.Fields(line)[2], "%2x%2x%2x%2x", &ip[3], &ip[2], &ip[1], &ip[0]); err == nil {
			found = append(found, fmt.Sprintf("%d.%d.%d.%d", ip[0], ip[1], ip[2], ip[3]))
		}
	}
	return found
}

// copyObjects creates the release's objects in another namespace as a backup tool does: with their labels and annotations,
// and without what the API server has assigned.
func (c *cluster) copyObjects(to *cluster, kinds string) {
	c.Helper()
	var list struct{ Items []map[string]any }
	c.Must(json.Unmarshal([]byte(c.sh("kubectl get -l app.kubernetes.io/instance=shop -o json 2>/dev/null "+kinds)), &list))
	var stream strings.Builder
	for _, o := range list.Items {
		m := o["metadata"].(map[string]any)
		o["metadata"] = map[string]any{"name": m["name"], "labels": m["labels"], "annotations": m["annotations"]}
		if spec, _ := o["spec"].(map[string]any); spec["clusterIP"] != "None" {
			delete(spec, "clusterIP")
			delete(spec, "clusterIPs")
		}
		subjects, _ := o["subjects"].([]any)
		for _, s := range subjects {
			s.(map[string]any)["namespace"] = to.node.namespace
		}
		delete(o, "status")
		if m["labels"].(map[string]any)["endpoints.kubernetes.io/managed-by"] == nil { // those exist with their Service
			c.Must(json.NewEncoder(&stream).Encode(o))
		}
	}
	c.Must(os.WriteFile(filepath.Join(c.dir, "copy.json"), []byte(stream.String()), 0o600))
	to.sh("kubectl create -f copy.json")
}

// copyVolume takes a snapshot of a pod's volume. It is consistent, because the pod is frozen for the last small step.
func (c *cluster) copyVolume(to *cluster, p *kubelet.Pod) {
	c.Helper()
	source, err := c.node.Volume(c.Context(), c.node.namespace, "data-"+p.Name)
	c.Must(err)
	target, err := c.node.Volume(c.Context(), to.node.namespace, "data-"+p.Name)
	c.Must(err)
	update := fmt.Sprintf("cp -auT '%s' '%s'", source, target)
	c.sh(update + " || true") // files may vanish meanwhile
	processes := strings.Join(strings.Fields(c.in(p, "exec pgrep ^regent\\|^postgres")), " ")
	c.in(p, "kill -STOP "+processes)
	c.sh(update)
	c.in(p, "kill -CONT "+processes)
}
