package testcluster

import (
	"net/http"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

func TestAPodHasOnlyItsRightsAlsoAfterARestart(t *testing.T) {
	s := StartAPIServer(t)
	s.Namespace(t, "one", "endpoints")
	s.Pod(t, "one", "n1", map[string]string{"cluster-name": "demo"}, "10.98.0.1")
	token, pod := s.Token(t, "one", "n1"), kube.Path("one", "pods", "n1")
	s.Controllers(t)()
	s.Kill()
	must(t, s.Run())

	_, err := s.api.Send(t.Context(), token, http.MethodPatch, pod, `{"metadata": {"labels": {"role": "primary"}}}`)
	must(t, err)
	for method, path := range map[string]string{http.MethodDelete: pod, http.MethodGet: kube.Path("one", "configmaps", "")} {
		if _, err := s.api.Send(t.Context(), token, method, path, ""); !kube.HasStatus(err, http.StatusForbidden) {
			t.Errorf("%s %s: %v, want 403", method, path, err)
		}
	}
}
