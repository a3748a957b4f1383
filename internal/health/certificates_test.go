package health

import (
	"strings"
	"testing"
	"time"
)

func TestACertificatesWarningScalesWithItsLifetime(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	for _, c := range []struct {
		life, left time.Duration
		want       Severity
		words      string
	}{
		{3650 * day, 31 * day, OK, "all is well"},
		{3650 * day, 29 * day, Warning, `The certificate "db" on b expires at 2030-01-30T00:00:00Z.`},
		{90 * day, 29 * day, OK, "all is well"}, // ACME clients have just begun to renew
		{90 * day, 20 * day, Warning, "expires at"},
		{90 * day, time.Hour, Warning, "expires at"},
		{day, 8 * time.Hour, OK, "all is well"},
		{day, 2 * time.Hour, Note, "all is well"},
		{day, time.Hour, Warning, "expires at"},
		{day, -time.Second, Critical, "expired at"},
		{day, 2 * day, Critical, "is not valid before"},
	} {
		w := newTrio()
		w.b.Certificates = Certificates{now, []Certificate{{Subject: "db", NotBefore: now.Add(c.left - c.life), NotAfter: now.Add(c.left)}}}
		a := Assess(*w.Cluster)
		if a.Severity != c.want || !strings.Contains(a.Headline, c.words) || a.Writable != Yes || a.Failover.Successor != "c" {
			t.Errorf("%s of %s left: %+v", c.left, c.life, a)
		}
	}
}
