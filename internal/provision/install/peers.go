package install

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/provision/plan"
)

const askTimeout = 3 * time.Second

// peers is what the other members have said.
type peers struct {
	// answering have an agent that runs.
	answering []plan.Host
	// created is set if one of them has a database. version is the major version of one that runs, or 0.
	created bool
	version int
	// unclear is set if one of them may run, and has not said whether it has data.
	unclear error
}

type peerAnswer struct {
	restclient.Answer
	err error
	// connected is set if the port has accepted the connection, so that err doesn't mean that nothing runs there.
	connected bool
}

// askPeers refuses if another cluster runs at a member's address, because the bundle is then from the wrong directory.
// A member with data asks nobody: it must get its new certificate whatever state the others are in.
func (j *join) askPeers(ctx context.Context) (found peers, err error) {
	if j.hasData() || !j.IsMember() && j.before != nil && j.before.Voted {
		return found, nil
	}
	members, answers := j.Cluster.Members(), askAll(ctx, j.trust(), j.restAddresses())
	if found.version, err = j.versionOfFirst(answers[len(members):]); err != nil {
		return found, err
	}
	for i, a := range answers[:len(members)] {
		h := members[i]
		switch {
		case h.Name == j.For:
		case errors.As(a.err, new(x509.UnknownAuthorityError)) || errors.Is(a.err, http.ErrSchemeMismatch):
			return found, fmt.Errorf("another cluster answers at %s, the address of %s: it has no certificate from this bundle's authority. "+
				"All hosts need bundles from the same directory of `regent init`", h.At(j.Cluster.Ports.REST), h.Name)
		case errors.As(a.err, new(*tls.CertificateVerificationError)):
			return found, fmt.Errorf("the certificate of %s is not accepted: %w", h.Name, a.err)
		case a.err != nil && a.connected:
			found.unclear = a.unclear(h.At(j.Cluster.Ports.REST))
		case a.err == nil:
			found.answering, found.created = append(found.answering, h), found.created || a.System != ""
			found.version = max(found.version, a.ServerVersion/10000)
		}
	}
	return found, nil
}

// askAll returns the answers in the order of the addresses.
func askAll(ctx context.Context, trust *tls.Config, addresses []string) []peerAnswer {
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: trust, DisableKeepAlives: true}}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers := make([]peerAnswer, len(addresses))
	var asking sync.WaitGroup
	for i, address := range addresses {
		asking.Go(func() {
			var connected atomic.Bool // the handshake may outlast the request
			ctx := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{TLSHandshakeStart: func() { connected.Store(true) }})
			answers[i].Answer, answers[i].err = restclient.GetStatus(ctx, client, "https://"+address+"/patroni")
			answers[i].connected = connected.Load()
		})
	}
	asking.Wait()
	return answers
}

// versionOfFirst returns the major version that a standby cluster copies, or 0. It refuses a restore beside that cluster's
// primary, because the restored one would put a later timeline and its own backups into the shared repository.
func (j *join) versionOfFirst(answers []peerAnswer) (version int, err error) {
	for _, a := range answers {
		switch {
		case a.err != nil:
		case !j.Restore:
			version = max(version, a.ServerVersion/10000)
		case j.Cluster.Backups.Stanza != "" && (a.Writes() || a.Role == "primary"):
			return 0, fmt.Errorf("the cluster %s has a primary, and a restore would make a second one that shares its backups. "+
				"Join without --restore, to copy that cluster again", j.Cluster.StandbyOf.Name)
		}
	}
	return version, nil
}

// restAddresses returns those of the members, followed by those of the cluster that a standby cluster copies.
func (j *join) restAddresses() (all []string) {
	for _, h := range j.Cluster.Members() {
		all = append(all, h.At(j.Cluster.Ports.REST))
	}
	if first := j.Cluster.StandbyOf; first != nil {
		for _, address := range first.Addresses {
			all = append(all, plan.Host{Address: address}.At(first.Ports.REST))
		}
	}
	return all
}

// listens reports whether the port of a host's embedded store accepts a connection.
func (j *join) listens(ctx context.Context, h plan.Host) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return j.app.Env.Connect(ctx, h.At(j.Cluster.Ports.Raft)) == nil
}

func (j *join) trust() *tls.Config {
	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(j.Files[plan.CAFile])
	return &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12}
}
