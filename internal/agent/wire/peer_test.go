package wire

import (
	"testing"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/base/scrub"
	"github.com/pgregent/regent/internal/client/restclient"
)

// The tests of package fsm read Regent's own answers. These are the ones that only Patroni or an earlier release gives.
func TestAPeerIsAPrimaryByItsPositionOrByItsRole(t *testing.T) {
	for body, want := range map[string]bool{
		`{"role":"demoted","xlog":{"location":1}}`:          true,
		`{"role":"primary","xlog":{"received_location":1}}`: true,
		`{"role":"master","xlog":{"received_location":1}}`:  true,
		`{"role":"replica","xlog":{"received_location":1}}`: false,
		`{"role":"primary"}`:                                false,
	} {
		status, err := restclient.ParseStatus([]byte(body))
		if p := Peer("pg02", restclient.Answer{Status: status}, 0); err != nil || p.Primary != want {
			t.Errorf("%s: %+v, %v", body, p, err)
		}
	}
}

func TestTheLockIsHandedOverOnlyToTheLeaseThatTheCandidateRenews(t *testing.T) {
	var s fsm.State
	s.Store.View.Members = []events.Member{{Name: "pg02", HandOff: "L2"}}
	for digest, want := range map[string]bool{scrub.Digest("L2"): true, scrub.Digest("L3"): false, "": true} {
		if p := Candidate(&s, events.Peer{Name: "pg02", Reachable: true}, digest); p.Reachable != want || (p.Why == "") != want {
			t.Errorf("with the digest %q: %+v", digest, p)
		}
	}
	if p := Candidate(&s, events.Peer{Name: "pg02", Why: "it is down"}, scrub.Digest("L3")); p.Why != "it is down" {
		t.Errorf("an unreachable candidate: %+v", p)
	}
}

func TestAPeerWhoseServerIsDownKeepsTheLaterOfItsTimelines(t *testing.T) {
	answer := restclient.Answer{Timeline: 3, Regent: restclient.RegentStatus{DownTimeline: 2}}
	if p := Peer("pg02", answer, 0); p.Timeline != 3 {
		t.Errorf("%+v", p)
	}
}
