package install

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/pgmgr"
)

// PostgreSQL checks a certificate only at the login. So a removed host would keep streaming after the last round of a rotation,
// unless join ends its sessions. Its connections to the embedded store end anyway, because that round changes the store's
// passwords in the host's file, and so replaces the agent's or witness's process.

const (
	caFile = plan.TLSDir + "/" + plan.CAFile
	// distrustedFile has the authorities that the member no longer trusts, until the sessions that they have admitted are ended.
	distrustedFile = plan.ConfigDir + "/distrusted"
)

// noteDistrust is called before the files are written. After that, a repeated run could not tell that it has sessions to end.
func (j *join) noteDistrust() error {
	for _, s := range j.steps {
		if s.Path != caFile || s.written() == nil {
			continue
		}
		pending, _ := nolink.Read(j.host.path(distrustedFile)) // usually there is none
		if dropped := without(slices.Concat(pending, s.found), s.written()); len(dropped) > 0 {
			return j.host.write(plan.File{Path: distrustedFile, Text: plan.EncodePEM(dropped...), Access: plan.RootOnly})
		}
	}
	return nil
}

// without returns the authorities of a text whose keys are not among the trusted ones.
func without(text, trusted []byte) []*x509.Certificate {
	all, _ := plan.Certificates(text) // a text without any drops none
	kept, _ := plan.Certificates(trusted)
	return slices.DeleteFunc(all, func(c *x509.Certificate) bool {
		return slices.ContainsFunc(kept, func(k *x509.Certificate) bool {
			return bytes.Equal(k.RawSubjectPublicKeyInfo, c.RawSubjectPublicKeyInfo)
		})
	})
}

// endDistrusted ends the sessions that a former authority has admitted from hosts outside the plan, if any are due.
func (j *join) endDistrusted(ctx context.Context, c *config.Config) error {
	pending, err := nolink.Read(j.host.path(distrustedFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	trusted, errCA := nolink.Read(j.host.path(caFile))
	if err = errors.Join(err, errCA); err != nil {
		return err
	}
	switch dropped := without(pending, trusted); {
	case len(dropped) == 0: // the rotation has gone back
	case c.Postgres.Parameters["ssl_ca_file"] != caFile:
		j.app.Errorf("Warning: this member's ssl_ca_file was set by hand. Remove the former authority from it, and end its sessions yourself.\n")
	default:
		for begun := time.Now(); ; {
			if err = j.endSessions(ctx, c, dropped, trusted); err == nil {
				break
			}
			if time.Since(begun) > reloadWait || routines.Wait(ctx, pollEvery) != nil {
				return j.withLog(ctx, fmt.Errorf("end the sessions of the former authority: %w", err))
			}
		}
	}
	return nolink.Remove(j.host.path(distrustedFile))
}

// login is a replication stream, or a session of the agents' roles, that has shown a certificate.
type login struct {
	PID             int
	User, Kind      string
	From            netip.Addr
	Subject, Issuer string
}

const loginsSQL = `SELECT json_build_object('loaded', pg_conf_load_time(), 'logins', (
 SELECT json_agg(json_build_object('pid', pid, 'user', usename, 'kind', backend_type, 'from', host(client_addr),
  'subject', client_dn, 'issuer', issuer_dn)) FROM pg_stat_activity JOIN pg_stat_ssl USING (pid)
 WHERE client_serial IS NOT NULL AND client_addr IS NOT NULL
  AND (backend_type = 'walsender' OR usename IN ('` + plan.Superuser + `', '` + plan.Replication + `'))))`

// endSessions makes one attempt. It first sees that the server refuses the dropped authorities, or a host would just log in again.
func (j *join) endSessions(ctx context.Context, c *config.Config, dropped []*x509.Certificate, trusted []byte) error {
	served, err := askServer(ctx, j.Host().At(c.Postgres.Port))
	if errors.Is(err, syscall.ECONNREFUSED) {
		return nil // a stopped server has no sessions, and reads the file when it starts
	} else if err != nil {
		return err
	}
	var found struct {
		Loaded time.Time
		Logins []login
	}
	said, err := askOwnServer(ctx, c, loginsSQL)
	if refusal, is := errors.AsType[*pgconn.PgError](err); is && refusal.Code == "57P03" {
		return nil // nor has one that is starting, and one that is shutting down ends them
	} else if err != nil {
		return err
	}
	written, err := os.Stat(j.host.path(caFile))
	if err = errors.Join(err, json.Unmarshal([]byte(said), &found)); err != nil {
		return err
	}
	roots, _ := plan.Certificates(trusted) // without any, the server would not have answered
	if stillTrusts(served, dropped, roots, found.Loaded.Before(written.ModTime())) {
		return fmt.Errorf("PostgreSQL has not loaded %s", caFile)
	}
	hosts := j.plannedHosts(ctx)
	for _, l := range found.Logins {
		if hosts.have(l) || l.surelyFrom(roots) {
			continue
		}
		if _, err := askOwnServer(ctx, c, "SELECT pg_terminate_backend("+strconv.Itoa(l.PID)+")"); err != nil {
			return err
		}
		j.app.Printf("Ended the %s of %s from %s, outside this cluster. "+
			"Only a host with a new certificate, as in a standby cluster, can reconnect.\n",
			map[bool]string{true: "replication stream", false: "session"}[l.Kind == "walsender"], session.Printable(l.User), l.From)
	}
	return nil
}

// stillTrusts goes by the names that the server shows. If a successor has the same name, only the time of the reload can tell.
func stillTrusts(served server, dropped, roots []*x509.Certificate, loadedBefore bool) bool {
	return slices.ContainsFunc(dropped, func(former *x509.Certificate) bool {
		if slices.ContainsFunc(roots, func(c *x509.Certificate) bool { return bytes.Equal(c.RawSubject, former.RawSubject) }) {
			return loadedBefore
		}
		return slices.ContainsFunc(served.accepted, func(subject []byte) bool { return bytes.Equal(subject, former.RawSubject) })
	})
}

// askOwnServer uses the Unix socket, where root needs neither a certificate nor the password, which may be changing too.
func askOwnServer(ctx context.Context, c *config.Config, sql string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return pgmgr.Inspect(ctx, c.Postgres.ForInspection(), nil, sql)
}

// surelyFrom reports whether one of these authorities has issued the login's certificate. PostgreSQL shows only the first 63 bytes of
// the issuer's name, and a successor's name may differ in nothing but the random serial number at its end. So this is often unknown.
// Such a login is ended too. If it is a standby cluster's, it has the new certificate by now, and reconnects at once.
func (l login) surelyFrom(roots []*x509.Certificate) bool {
	_, serial, _ := strings.Cut(l.Issuer, "/serialNumber=")
	return len(serial) >= 4 && strings.HasPrefix(l.Issuer, "/O=Regent/") &&
		slices.ContainsFunc(roots, func(c *x509.Certificate) bool { return strings.HasPrefix(c.Subject.SerialNumber, serial) })
}

// plannedHosts are known by their addresses, because a removed host may have a certificate with a member's name.
type plannedHosts struct {
	addresses []netip.Addr
	// unresolved are the subjects of the members whose addresses could not be found out.
	unresolved []string
}

func (p plannedHosts) have(l login) bool {
	from := l.From.Unmap()
	return from.IsLoopback() || slices.Contains(p.addresses, from) || slices.Contains(p.unresolved, l.Subject)
}

// plannedHosts returns the members, and those of the cluster that this one may follow.
func (j *join) plannedHosts(ctx context.Context) (p plannedHosts) {
	hosts := j.Cluster.Members()
	if first := j.Cluster.StandbyOf; first != nil {
		for _, address := range first.Addresses {
			hosts = append(hosts, plan.Host{Address: address})
		}
	}
	for _, h := range hosts {
		within, cancel := context.WithTimeout(ctx, askTimeout)
		found, err := net.DefaultResolver.LookupNetIP(within, "ip", h.Address)
		cancel()
		if err != nil && h.Name != "" {
			p.unresolved = append(p.unresolved, "/CN="+h.Name)
		}
		for _, address := range found {
			p.addresses = append(p.addresses, address.Unmap())
		}
	}
	return p
}
