package etcdtest

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Proxy runs etcd's own gRPC proxy in front of the cluster, for one test, and returns its URL.
func (c *Cluster) Proxy(tb testing.TB) string {
	tb.Helper()
	addr, dir := freeAddr(tb), tb.TempDir()
	cmd := exec.Command(c.binary, "grpc-proxy", "start", "--endpoints", strings.Join(c.URLs(), ","),
		"--listen-addr", addr, "--data-dir", filepath.Join(dir, "proxy"))
	cmd.Dir = dir
	proxy := procs.Server{Log: filepath.Join(dir, "log")}
	if err := proxy.Start(cmd, nil); err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = proxy.Kill() }) // it may be gone
	ctx, cancel := context.WithTimeout(tb.Context(), timeout)
	defer cancel()
	if err := (&Server{client: addr}).listens(ctx); err != nil {
		tb.Fatalf("etcd's proxy doesn't come up: %v", err)
	}
	return "http://" + addr
}
