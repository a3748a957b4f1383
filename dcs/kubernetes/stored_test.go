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
	opens(t, simulated(true), "testdata/ledger-1.json", `
config@6 [] {"ttl":30}
leader@4 [n1] n1
members/n1@5 [n1] {"conn_url":"","api_url":"","state":"running","role":"primary","version":""}
regent/term@9 [] {"term":2}
status@6 [] {"optime":7,"current_site":"east"}
sync@9 [] {"leader":"n1"}
`)
}

// The sample has ConfigMaps with every key that a cluster with sites uses.
func TestTheAnnotationsOfD22623aOpen(t *testing.T) {
	opens(t, simulated(false), "testdata/d22623a.json", `
config@13 [] {"ttl":30}
failover@9 [] {"leader":"n1","site":"west"}
failsafe@16 [] {"n1":"http://n1:8008/patroni"}
history@16 [] [[1,5,"no recovery target specified"]]
initialize@13 [] 7725359685996873036
leader@4 [n1] n1
members/n1@5 [n1] {"conn_url":"","api_url":"","state":"running","role":"primary","version":""}
members/n2@8 [n2] {"conn_url":"","api_url":"","state":"running","role":"replica","version":""}
regent/term@13 [] {"term":2}
status@9 [] {"optime":7,"slots":{"a":5},"current_site":"east"}
sync@9 [] {"leader":"n1","quorum":0,"sync_standby":"n2"}
`)
}

// The sample has Endpoints, with the record of backups.
func TestTheAnnotationsOfA7e6c35Open(t *testing.T) {
	opens(t, simulated(true), "testdata/a7e6c35.json", `
config@9 [] {"ttl":30}
initialize@9 [] 7725359685996873036
leader@4 [n1] n1
members/n1@5 [n1] {"conn_url":"","api_url":"","state":"running","role":"primary","version":""}
members/n2@8 [n2] {"conn_url":"","api_url":"","state":"running","role":"replica","version":""}
regent/backup@15 [] {"good":{"member":"n1","ended":"2027-01-02T03:04:05Z"}}
regent/term@9 [] {"term":2}
status@12 [] {"optime":7}
sync@12 [] {"leader":"n1","quorum":0,"sync_standby":"n2"}
`)
}

func opens(t *testing.T, on stage, file, want string) {
	on(t, func(w *world) {
		var sample map[string][]layout.Meta
		data, err := os.ReadFile(file)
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
		w.equal("keys", got, want)
	})
}
