package story

import (
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestARequestIsToldWithItsSite(t *testing.T) {
	for want, f := range map[string]events.FailoverRequest{
		"pg00 to anyone":              {Leader: "pg00"},
		"pg00 to anyone in site west": {Leader: "pg00", Site: "west"},
		"pg00 to pg01":                {Leader: "pg00", Candidate: "pg01"},
	} {
		for _, got := range []string{
			requestSentence(events.SwitchoverRequested{From: f.Leader, To: f.Candidate, Site: f.Site}),
			clusterSentence(events.ClusterView{Failover: f}),
		} {
			if !strings.HasSuffix(got, want) {
				t.Errorf("%q does not end with %q", got, want)
			}
		}
	}
}
