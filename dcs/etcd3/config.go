package etcd3

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/mono"
)

// Config configures a client for one cluster's keys.
type Config struct {
	// Endpoints are servers' addresses: http://host:port or https://host:port. One that
	// answers is enough.
	Endpoints []string
	// Discover, if set, finds the current Endpoints. It is called when no known server answers.
	Discover func(context.Context) ([]string, error)
	// Fixed restricts the client to Endpoints, for example because they are proxies. Otherwise it also uses the servers in
	// etcd's member list.
	Fixed bool
	// Proxied means that Endpoints may be etcd's own proxies (`etcd grpc-proxy`), which answer some requests themselves.
	Proxied bool
	// Prefix of the cluster's keys, with a slash at both ends; see dcs.BasePath.
	Prefix string
	// TLS for https endpoints; nil trusts the system's authorities.
	TLS *tls.Config
	// CAFile, if set, is where the authorities of TLS came from. It is read again for each connection.
	CAFile string
	// Username and Password are for an etcd that requires a login.
	Username, Password string
	// Logger may be nil, and then nothing is logged.
	Logger *slog.Logger

	now func() events.Instant
	// quiet is how long a server may take to answer a watch's request for a keepalive.
	quiet time.Duration
}

// LogValue keeps the password out of logs.
func (c Config) LogValue() slog.Value {
	return slog.GroupValue(slog.Any("endpoints", c.Endpoints), slog.String("prefix", c.Prefix),
		slog.String("username", c.Username))
}

// withDefaults also refuses what can't work.
func (c Config) withDefaults() (Config, error) {
	if len(c.Endpoints) == 0 {
		return c, fmt.Errorf("%w: no endpoint", dcs.ErrBroken)
	}
	c.Endpoints = slices.Clone(c.Endpoints)
	for i, raw := range c.Endpoints {
		u, err := normalEndpoint(raw)
		if err != nil {
			return c, fmt.Errorf("%w: %w", dcs.ErrBroken, err)
		}
		c.Endpoints[i] = u
	}
	if !strings.HasPrefix(c.Prefix, "/") || !strings.HasSuffix(c.Prefix, "/") {
		return c, fmt.Errorf("%w: prefix %q must begin and end with a slash", dcs.ErrBroken, c.Prefix)
	}
	if c.Logger == nil {
		c.Logger = slog.New(slog.DiscardHandler)
	}
	c.quiet = cmp.Or(c.quiet, 2*time.Second)
	if c.now == nil {
		c.now = mono.Now
	}
	return c, nil
}

// normalEndpoint is scheme://host:port of a URL, whatever path it has.
func normalEndpoint(raw string) (string, error) {
	u, err := url.Parse(raw)
	if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" {
		return "", fmt.Errorf("endpoint %q is not of the form http://host:port or https://host:port", raw)
	}
	port := cmp.Or(u.Port(), "2379")
	return u.Scheme + "://" + net.JoinHostPort(u.Hostname(), port), nil
}
