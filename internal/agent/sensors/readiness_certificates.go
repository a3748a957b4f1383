package sensors

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// certificatesFor is how long a result is reused. While a renewal is due it is settle, so that the operator sees it work.
	certificatesFor = time.Minute
	// certificatesWait is how long a report waits for a new result, and certificatesTimeout limits the probes behind it.
	certificatesWait    = 300 * time.Millisecond
	certificatesTimeout = 5 * time.Second
)

// Certificates finds the certificates that a member uses. It does so only when it is asked for them.
type Certificates struct {
	// Served is pgmgr's Manager.ServedTLS. Witnesses returns the voters of the embedded store that this member speaks for.
	Served    func(context.Context) (pgmgr.ServedTLS, error)
	Witnesses func() []health.StoreVoter

	mu         sync.Mutex // guards the fields down to finding
	configured []config.CertificateUse
	raft       config.Raft
	loaded     time.Time
	latest     []health.Certificate
	until      time.Time
	finding    bool

	// server and clients are what PostgreSQL last had as ssl_cert_file and ssl_ca_file. They belong to the running find.
	server, clients config.CertificateUse
}

// Loading reads the files that the agent keeps in memory. Call it just before the agent reads them, and call the result if
// the agent has taken them.
func (c *Certificates) Loading(cfg *config.Config) (loaded func()) {
	uses := config.ConfiguredCertificates(cfg)
	for i := range uses {
		if uses[i].Cached {
			_ = uses[i].Read() // the agent reports a file that it needs
		}
	}
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.configured, c.raft, c.loaded, c.until = uses, cfg.Raft, time.Now(), time.Time{}
	}
}

// InUse returns the certificates. If a disk or PostgreSQL hangs, it returns the previous result.
func (c *Certificates) InUse() health.Certificates {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.finding && time.Now().After(c.until) {
		c.finding = true
		done, uses, raft := make(chan struct{}), slices.Clone(c.configured), c.raft
		c.mu.Unlock()
		go func() {
			defer close(done)
			c.publish(c.find(uses, raft))
		}()
		select {
		case <-done:
		case <-time.After(certificatesWait):
		}
		c.mu.Lock()
	}
	if len(c.latest) == 0 {
		return health.Certificates{}
	}
	return health.Certificates{Now: time.Now(), All: c.latest}
}

func (c *Certificates) publish(found []health.Certificate, complete bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	c.latest, c.finding, c.until = found, false, now.Add(certificatesFor)
	// PostgreSQL is reloaded a moment after the agent.
	if !complete || now.Sub(c.loaded) < certificatesTimeout ||
		slices.ContainsFunc(found, func(f health.Certificate) bool { return f.Urgency(now) != health.OK }) {
		c.until = now.Add(settle)
	}
}

// find reports too whether PostgreSQL has answered.
func (c *Certificates) find(uses []config.CertificateUse, raft config.Raft) ([]health.Certificate, bool) {
	for i := range uses {
		if !uses[i].Cached {
			_ = uses[i].Read() // whatever needs the file reports that
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), certificatesTimeout)
	defer cancel()
	served, err := c.Served(ctx)
	if err == nil {
		c.notePostgres(served)
	}
	uses = append(uses, c.server, c.clients)
	for _, w := range c.Witnesses() {
		uses = append(uses,
			config.CertificateUse{
				Setting: "regent.raft.certfile", Witness: events.NodeName(w.Name), Certificates: stores.ServedBy(ctx, raft, w.Addr),
			})
	}
	return config.CertificatesInUse(uses), err == nil
}

// notePostgres keeps the authorities that it has read earlier, if their file has changed since PostgreSQL loaded it.
func (c *Certificates) notePostgres(s pgmgr.ServedTLS) {
	c.server = config.CertificateUse{Setting: "ssl_cert_file", Path: s.CertFile, Cached: true, Certificates: s.Chain}
	if s.Chain != nil && s.Loaded.IsZero() {
		return
	}
	if info, err := os.Stat(s.CAFile); err != nil || s.CAFile != c.clients.Path || !info.ModTime().After(s.Loaded) {
		c.clients = config.CertificateUse{Setting: "ssl_ca_file", Path: s.CAFile, Trusted: true, Cached: true}
		_ = c.clients.Read() // most servers have no such file
	}
}
