package kubernetes

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"k8s.io/client-go/rest"
	"k8s.io/client-go/tools/clientcmd"
	"k8s.io/client-go/transport"
	"k8s.io/klog/v2"

	"github.com/pgregent/regent/internal/base/dial"
)

// apiLogin names an API server and the credentials for it. Nothing is taken from the environment.
type apiLogin struct {
	// Service is the API server's host:port in a pod, and AccountDir has the service account's files. CACert replaces the
	// authority in that directory.
	Service, AccountDir, CACert string
	// Kubeconfig is a list of files as in $KUBECONFIG, and is used if Service is empty. An empty Context means kind-kind
	// if the files have that, and else their current context.
	Kubeconfig, Context string
}

// apiClient calls the API server for one namespace. It is safe for concurrent use.
//
// Only the login is client-go's. Its request layer limits rates and repeats writes, which would hide that a write's outcome is
// unknown.
type apiClient struct {
	http      *http.Client
	base      string
	namespace string
	retriable []int
	// search is nil if the namespace is certain. found is its result.
	search *namespaceSearch
	found  atomic.Pointer[string]
	// direct has the API servers' own addresses, if the Service is bypassed. turn chooses among them.
	direct atomic.Pointer[[]string]
	turn   atomic.Uint32
}

// silence keeps client-go from writing to stderr. What matters comes back as errors.
var silence = sync.OnceFunc(func() { klog.SetLogger(logr.Discard()) })

// newAPIClient reads the credentials, and doesn't connect yet. retriable are further status codes after which a read is repeated.
func newAPIClient(l apiLogin, namespace string, retriable []int) (*apiClient, error) {
	silence()
	cfg, err := l.config()
	if err != nil {
		return nil, err
	}
	base, _, err := rest.DefaultServerUrlFor(cfg)
	if err != nil {
		return nil, err
	}
	c := &apiClient{base: strings.TrimSuffix(base.String(), "/"), namespace: namespace, retriable: retriable}
	// With HTTP/1.1 a timeout closes its connection, and a stalled watch shares none with a renewal.
	cfg.NextProtos, cfg.UserAgent, cfg.Dial, cfg.DisableCompression = []string{"http/1.1"}, "regent", c.dial, true
	if file := cfg.BearerTokenFile; file != "" { // this reads the file each minute, and also after a 401
		cfg.BearerToken, cfg.BearerTokenFile = "", ""
		cfg.Wrap(transport.ResettableTokenSourceWrapTransport(transport.NewCachedFileTokenSource(file)))
	}
	rt, err := rest.TransportFor(cfg)
	c.http = &http.Client{Transport: rt, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	return c, err
}

func (l apiLogin) config() (*rest.Config, error) {
	if l.Service != "" {
		return &rest.Config{
			Host: "https://" + l.Service, BearerTokenFile: filepath.Join(l.AccountDir, "token"),
			CAFile: cmp.Or(l.CACert, filepath.Join(l.AccountDir, "ca.crt")),
			Proxy:  http.ProxyURL(nil), // a pod's HTTPS_PROXY is meant for its backups
		}, nil
	}
	files, err := (&clientcmd.ClientConfigLoadingRules{Precedence: filepath.SplitList(l.Kubeconfig)}).Load()
	if err != nil {
		return nil, err
	}
	const patronis = "kind-kind"
	if l.Context == "" && files.Contexts[patronis] != nil {
		l.Context = patronis
	}
	switch name := cmp.Or(l.Context, files.CurrentContext); {
	case len(files.Contexts) == 0:
		return nil, fmt.Errorf("this is no pod with a service account, and there is no kubeconfig at %q", l.Kubeconfig)
	case files.Contexts[name] == nil:
		return nil, fmt.Errorf("%s has no context %q; set kubernetes.context", l.Kubeconfig, name)
	default:
		return clientcmd.NewNonInteractiveClientConfig(*files, name, &clientcmd.ConfigOverrides{}, nil).ClientConfig()
	}
}

// dial connects to the Service, or to an API server behind it. After each failed request it takes the next one. The
// Service comes last, because all the known addresses may be outdated.
func (c *apiClient) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if direct := c.direct.Load(); direct != nil {
		if i := int(c.turn.Load()) % (len(*direct) + 1); i < len(*direct) {
			address = (*direct)[i]
		}
	}
	return dial.With(net.Dialer{Timeout: 10 * time.Second})(ctx, network, address)
}
