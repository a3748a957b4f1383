package plan

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
)

func sample() (Applied, Cluster) {
	c := New("shop", "SAMPLE")
	c.Hosts, c.AppHosts = []Host{{Name: "pg1", Address: "10.0.0.11"}}, []string{"ops@app"}
	c.PostgreSQL.Parameters = Values{{Name: "work_mem", Text: "8MB"}, {Name: "app.salt", Text: "pepper"}}
	r := Applied{
		Without: []string{"regent.takeover_in_failsafe"}, Unasked: []string{"pg1"}, ByHand: true,
		Hosts: map[string]AppliedHost{"ops@app": {Hostname: "app", Addresses: []string{"10.0.0.20"}}},
	}
	r.Describe(c, Tree{"ttl": "20"}, time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC))
	r.Advance(map[string]string{"clients": "0a"}, 6, "kim@admin")
	return r, c
}

func TestAStoredRecordOpensWhole(t *testing.T) {
	want, c := sample()
	text, err := os.ReadFile("testdata/dynamic-0.8.0.json")
	if err != nil {
		t.Fatal(err)
	}
	dynamic, _ := TreeOf(text) // then no record is found
	if got, found := AppliedIn(dynamic, c); !found || !reflect.DeepEqual(got, want) || got.Version != 7 ||
		got.Cluster().AppHosts[0] != "ops@app" {
		t.Errorf("%t: %+v", found, got)
	}
	if strings.Contains(want.Description, "pepper") {
		t.Error("the record has what may be a secret")
	}
	c.ID = "ANOTHER"
	if _, found := AppliedIn(dynamic, c); found {
		t.Error("another cluster takes the record for its own")
	}
}
