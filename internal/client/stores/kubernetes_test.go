package stores

import (
	"os"
	"path/filepath"
	"testing"
)

func TestAPodsAccountComesBeforeAKubeconfig(t *testing.T) {
	account := t.TempDir()
	env := map[string]string{"KUBERNETES_SERVICE_HOST": "::1", "KUBERNETES_SERVICE_PORT": "443", "HOME": "/h"}
	expect := func(service, kubeconfig string) {
		t.Helper()
		if c := kubernetesLogin(func(name string) string { return env[name] }, account); c.Service != service || c.Kubeconfig != kubeconfig {
			t.Errorf("%v: service %q, kubeconfig %q", env, c.Service, c.Kubeconfig)
		}
	}
	expect("", "/h/.kube/config")
	env["KUBECONFIG"] = "/a:/b"
	expect("", "/a:/b")
	if err := os.WriteFile(filepath.Join(account, "token"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	expect("[::1]:443", "")
	delete(env, "KUBERNETES_SERVICE_HOST")
	expect("", "/a:/b")
}
