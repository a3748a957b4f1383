package consul

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

func TestTheServiceFollowsTheMemberAndItsSettings(t *testing.T) {
	t.Parallel()
	told := make(chan string, 10)
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var service struct{ Tags []string }
		_ = json.NewDecoder(r.Body).Decode(&service) // a deregistration has no body
		told <- fmt.Sprintf("%s %s %s", strings.TrimPrefix(r.URL.Path, "/v1/agent/service/"), service.Tags, r.Header.Get("X-Consul-Token"))
		if strings.Contains(r.URL.Path, "deregister") {
			http.NotFound(w, r) // Consul has removed it already
		}
	}))
	defer agent.Close()
	s := opened(t, Config{URL: agent.URL, Base: based("main"), Scope: "main", Name: "pg01", Token: "old"})
	expect := func(want string) {
		t.Helper()
		select {
		case got := <-told:
			if got != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		case <-limited(t).Done():
			t.Fatalf("got no request, want %q", want)
		}
	}
	publish := func(state string, lease events.LeaseID) {
		value := fmt.Appendf(nil, `{"state":%q,"role":"replica"}`, state)
		s.announce(dcs.Txn{Writes: []dcs.Write{{Key: dcs.MemberKey("pg01"), Value: value, Lease: lease}}})
	}
	publish("running", "first")
	s.Announce(Service{Enabled: true})
	expect("register [replica] old")
	s.Announce(Service{Enabled: true, Tags: []string{"blue"}})
	expect("register [blue replica] old")
	s.UseToken("new")
	expect("register [blue replica] new")
	publish("starting", "first")
	publish("running", "first")
	expect("register [blue replica] new")
	publish("running", "second")
	expect("register [blue replica] new")
	s.Announce(Service{})
	expect("deregister/main/pg01 [] new")
	s.Announce(Service{Enabled: true, Tags: []string{"blue"}})
	expect("register [blue replica] new")
	publish("stopping", "second")
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	expect("deregister/main/pg01 [] new")
}
