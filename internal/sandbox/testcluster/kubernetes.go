package testcluster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/procs"
)

// timeout bounds each wait. The API server starts slowly on a busy host.
const timeout = 3 * time.Minute

// APIServer is an API server with its etcd. A method that takes the test fails it on an error.
type APIServer struct {
	api   *kube.Server
	owner testing.TB
}

// KubernetesPrograms returns the directory of Kubernetes' binaries. Without them it skips the test, or fails it if CI is set. It
// also skips under -short.
func KubernetesPrograms(tb testing.TB) string {
	tb.Helper()
	if testing.Short() {
		tb.Skip("starts a Kubernetes API server")
	}
	dir, err := kube.Find()
	if err != nil && os.Getenv("CI") == "" {
		tb.Skip(err)
	}
	must(tb, err)
	return dir
}

// StartAPIServer returns a ready server, which ends with the test. It skips as Programs does.
func StartAPIServer(tb testing.TB) *APIServer {
	tb.Helper()
	return StartAPIServerOn(tb, freeAddr(tb), nil)
}

// StartAPIServerOn is Start in the network namespace in which launch starts processes. The server listens on addr.
func StartAPIServerOn(tb testing.TB, addr string, launch func(*exec.Cmd) error) *APIServer {
	tb.Helper()
	programs, dir := KubernetesPrograms(tb), tb.TempDir()
	etcd := startEtcd(tb, dir, launch)
	api, err := kube.New(kube.Options{Programs: programs, Dir: filepath.Join(dir, "kube"), Etcd: etcd, Addr: addr, Launch: launch})
	must(tb, err)
	tb.Cleanup(func() { must(tb, api.Close()) })
	s := &APIServer{api: api, owner: tb}
	must(tb, s.Run())
	return s
}

// startEtcd returns the URL of a new etcd. The API server waits until that answers.
func startEtcd(tb testing.TB, dir string, launch func(*exec.Cmd) error) string {
	tb.Helper()
	client, peer := "http://"+freeAddr(tb), "http://"+freeAddr(tb)
	cmd := exec.Command(etcdtest.Binary(tb, etcdtest.V37), "--unsafe-no-fsync", "--initial-cluster=default="+peer,
		"--listen-client-urls="+client, "--advertise-client-urls="+client, "--listen-peer-urls="+peer, "--initial-advertise-peer-urls="+peer)
	cmd.Dir, cmd.Env = dir, []string{"KUBECONFIG=" + os.DevNull}
	etcd := &procs.Server{Log: filepath.Join(dir, "etcd.log")}
	must(tb, etcd.Start(cmd, launch))
	tb.Cleanup(func() { must(tb, etcd.Kill()) })
	return client
}

func freeAddr(tb testing.TB) string {
	tb.Helper()
	port, err := procs.TakePort(61000, 65499)
	must(tb, err)
	tb.Cleanup(func() { must(tb, port.Release()) })
	return fmt.Sprintf("127.0.0.1:%d", port.Number)
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}

// API returns the server with the methods that return their errors.
func (s *APIServer) API() *kube.Server { return s.api }

// Addr is where the API server listens.
func (s *APIServer) Addr() string { return s.api.Addr() }

// CAFile returns the path of the certificate that clients must trust.
func (s *APIServer) CAFile() string { return s.api.CAFile() }

// Kill kills the API server. Its objects stay in etcd.
func (s *APIServer) Kill() {
	if err := s.api.API.Kill(); err != nil {
		s.owner.Errorf("kill the API server: %v", err)
	}
}

// Run starts the API server again, and returns when it is ready.
func (s *APIServer) Run() error {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return s.api.Run(ctx)
}

// Controllers starts the controller manager, and returns when it works. It runs until stop or the end of the test.
func (s *APIServer) Controllers(tb testing.TB) (stop func()) {
	tb.Helper()
	stop = func() { must(tb, s.api.Controllers.Kill()) }
	tb.Cleanup(stop)
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	must(tb, s.api.StartControllers(ctx))
	return stop
}

// Namespace creates a namespace whose service account has the rights that Crunchy's operator grants, for the resource
// "configmaps" or "endpoints". It returns when they are in effect.
func (s *APIServer) Namespace(tb testing.TB, name, resource string) {
	tb.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	must(tb, s.api.Namespace(ctx, name, resource))
}

// Pod creates a pod object that is running and ready at that IP address.
func (s *APIServer) Pod(tb testing.TB, namespace, name string, labels map[string]string, ip string) {
	tb.Helper()
	must(tb, s.api.Pod(context.Background(), namespace, name, labels, ip))
}

// Token returns a new token of the namespace's service account. Unless pod is "", it is bound to that pod.
func (s *APIServer) Token(tb testing.TB, namespace, pod string) string {
	tb.Helper()
	token, err := s.api.Token(context.Background(), namespace, pod)
	must(tb, err)
	return token
}

// Kubeconfig writes a kubeconfig for addr, which may be a TCP proxy on 127.0.0.1. Its current context is "test", and
// the token is in the file path+".token".
func (s *APIServer) Kubeconfig(tb testing.TB, addr, token string) (path string) {
	tb.Helper()
	path = filepath.Join(tb.TempDir(), "kubeconfig")
	must(tb, s.api.WriteKubeconfig(path, addr, token))
	return path
}

// Admin sends a request with all rights, and returns the body of a 2xx answer. A PATCH is a merge patch.
func (s *APIServer) Admin(tb testing.TB, method, path, jsonBody string) []byte {
	tb.Helper()
	said, err := s.api.Admin(context.Background(), method, path, jsonBody)
	must(tb, err)
	return said
}
