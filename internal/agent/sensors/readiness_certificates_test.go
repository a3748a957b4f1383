package sensors

import (
	"context"
	"crypto/x509"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/health"
	"github.com/pgregent/regent/pgmgr"
)

func noWitnesses() []health.StoreVoter { return nil }

func TestARenewedFileCountsOnlyOnceItIsLoaded(t *testing.T) {
	a, next := tlstest.New(t), tlstest.New(t)
	a.Issue("rest", time.Minute)
	served := pgmgr.ServedTLS{Chain: []*x509.Certificate{next.Certificate}, CAFile: a.Path("ca.pem"), Loaded: time.Now().Add(-time.Second)}
	c := &Certificates{Served: func(context.Context) (pgmgr.ServedTLS, error) { return served, nil }, Witnesses: noWitnesses}
	cfg := &config.Config{REST: config.REST{CertFile: a.Path("rest")}, Ctl: config.Ctl{CACert: a.Path("ca.pem")}}
	cfg.Regent.VerifyMembers = true
	of := func(setting string) health.Certificate {
		t.Helper()
		all, _ := c.find(slices.Clone(c.configured), config.Raft{})
		i := slices.IndexFunc(all, func(f health.Certificate) bool { return slices.Contains(f.Settings, setting) })
		if i < 0 {
			t.Fatalf("no %s in %+v", setting, all)
		}
		return all[i]
	}
	c.Loading(cfg)()
	first := of("restapi.certfile")
	a.Issue("rest", time.Hour)
	a.Issue("ca.pem", 100*time.Hour)
	c.Loading(cfg) // a reload that fails
	if got := of("restapi.certfile"); first.Renewed || !got.Renewed || !got.NotAfter.Equal(first.NotAfter) {
		t.Errorf("before a reload: %+v, and before the renewal: %+v", got, first)
	}
	if got := of("ssl_ca_file"); !got.Renewed || got.Subject != "authority" {
		t.Errorf("before PostgreSQL's reload: %+v", got)
	}
	if got := of("ctl.cacert"); !got.Renewed || got.Subject != "authority" {
		t.Errorf("the authority that the agent verifies members with: %+v", got)
	}
	c.Loading(cfg)()
	served.Loaded = time.Now().Add(time.Second)
	if got, ca := of("restapi.certfile"), of("ssl_ca_file"); got.Renewed || !got.NotAfter.After(first.NotAfter) || ca.Subject != "ca.pem" {
		t.Errorf("after a reload: %+v, %+v", got, ca)
	}
}

func TestReportsRarelyProbePostgreSQLAndHardlyWaitForIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		probes := 0
		c := &Certificates{Witnesses: noWitnesses, Served: func(ctx context.Context) (pgmgr.ServedTLS, error) {
			probes++
			<-ctx.Done()
			return pgmgr.ServedTLS{}, nil
		}}
		for range 50 {
			began := time.Now()
			c.InUse()
			if time.Since(began) > certificatesWait {
				t.Fatalf("a report waited for %s", time.Since(began))
			}
			<-time.After(time.Second)
		}
		synctest.Wait()
		if probes != 1 {
			t.Errorf("%d probes in less than a minute", probes)
		}
	})
}
