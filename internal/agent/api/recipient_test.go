package api

import (
	"net/http"
	"testing"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/client/restclient"
)

type inNamespace struct{ dcs.Store }

func (inNamespace) Namespace() string { return "live" }

func TestARequestForAnotherMemberIsRefused(t *testing.T) {
	bubble(t, func(w *world) {
		w.server.opt.Store = inNamespace{w.client}
		for recipient, refused := range map[string]bool{
			"": false, "%": false, "name=pg00&scope=demo&namespace=live": false, "name=pg00&scope=demo&namespace=": false,
			"name=pg01&scope=demo": true, "name=pg00&scope=cart": true, "name=pg00&scope=demo&namespace=copy": true,
		} {
			r := &request{method: http.MethodGet, path: "/liveness", header: http.Header{restclient.HeaderRecipient: {recipient}}}
			if out := w.server.answer(w.t.Context(), nil, r); (out.code == http.StatusMisdirectedRequest) != refused {
				t.Errorf("%q: %d %s", recipient, out.code, out.body)
			}
		}
	})
}
