package install

import (
	"testing"

	"github.com/pgregent/regent/internal/provision/plan"
)

func TestAStandbyClusterFollowsThePlannedHostsUnlessAnOperatorHasChosen(t *testing.T) {
	for current, want := range map[string]string{
		`{"ttl":20,"standby_cluster":{"host":"a,b","port":5432,"primary_slot_name":"dr"}}`: `{"host":"b,c","port":5432,"primary_slot_name":"dr"}`,
		`{"ttl":20,"standby_cluster":{"host":"a","port":5432}}`:                            "",
		`{"ttl":20}`: "",
	} {
		tree, err := plan.TreeOf([]byte(current))
		if err != nil {
			t.Fatal(err)
		}
		got := withRemoteHosts(tree, []string{"a", "b"}, []string{"b", "c"})
		if got["standby_cluster"] != want || (got == nil) != (want == "") || got != nil && got["ttl"] != "20" {
			t.Errorf("%s has become %v", current, got)
		}
	}
}
