package daemon

import (
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/pgregent/regent/events"
)

func TestAnotherMemberAtTheFormerAddressIsNoTwin(t *testing.T) {
	for answer, twin := range map[string]bool{
		`{"patroni": {"scope": "shop", "name": "a"}}`: true,
		`{"patroni": {"scope": "/shop"}}`:             true,
		`Forbidden`:                                   true,
		`{"patroni": {"scope": "shop", "name": "b"}}`: false,
		`{"patroni": {"scope": "blog", "name": "a"}}`: false,
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, answer) }))
		check := twinCheck{name: "a", scope: "shop", peers: server.Client(), log: slog.New(slog.DiscardHandler)}
		if err := check.probe(t.Context(), events.ClusterView{Members: []events.Member{{Name: "a", APIURL: server.URL}}}); twin != (err != nil) {
			t.Errorf("%s: got %v", answer, err)
		}
		server.Close()
	}
}
