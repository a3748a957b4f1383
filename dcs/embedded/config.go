package embedded

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/dial"
	"github.com/pgregent/regent/internal/base/mono"
	"github.com/pgregent/regent/internal/base/tlsconf"
)

// Config configures a node of the embedded store.
type Config struct {
	// Name is the member's name: the value of the leader key when it holds it.
	Name events.NodeName
	// Site is this node's, if it has one. See Store.SetSite for changing it.
	Site events.Site
	// Cluster separates clusters that reach each other by mistake. Nodes with different values refuse each other. An empty
	// value matches any.
	Cluster string
	// SelfAddr is where the other nodes reach this one, as host:port. It must be spelled the same in every node's list.
	SelfAddr string
	// BindAddr to listen on; SelfAddr when empty.
	BindAddr string
	// PartnerAddrs are the other nodes. Together with SelfAddr they form the member list, which must be the same set on
	// all nodes when the cluster is created.
	PartnerAddrs []string
	// DataDir is the raft directory. It holds this node's votes and confirmed entries. Losing it makes this a new node,
	// and copying it breaks the cluster.
	DataDir string
	// TLS, or else Secret, protects the port; with neither it is plain text. See
	// Security for more than one secret, and Store.Secure for changing them.
	TLS    *tls.Config
	Secret string
	// Timings; zero values mean the defaults.
	Timings Timings
	// Logger receives what operators should know. Required.
	Logger *slog.Logger

	snapshotEvery time.Duration // how often the log's length is checked

	network network               // tests replace it; nil: TCP
	now     func() events.Instant // tests replace it; nil: the boot clock
	// diskOf lets tests inject disk faults. nil means none.
	diskOf func(logAndTerms) logAndTerms
}

// Timings of raft. The defaults suit one data centre. A node with a site waits longer; see siteMargin.
type Timings struct {
	// Heartbeat is how long a follower waits for the leader before it stands for
	// election. Default 300 ms.
	Heartbeat time.Duration
	// Election is how long a candidate waits for votes. Default: Heartbeat.
	Election time.Duration
	// LeaderLease is how long a leader continues without hearing from a majority. Default: Heartbeat. It affects only how
	// soon a leader notices that it is cut off. Safety does not depend on it, because reads and renewals are log entries.
	LeaderLease time.Duration
	// Commit is how long an idle leader waits before it tells followers again how far
	// the log is committed; it bounds the age of local views. Default 300 ms.
	Commit time.Duration
	// TransferPause is the least time between two transfers of raft leadership away from the lock holder's node (safety
	// rule S18). Default 5 s.
	TransferPause time.Duration
}

// A link between sites takes tens of milliseconds and loses packets. TCP sends a lost one again after a round trip
// plus 200 ms. A node with a site allows for that.
const (
	// siteMargin is added to the three timeouts of raft. Heartbeats are sent as often as without it, so the timeouts then
	// outlast the longest gap between two heartbeats and one retransmission.
	siteMargin = 150 * time.Millisecond
	// siteDetour is added to the short limits of requests. It covers a new connection and one retransmission.
	siteDetour = 400 * time.Millisecond
)

// allow adds extra to a limit if this node was opened with a site.
func (c Config) allow(limit, extra time.Duration) time.Duration {
	if c.Site == "" {
		return limit
	}
	return limit + extra
}

// LogValue keeps the secret out of logs.
func (c Config) LogValue() slog.Value {
	return slog.GroupValue(slog.String("node", string(c.Name)), slog.String("self_addr", c.SelfAddr))
}

func (c Config) withDefaults() Config {
	c.Timings.Heartbeat = cmp.Or(c.Timings.Heartbeat, 300*time.Millisecond)
	c.Timings.Election = cmp.Or(c.Timings.Election, c.Timings.Heartbeat)
	c.Timings.LeaderLease = cmp.Or(c.Timings.LeaderLease, c.Timings.Heartbeat)
	c.Timings.Commit = cmp.Or(c.Timings.Commit, 300*time.Millisecond)
	c.Timings.TransferPause = cmp.Or(c.Timings.TransferPause, 5*time.Second)
	c.BindAddr = cmp.Or(c.BindAddr, c.SelfAddr)
	c.snapshotEvery = cmp.Or(c.snapshotEvery, 30*time.Second)
	if c.network == nil {
		c.network = tcp{}
	}
	if c.now == nil {
		c.now = mono.Now
	}
	if c.diskOf == nil {
		c.diskOf = func(raftDir logAndTerms) logAndTerms { return raftDir }
	}
	return c
}

// validate returns ErrBroken with everything that is wrong with the settings.
func (c Config) validate() error {
	var wrong []string
	if c.Name == "" || strings.ContainsAny(string(c.Name), " \n") {
		wrong = append(wrong, fmt.Sprintf("name %q", c.Name))
	}
	if c.DataDir == "" {
		wrong = append(wrong, "no data_dir")
	}
	if c.Logger == nil {
		wrong = append(wrong, "no logger")
	}
	for _, addr := range append([]string{c.SelfAddr, c.BindAddr}, c.PartnerAddrs...) {
		if _, port, err := net.SplitHostPort(addr); err != nil || port == "" {
			wrong = append(wrong, fmt.Sprintf("address %q is not host:port", addr))
		}
	}
	if host, _, err := net.SplitHostPort(c.SelfAddr); err == nil {
		if ip := net.ParseIP(host); host == "" || (ip != nil && ip.IsUnspecified()) {
			wrong = append(wrong, fmt.Sprintf("self_addr %q can't be reached by others: name an address", c.SelfAddr))
		}
	}
	if t := c.Timings; t.LeaderLease > t.Heartbeat || t.Heartbeat < 0 || t.Election < t.Heartbeat {
		wrong = append(wrong, "timings must satisfy leader lease ≤ heartbeat ≤ election")
	}
	if len(wrong) > 0 {
		return fmt.Errorf("raft settings: %w: %s", dcs.ErrBroken, strings.Join(wrong, "; "))
	}
	return nil
}

// members is the member list as every node should see it: sorted, each once.
func (c Config) members() []string {
	list := append([]string{c.SelfAddr}, c.PartnerAddrs...)
	slices.Sort(list)
	return slices.Compact(list)
}

// partners is the member list without this node.
func (c Config) partners() []string {
	return slices.DeleteFunc(c.members(), func(addr string) bool { return addr == c.SelfAddr })
}

// Security is what protects the port, in the order of precedence.
type Security struct {
	// Files of certificates, when Files.Cert is set.
	Files tlsconf.Files
	// Secret of the cluster, when it isn't empty. Accept is a second one that others
	// may use, while the secret is being changed; see tlsconf.FromSecret.
	Secret, Accept string
}

// TLS returns the configuration of the named node; nil for plain text.
func (s Security) TLS(node string) (*tls.Config, error) {
	var out *tls.Config
	var err error
	switch {
	case s.Files.Cert != "":
		out, err = tlsconf.FromFiles(s.Files)
	case s.Secret != "" && s.Accept != "":
		out, err = tlsconf.FromSecret(s.Secret, node, s.Accept)
	case s.Secret != "":
		out, err = tlsconf.FromSecret(s.Secret, node)
	}
	if err != nil {
		return nil, fmt.Errorf("raft settings: %w: %w", dcs.ErrBroken, err)
	}
	return out, nil
}

// tlsHolder holds the port's TLS configuration, which can be replaced at any time. nil means plain text. Existing
// connections are not affected.
type tlsHolder struct{ atomic.Pointer[tls.Config] }

func newTLSHolder(cfg *tls.Config) *tlsHolder {
	g := &tlsHolder{}
	g.Store(cfg)
	return g
}

// Secure sets the TLS configuration for new connections, incoming and outgoing. Existing ones stay open. Switching
// between plain text and TLS needs a restart of every node, and returns ErrRefused.
func (s *Store) Secure(cfg *tls.Config) error {
	if (cfg == nil) != (s.tlsHolder.Load() == nil) {
		return fmt.Errorf("raft port: %w: changing between plain text and TLS takes a restart", dcs.ErrRefused)
	}
	s.tlsHolder.Store(cfg)
	return nil
}

func tlsOf(cfg *tls.Config, secret, node string) (*tls.Config, error) {
	if cfg != nil {
		return cfg, nil
	}
	return Security{Secret: secret}.TLS(node)
}

// network is the store's interface to the network. Tests replace it to inject faults and virtual time.
type network interface {
	Listen(addr string) (net.Listener, error)
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

type tcp struct{}

func (tcp) Listen(addr string) (net.Listener, error) {
	return (&net.ListenConfig{KeepAlive: 5 * time.Second}).Listen(context.Background(), "tcp", addr)
}

func (tcp) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return dial.With(net.Dialer{KeepAlive: 5 * time.Second})(ctx, "tcp", addr)
}
