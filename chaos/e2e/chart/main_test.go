package chart

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pgregent/regent/chaos/internal/kubelet"
	"github.com/pgregent/regent/chaos/machines"
	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/dcs/etcd3/etcdtest"
	"github.com/pgregent/regent/internal/sandbox/kube"
	"github.com/pgregent/regent/internal/sandbox/procs"
	"github.com/pgregent/regent/internal/sandbox/testcluster"
	"github.com/pgregent/regent/internal/sandbox/testset"
	"github.com/pgregent/regent/pgmgr/pgtest"
)

const (
	chart = "packaging/helm/regent"
	// latestChart is that of the latest release, which has the image regent:COMMIT.
	latestChart   = "latest/" + chart
	latestRelease = "55181ff"
	restricted    = "pod-security.kubernetes.io/enforce=restricted"
	timeout       = 3 * time.Minute
)

// sources are copied next to the binaries, because PostgreSQL's user may be unable to read the clone.
var sources = []string{"packaging/helm", "packaging/Containerfile", "docs"}

func TestMain(m *testing.M) {
	if err := kubelet.Init(); err != nil {
		panic(err)
	}
	if !testset.All() {
		os.Exit(m.Run()) // every test skips itself
	}
	clone, err := filepath.Abs("../../..")
	if err != nil {
		panic(err)
	}
	build := []string{"./cmd/regent", "./cmd/regent-keeper"}
	for _, path := range sources {
		build = append(build, filepath.Join(clone, path))
	}
	if etcd, err := etcdtest.Find(etcdtest.V37); err == nil {
		build = append(build, etcd)
	}
	if !pgtest.Inside() {
		build = append(build, buildFormerRelease(clone, latestRelease)...)
		build = append(build, buildImage(clone)...)
	}
	pgtest.MainIn(m, testbed.Run, build...)
}

// cluster is a Kubernetes cluster with one node, and a shell with helm and kubectl. The release is always named shop.
type cluster struct {
	testcluster.Kit
	testing.TB
	dir    string
	env    []string
	net    *testbed.Net
	server *testcluster.APIServer
	node   node
}

// node is the kubelet as one namespace sees it.
type node struct {
	*kubelet.Kubelet
	namespace string
}

func (n node) Pods() []*kubelet.Pod { return n.Kubelet.Pods(n.namespace) }

// offline returns only the shell, in a directory with the sources. It inherits no environment.
func offline(t testing.TB) *cluster {
	t.Helper()
	testset.OnlyAll(t)
	testcluster.KubernetesPrograms(t)
	clients, err := kube.FindClients()
	if err == nil {
		err = testbed.Refused()
	}
	if err != nil {
		pgtest.Need(t, err.Error())
	}
	c := &cluster{TB: t, T: t, Ctx: t.Context(), Timeout: timeout, dir: t.TempDir()}
	c.Explain = func() string {
		pods, _ := c.try("kubectl get pods,endpointslices -o wide -L role")
		return pods
	}
	c.env = []string{"PATH=" + clients + ":/usr/bin:/bin", "HOME=" + c.dir, "KUBECONFIG=" + os.DevNull, "IMAGE=regent:test"}
	for _, path := range sources {
		c.sh(fmt.Sprintf("mkdir -p %s; cp -r '%s' %s", filepath.Dir(path), pgtest.Binary(t, filepath.Base(path)), path))
	}
	c.sh("mkdir latest; tar x -C latest -f " + pgtest.Binary(t, chartArchive(latestRelease)))
	return c
}

// start returns an empty cluster, which admits only pods that meet the Pod Security Standard "restricted".
func start(t testing.TB) *cluster {
	t.Helper()
	c := offline(t)
	if _, err := os.Stat("/usr/lib/postgresql/15/bin/postgres"); err != nil {
		pgtest.Need(t, "the image has Debian's PostgreSQL 15: "+err.Error())
	}
	var err error
	c.net, err = testbed.NewNet()
	c.Must(err)
	t.Cleanup(func() { c.Must(c.net.Close()) })
	host, err := c.net.Host("api")
	c.Must(err)
	c.server = testcluster.StartAPIServerOn(t, host.Addr()+":6443", host.Start)
	c.server.Controllers(t)
	c.env = kube.Environment(c.env, c.server.API().AdminKubeconfig())
	c.sh("kubectl label namespace default " + restricted)

	uid, err := strconv.Atoi(c.sh("grep -oP '(?<=POSTGRES_UID=)[0-9]+' " + chart + "/values.yaml"))
	c.Must(err)
	dir := t.TempDir()
	c.node = node{kubelet.New(kubelet.Options{API: c.server.API(), Net: c.net, Dir: dir, Images: images(t), PostgresUID: uid}), "default"}
	shim, err := c.node.Kubectl(c.sh("command -v kubectl"))
	c.Must(err)
	c.env = append(c.env, "PATH="+shim+":"+c.sh("echo $PATH"))
	t.Cleanup(func() {
		testset.KeepIfFailed(t, dir)
		logs, _ := filepath.Glob(dir + "/*.log")
		if t.Failed() {
			for _, log := range logs {
				t.Logf("%s:\n%s", filepath.Base(log), procs.Tail(log, 60))
			}
		}
	})
	c.background(c.node.Run)
	return c
}

// namespace returns the same cluster, with its shell, pods and Services in another namespace. A missing one is created.
func (c *cluster) namespace(name string) *cluster {
	c.Helper()
	other, config := *c, filepath.Join(c.TempDir(), "kubeconfig")
	c.sh(fmt.Sprintf(`kubectl get namespace %[1]s || kubectl create namespace %[1]s; kubectl label namespace %[1]s %[2]s
		cp "$KUBECONFIG" %[3]s; kubectl --kubeconfig %[3]s config set-context --current --namespace %[1]s`, name, restricted, config))
	other.env, other.node.namespace = append(slices.Clone(c.env), "KUBECONFIG="+config), name
	return &other
}

// bucket is an empty S3 bucket, which needs TLS and path-style URLs. Endpoint is an address with a port.
type bucket struct{ Endpoint, Name, Region, Key, Secret, CAFile string }

// s3 starts an S3 server that the pods and the shell reach.
func (c *cluster) s3() bucket {
	c.Helper()
	host, err := c.net.Host("s3")
	c.Must(err)
	s, ca := machines.StartS3At(c.TB, host.Addr(), host.Start), filepath.Join(c.TempDir(), "ca.crt")
	c.Must(os.WriteFile(ca, []byte(s.Authority), 0o644))
	return bucket{fmt.Sprintf("%s:%d", s.Host, s.Port), machines.S3Bucket, machines.S3Region, machines.S3Key, machines.S3Secret, ca}
}

// background runs a function until stop or the end of the test.
func (c *cluster) background(run func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(c.Context())
	var work sync.WaitGroup
	work.Go(func() {
		if err := run(ctx); err != nil && ctx.Err() == nil {
			c.Error(err)
		}
	})
	stop = func() { cancel(); work.Wait() }
	c.Cleanup(stop)
	return stop
}

func (c *cluster) try(script string) (string, error) {
	ctx, cancel := context.WithTimeout(c.Context(), timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env, cmd.WaitDelay = c.dir, c.env, time.Second
	out, err := cmd.CombinedOutput()
	return strings.TrimSpace(string(out)), err
}

// sh runs a script that must succeed, and returns its output.
func (c *cluster) sh(script string) string {
	c.Helper()
	out, err := c.try(script)
	if err != nil {
		c.Fatalf("%s: %v\n%s", script, err, out)
	}
	return out
}

// refuses runs a script that must fail with a message that matches the pattern.
func (c *cluster) refuses(script, pattern string) {
	c.Helper()
	if out, err := c.try(script); err == nil || !regexp.MustCompile(pattern).MatchString(out) {
		c.Fatalf("%s: want a failure with %q, got %v\n%s", script, pattern, err, out)
	}
}

// in runs a script in a pod. It must succeed.
func (c *cluster) in(p *kubelet.Pod, script string) string {
	c.Helper()
	out, err := p.Exec(c.Context(), "bash", "-euc", script)
	if err != nil {
		c.Fatalf("%s in %s: %v\n%s", script, p.Name, err, out)
	}
	return strings.TrimSpace(out)
}

// addresses returns the addresses and ports to which kube-proxy would send a Service's clients.
func (c *cluster) addresses(ctx context.Context, service string) (found []string) {
	said, err := c.server.API().Admin(ctx, http.MethodGet,
		"/apis/discovery.k8s.io/v1/namespaces/"+c.node.namespace+"/endpointslices?labelSelector=kubernetes.io/service-name="+service, "")
	var list struct {
		Items []struct {
			Ports []struct {
				Name string
				Port int
			}
			Endpoints []struct {
				Addresses  []string
				Conditions struct{ Ready bool }
			}
		}
	}
	if err != nil || json.Unmarshal(said, &list) != nil {
		return nil
	}
	for _, slice := range list.Items {
		for _, port := range slice.Ports {
			for _, e := range slice.Endpoints {
				if port.Name == "postgresql" && e.Conditions.Ready {
					found = append(found, fmt.Sprintf("%s:%d", e.Addresses[0], port.Port))
				}
			}
		}
	}
	return found
}
