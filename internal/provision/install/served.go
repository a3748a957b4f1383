package install

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/plan"
)

// reloadWait is how long the agent and PostgreSQL may take to read their files again.
const reloadWait = time.Minute

// rulesWait is shorter, because an invalid rule is reported only at its end.
const rulesWait = 10 * time.Second

// awaitCertificate waits until the REST API and PostgreSQL serve the bundle's certificate, because a reload reports
// no failure. Files that were edited may name another one.
func (j *join) awaitCertificate(ctx context.Context, c *config.Config) error {
	const file = plan.TLSDir + "/" + plan.CertFile
	if j.verdictOn(file) >= edited || c.REST.CertFile != file || c.Postgres.Parameters["ssl_cert_file"] != file {
		j.app.Errorf("Warning: this member's certificates were set up by hand, so the bundle's certificate may not be in use.\n")
		return nil
	}
	chain, err := plan.Certificates(j.Files[plan.CertFile])
	if err != nil {
		return err
	}
	for begun := time.Now(); ; {
		err := j.serves(ctx, "the REST API", c.REST.Listen.Port, false)
		// A server that is stopped reads the file when it starts.
		if server := j.serves(ctx, "PostgreSQL", c.Postgres.Port, true); err == nil && !errors.Is(server, syscall.ECONNREFUSED) {
			err = server
		}
		switch {
		case err == nil && j.driven && j.verdictOn(file) == current:
			return nil
		case err == nil:
			j.app.Printf("The certificate of %s is in use, and valid until %s.\n", j.For, chain[0].NotAfter.Format(time.DateOnly))
			return nil
		case time.Since(begun) > reloadWait:
			return j.withLog(ctx, err)
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
}

// checkRules waits until the running server has the rules of cluster.yml, and accepts them together with any edits.
func (j *join) checkRules(ctx context.Context, c *config.Config) error {
	const sql = `SELECT pg_catalog.array_to_string(ARRAY(SELECT line_number FROM pg_catalog.pg_hba_file_rules
 WHERE error IS NOT NULL AND type IS NULL), ', ') || ';' || pg_catalog.pg_read_file(pg_catalog.current_setting('hba_file'))`
	rules := j.Settings().PostgreSQL.HBA
	if j.before != nil && j.before.Facts.Creates { // the applications' rules are new
		rules = append(rules, plan.Value{Text: "samehost"})
	}
	for begun := time.Now(); len(rules) > 0; {
		said, err := askPostgres(ctx, c, events.Upstream{Host: j.Host().Address, Port: c.Postgres.Port}, sql)
		invalid, file, _ := strings.Cut(said, ";")
		lacks := func(rule plan.Value) bool { return !strings.Contains(file, strings.TrimSpace(rule.Text)) }
		switch {
		case err == nil && invalid == "" && !slices.ContainsFunc(rules, lacks):
			return nil
		case time.Since(begun) < rulesWait:
		case invalid != "":
			return fmt.Errorf("PostgreSQL refuses pg_hba.conf (line %s), and would NOT START again. See the view pg_hba_file_rules", invalid)
		default:
			j.app.Errorf("Warning: %v. See `regent doctor`.\n", errors.Join(errors.New("the rules of pg_hba were not checked"), err))
			return nil
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
	return nil
}

func (j *join) serves(ctx context.Context, what string, port int, postgres bool) error {
	config := j.trust()
	config.ServerName = j.Host().Address
	served, err := handshake(ctx, j.Host().At(port), postgres, config)
	if err != nil {
		return fmt.Errorf("ask %s for its certificate: %w", what, err)
	}
	if own, _ := plan.Certificates(j.Files[plan.CertFile]); !own[0].Equal(served.PeerCertificates[0]) { // the caller has parsed it
		return fmt.Errorf("%s does not serve %s/%s, but a certificate that ends on %s", what, plan.TLSDir, plan.CertFile,
			served.PeerCertificates[0].NotAfter.Format(time.DateOnly))
	}
	return nil
}

func handshake(ctx context.Context, address string, postgres bool, config *tls.Config) (state tls.ConnectionState, err error) {
	dialer := net.Dialer{Timeout: askTimeout}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return state, err
	}
	defer conn.Close()
	if err := conn.SetDeadline(time.Now().Add(askTimeout)); err != nil {
		return state, err
	}
	if postgres {
		const sslRequest = "\x00\x00\x00\x08\x04\xd2\x16\x2f"
		answer := []byte{0}
		if _, err = io.WriteString(conn, sslRequest); err == nil {
			_, err = io.ReadFull(conn, answer)
		}
		if err != nil || answer[0] != 'S' {
			return state, errors.Join(errors.New("it offers no TLS"), err)
		}
	}
	secure := tls.Client(conn, config)
	defer secure.Close() // otherwise PostgreSQL logs a broken connection
	err = secure.HandshakeContext(ctx)
	return secure.ConnectionState(), err
}
