package embedded

import (
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/internal/base/tlsconf"
	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
)

func certificateFiles(t *testing.T) tlsconf.Files {
	dir := t.TempDir()
	return tlsconf.Files{Cert: filepath.Join(dir, "cert.pem"), Key: filepath.Join(dir, "cert.pem"), CA: filepath.Join(dir, "ca.pem")}
}

// Certificates are renewed, and their authority is changed, just by replacing files while the cluster works. No node is
// refused. A client with a certificate from another authority is refused, and both sides say why.
func TestCertificatesAreReplacedWhileTheStoreWorks(t *testing.T) {
	slow(t)
	before, after := tlstest.New(t), tlstest.New(t)
	c := newCluster(t, 3)
	files := make([]tlsconf.Files, len(c.nodes))
	for i, n := range c.nodes {
		files[i] = certificateFiles(t)
		before.Issue(files[i].Cert, time.Hour)
		tlstest.Trust(files[i].CA, before)
		secured, err := Security{Files: files[i]}.TLS(string(n.cfg.Name))
		if err != nil {
			t.Fatal(err)
		}
		n.cfg.TLS = secured
	}
	c.startAll()
	c.put(c.nodes[0].store, "k", "1", "")
	for _, replace := range []func(i int){
		func(i int) { before.Issue(files[i].Cert, time.Hour) },
		func(i int) { tlstest.Trust(files[i].CA, before, after) },
		func(i int) { after.Issue(files[i].Cert, time.Hour) },
		func(i int) { tlstest.Trust(files[i].CA, after) },
	} {
		for i, n := range c.nodes {
			replace(i)
			// Old connections stay; break them all, so that new ones must be made.
			c.net.isolate(n.cfg.SelfAddr)
			c.net.heal(n.cfg.SelfAddr)
			c.put(n.store, "k", "2", "")
		}
	}
	refused := func(n *node) bool {
		return slices.ContainsFunc([]error{tlsconf.ErrUntrusted, tlsconf.ErrRefused, tlsconf.ErrSecretDiffers},
			func(err error) bool { return n.logs.has(err.Error()) })
	}
	for _, n := range c.nodes {
		if refused(n) {
			t.Errorf("%s refused a connection", n.cfg.Name)
		}
	}

	// The stranger trusts the cluster, which does not trust it.
	stranger := certificateFiles(t)
	before.Issue(stranger.Cert, time.Hour)
	tlstest.Trust(stranger.CA, after)
	secured, err := Security{Files: stranger}.TLS("stranger")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Dial(c.ctx(), ClientConfig{Addrs: c.nodes[0].cfg.members(), TLS: secured})
	if !errors.Is(err, dcs.ErrBroken) || !errors.Is(err, tlsconf.ErrRefused) {
		t.Errorf("a certificate of the former authority: %v", err)
	}
	eventually(t, "a node says whom it refused, and why", func() bool {
		return slices.ContainsFunc(c.nodes, func(n *node) bool { return n.logs.has(tlsconf.ErrUntrusted.Error()) })
	})
}
