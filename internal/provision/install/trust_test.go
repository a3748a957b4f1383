package install

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/plan"
)

// A voter that is down may be ready for the new password or not, so it is neither passed over nor a reason to refuse.
func TestANewPasswordOfTheStoreIsCheckedWithEachVoter(t *testing.T) {
	for name, c := range map[string]struct {
		now, next      []string
		warns, refuses string
	}{
		"both accept it":         {now: []string{"b", "c"}, next: []string{"b", "c"}},
		"one accepts only it":    {now: []string{"b"}, next: []string{"b", "c"}},
		"one does not accept it": {now: []string{"b", "c"}, next: []string{"b"}, refuses: "cut this host off from c."},
		"one is silent":          {now: []string{"b"}, next: []string{"b"}, warns: "the store's server on c does not answer"},
	} {
		t.Run(name, func(t *testing.T) {
			var said strings.Builder
			j := &join{app: session.New(session.Env{Err: &said}), voters: voters{asked: true, now: c.now, next: c.next}}
			j.For, j.Cluster.Hosts = "a", []plan.Host{{Name: "a"}, {Name: "b"}, {Name: "c"}}
			j.steps = []step{{
				Path: "/etc/regent/regent.yml", Text: []byte("raft: {password: new}\n"),
				verdict: due, found: []byte("raft: {password: old}\n"),
			}}
			err := j.checkTrust(t.Context())
			if (err != nil) != (c.refuses != "") || err != nil && !strings.Contains(err.Error(), c.refuses) {
				t.Errorf("the error is %v, want %q", err, c.refuses)
			}
			if got := said.String(); (got != "") != (c.warns != "") || !strings.Contains(got, c.warns) || strings.Count(got, "\n") > 1 {
				t.Errorf("the warnings are %q, want %q", got, c.warns)
			}
		})
	}
}
