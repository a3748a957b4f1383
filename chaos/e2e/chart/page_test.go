package chart

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The commands of docs/kubernetes.md install, upgrade, uninstall and delete a cluster.
func TestThePageIsFollowed(t *testing.T) {
	c := start(t)
	page, err := os.ReadFile(filepath.Join(c.dir, "docs/kubernetes.md"))
	c.must(err)
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	if len(blocks) != 4 {
		t.Fatalf("the page has %d blocks of commands, and this test knows 4", len(blocks))
	}
	const objects = "kubectl get all,pvc,secrets,configmaps,endpoints,roles,rolebindings,pdb -o name"

	words := strings.Fields(c.sh(blocks[0][1]))
	r := c.connect(words[len(words)-1])
	c.sh(blocks[1][1])
	if primary, _ := r.healthy(); c.in(primary, "psql -Atc 'SHOW shared_buffers'") != "256MB" {
		t.Error("the upgrade has not changed the parameter")
	}
	r.stop()
	c.sh(blocks[2][1])
	c.sh(blocks[3][1])
	if left := c.sh(objects); strings.Contains(left, "shop") {
		t.Errorf("objects are left:\n%s", left)
	}
}
