package kubernetes

import (
	"encoding/json"
	"fmt"
	"os"
	"testing"

	"github.com/pgregent/regent/dcs/kubernetes/internal/layout"
)

// The sample has a leader, its pod, and an open note for the sync key. It is never written again.
func TestLedgerFormat1Opens(t *testing.T) {
	simulated(true)(t, func(w *world) {
		var sample map[string][]layout.Meta
		data, err := os.ReadFile("testdata/ledger-1.json")
		w.must(err)
		w.must(json.Unmarshal(data, &sample))
		m := w.server.(*model)
		m.log = make([]change, 100)
		for resource, objects := range sample {
			for _, meta := range objects {
				m.objects[[2]string{resource, meta.Name}] = layout.Object{Meta: meta}
			}
		}
		got := "\n"
		for _, kv := range w.view(w.open("")).KVs {
			got += fmt.Sprintf("%s@%d [%s] %s\n", kv.Key, kv.Version, kv.Lease, kv.Value)
		}
		w.equal("keys", got, `
config@6 [] {"ttl":30}
leader@4 [n1] n1
members/n1@5 [n1] {"conn_url":"","api_url":"","state":"running","role":"primary","version":""}
regent/term@9 [] {"term":2}
status@6 [] {"optime":7,"current_site":"east"}
sync@9 [] {"leader":"n1"}
`)
	})
}
