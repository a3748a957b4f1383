package api

import (
	"log/slog"
	"net/http"
	"strings"
	"testing"

	"github.com/pgregent/regent/events"
)

// silentPeers lets every member that the world doesn't know hang.
type silentPeers struct{ *world }

func (p silentPeers) RoundTrip(r *http.Request) (*http.Response, error) {
	if _, known := p.peers[r.URL.Host]; known {
		return p.world.RoundTrip(r)
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestACandidateIsLoggedAsSilentOnlyAfterTheTimeout(t *testing.T) {
	bubble(t, func(w *world) {
		var log strings.Builder
		w.opt.Log, w.opt.Peers = slog.New(slog.NewTextHandler(&log, nil)), &http.Client{Transport: silentPeers{w}}
		w.peers["near"] = `{"xlog":{}}`
		s := w.build()
		near, far := events.Member{Name: "near", APIURL: "http://near/patroni"}, events.Member{Name: "far", APIURL: "http://far/patroni"}
		if why := s.noneGood(w.t.Context(), []events.Member{near, far}, true); why != "" || strings.Contains(log.String(), "member=far") {
			w.t.Errorf("another candidate answered first: refused with %q, logged %q", why, &log)
		}
		if why := s.noneGood(w.t.Context(), []events.Member{far}, true); why == "" || !strings.Contains(log.String(), "member=far") {
			w.t.Errorf("no candidate answered: refused with %q, logged %q", why, &log)
		}
	})
}
