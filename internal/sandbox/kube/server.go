package kube

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Options say where a server runs.
type Options struct {
	// Programs is the directory that Find returns, and Dir the directory to create.
	Programs, Dir string
	// Etcd is the URL of the etcd that holds the objects.
	Etcd string
	// Addr is the IP address and port to listen on.
	Addr string
	// Launch, if set, starts the processes, for example in another network namespace.
	Launch func(*exec.Cmd) error
}

// Server is an API server and its controller manager. Both die with this process. Its methods are safe for concurrent
// use.
type Server struct {
	// API and Controllers are the two processes.
	API, Controllers procs.Server

	opt    Options
	admin  string // the administrator's token
	client *http.Client
	queue  atomic.Pointer[Queue]
}

const (
	requestTimeout = 30 * time.Second
	pollEvery      = 100 * time.Millisecond
)

// New creates a server's directory and keys. Nothing runs yet.
func New(o Options) (*Server, error) {
	s := &Server{opt: o, admin: rand.Text()}
	s.API.Log, s.Controllers.Log = s.file("apiserver.log"), s.file("controllers.log")
	if err := os.Mkdir(o.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("prepare the API server: %w", err)
	}
	err := errors.Join(s.certify(), s.WriteKubeconfig(s.file("admin"), o.Addr, s.admin),
		os.WriteFile(s.file("tokens.csv"), []byte(s.admin+",admin,admin,system:masters\n"), 0o600))
	if err != nil {
		return nil, fmt.Errorf("prepare the API server: %w", err)
	}
	return s, nil
}

func (s *Server) file(name string) string { return filepath.Join(s.opt.Dir, name) }

// Addr is where the API server listens, or its Queue.
func (s *Server) Addr() string {
	if q := s.queue.Load(); q != nil {
		return q.listener.Addr().String()
	}
	return s.opt.Addr
}

func (s *Server) start() error {
	host, port, err := net.SplitHostPort(s.opt.Addr)
	if err != nil {
		return fmt.Errorf("start the API server: %w", err)
	}
	return s.launch(&s.API, apiServer, "--etcd-servers="+s.opt.Etcd,
		"--bind-address="+host, "--secure-port="+port, "--advertise-address="+host, "--endpoint-reconciler-type=none",
		"--tls-cert-file="+s.CAFile(), "--tls-private-key-file="+s.keyFile(),
		"--token-auth-file="+s.file("tokens.csv"), "--authorization-mode=RBAC", "--service-account-issuer=test",
		"--service-account-key-file="+s.keyFile(), "--service-account-signing-key-file="+s.keyFile(),
		"--service-cluster-ip-range=10.99.0.0/24")
}

func (s *Server) launch(process *procs.Server, program string, args ...string) error {
	cmd := exec.Command(filepath.Join(s.opt.Programs, program), args...)
	cmd.Dir, cmd.Env = s.opt.Dir, []string{"KUBECONFIG=" + s.file("admin")}
	return process.Start(cmd, s.opt.Launch)
}

// Run starts the API server unless it is running, and returns when it is ready.
func (s *Server) Run(ctx context.Context) error {
	if err := s.start(); err != nil {
		return err
	}
	return await(ctx, &s.API, "the API server", func() error {
		_, err := s.Admin(ctx, http.MethodGet, "/readyz", "")
		return err
	})
}

// StartControllers starts the controller manager, and returns when it maintains Endpoints.
func (s *Server) StartControllers(ctx context.Context) error {
	err := s.launch(&s.Controllers, controllerManager, "--kubeconfig="+s.file("admin"), "--secure-port=0", "--leader-elect=false",
		"--controllers=endpoint,endpointslice,endpointslicemirroring,statefulset,serviceaccount,garbagecollector,disruption,pvc-protection,"+
			"job,cronjob")
	if err != nil {
		return err
	}
	name := "probe-" + strings.ToLower(rand.Text())
	err = s.create(ctx, Path("default", "services", ""), name, `"spec": {"clusterIP": "None", "selector": {"probe": "none"}}`)
	if err != nil {
		return err
	}
	return await(ctx, &s.Controllers, "the controller manager", func() error {
		_, err := s.Admin(ctx, http.MethodGet, Path("default", "endpoints", name), "")
		return err
	})
}

// await repeats check until it succeeds, or the process or ctx ends.
func await(ctx context.Context, process *procs.Server, what string, check func() error) error {
	for {
		err := check()
		if err == nil {
			return nil
		}
		select {
		case <-process.Gone():
			return fmt.Errorf("wait for %s: the process has ended\n%s", what, process.Tail(20))
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w\n%s", what, errors.Join(context.Cause(ctx), err), process.Tail(20))
		case <-time.After(pollEvery):
		}
	}
}

// Close kills both processes. The directory stays.
func (s *Server) Close() error { return errors.Join(s.Controllers.Kill(), s.API.Kill()) }

// Admin sends a request with all rights, and returns the answer's body. A PATCH is a merge patch. A status other than
// 2xx is a *StatusError.
func (s *Server) Admin(ctx context.Context, method, path, body string) ([]byte, error) {
	return s.Send(ctx, s.admin, method, path, body)
}

// StatusError is an answer other than 2xx.
type StatusError struct {
	Code int
	Body string
}

func (e *StatusError) Error() string { return fmt.Sprintf("answer %d: %s", e.Code, e.Body) }

// HasStatus reports whether err is an answer with that status code.
func HasStatus(err error, code int) bool {
	var status *StatusError
	return errors.As(err, &status) && status.Code == code
}

// Send is Admin with the rights of a token.
func (s *Server) Send(ctx context.Context, token, method, path, body string) ([]byte, error) {
	return s.send(ctx, token, method, path, strings.NewReader(body))
}

func (s *Server) send(ctx context.Context, token, method, path string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "https://"+s.opt.Addr+path, body)
	if err != nil {
		return nil, err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/merge-patch+json")
	}
	resp, err := s.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	said, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode/100 != 2 {
		err = &StatusError{resp.StatusCode, string(bytes.TrimSpace(said))}
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	return said, nil
}
