package install

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/provision/nolink"
	"github.com/pgregent/regent/internal/provision/plan"
)

// A host doesn't count the rounds of a rotation. It asks the others what they use and accept, and refuses a bundle with
// which it would lose one of them. So a host that has missed rounds can catch up at once.

// keepCertificate completes a bundle of the first round with the member's own certificate.
func (j *join) keepCertificate() error {
	if j.keeps = j.IsMember() && j.Files[plan.CertFile] == nil; !j.keeps {
		return nil
	}
	for _, name := range []string{plan.CertFile, plan.KeyFile} {
		text, err := nolink.Read(j.host.path(plan.TLSDir + "/" + name))
		if err != nil {
			return fmt.Errorf("%s has no certificate, because the authority is being replaced, and this host has none to keep (%w).\n"+
				"Join on the other hosts, run `regent init %s --rotate 2`, and join here last", j.source, err, j.Cluster.Name)
		}
		j.Files[name] = text
	}
	return nil
}

// isKept reports whether the file is the host's and not the bundle's, so that join must not record it as its own.
func (j *join) isKept(f plan.File) bool {
	return j.keeps && (f.Path == plan.TLSDir+"/"+plan.CertFile || f.Path == plan.TLSDir+"/"+plan.KeyFile)
}

// checkTrust refuses a change of the authorities or of the store's passwords for which another host is not ready.
func (j *join) checkTrust(ctx context.Context) error {
	lost := j.lostToAuthority(ctx)
	if j.changes(`^(raft\.password|regent\.raft\.accept_password)$`) {
		lost = append(lost, plan.Without(j.voters.now, j.voters.next)...)
		for _, h := range j.Cluster.Hosts {
			if !j.driven && h.Name != j.For && j.voters.asked && !slices.Contains(slices.Concat(j.voters.now, j.voters.next), h.Name) {
				j.app.Errorf("Warning: the store's server on %s does not answer, so its passwords were not checked. Join there too.\n", h.Name)
			}
		}
	}
	if len(lost) == 0 {
		return nil
	}
	return fmt.Errorf("this bundle would cut this host off from %s. In a rotation, all hosts must join before the next round begins. "+
		"Go back with `regent init %s --rotate ROUND`, one round at a time, and join on the hosts that have missed that round. "+
		"After round 3, --rotate 1 does not go back, but begins a new rotation",
		strings.Join(slices.Compact(slices.Sorted(slices.Values(lost))), ", "), j.planOfTrust())
}

func (j *join) planOfTrust() string {
	if first := j.Cluster.StandbyOf; first != nil {
		return first.Name
	}
	return j.Cluster.Name
}

// voters has the other servers of the embedded store that answer to the host's passwords, and to the bundle's.
type voters struct {
	asked     bool
	now, next []string
}

// askVoters asks only if those passwords differ.
func (j *join) askVoters(ctx context.Context) (v voters) {
	text, _ := nolink.Read(j.configFile()) // a new host has none
	c, err := config.Parse(j.configFile(), text)
	if j.For == plan.Clients || err != nil || c.Store != "raft" ||
		c.Raft.Password.Reveal() == j.Secrets.Raft && c.Raft.AcceptPassword.Reveal() == j.Secrets.RaftAccepted {
		return v
	}
	v.asked, v.now = true, j.answering(ctx, c)
	c.Raft.Password, c.Raft.AcceptPassword = config.NewSecret(j.Secrets.Raft), config.NewSecret(j.Secrets.RaftAccepted)
	v.next = j.answering(ctx, c)
	return v
}

func (j *join) answering(ctx context.Context, c *config.Config) (names []string) {
	ctx, cancel := context.WithTimeout(ctx, 5*askTimeout)
	defer cancel()
	store, err := j.app.OpenConfig(ctx, c, c.Scope)
	if err != nil {
		return nil
	}
	defer store.Close()
	if raft, is := store.(interface {
		Members(ctx context.Context) ([]embedded.Member, error)
	}); is {
		all, _ := raft.Members(ctx) // then none answers
		for _, m := range all {
			if m.Status != nil && m.Name != j.For {
				names = append(names, m.Name)
			}
		}
	}
	return names
}

// refusesRaftPassword reports whether the password changes outside a rotation, and no other voter is known to accept it.
func (j *join) refusesRaftPassword() bool {
	const accepted = `^regent\.raft\.accept_password$`
	return len(j.Cluster.Hosts) > 1 && j.changes(`^raft\.password$`) && !j.changes(accepted) && len(j.voters.next) == 0
}

// credentials are the roots that a host trusts, and its certificate if it is a member.
type credentials struct{ roots, cert []byte }

// lostToAuthority returns the servers with which the host's certificates work, and the bundle's would not.
func (j *join) lostToAuthority(ctx context.Context) (lost []string) {
	var now, next credentials
	for _, s := range j.steps {
		text := s.found
		if s.verdict == due {
			text = s.Text
		}
		switch s.Path {
		case plan.ClientDir(j.Cluster.Name) + "/" + plan.CAFile, plan.TLSDir + "/" + plan.CAFile: // a member has both, in this order
			now.roots, next.roots = s.found, text
		case plan.TLSDir + "/" + plan.CertFile:
			now.cert, next.cert = s.found, text
		}
	}
	if now.roots == nil || bytes.Equal(now.roots, next.roots) && now.root().Equal(next.root()) {
		return nil
	}
	for name, address := range j.otherServers() {
		switch p, err := askServer(ctx, address); {
		case err != nil && j.driven: // apply goes there too, or knows that it doesn't
		case err != nil:
			j.app.Errorf("Warning: PostgreSQL of %s does not answer, so its certificates were not checked. Join there too.\n", name)
		case p.worksWith(now) && !p.worksWith(next):
			lost = append(lost, name)
		}
	}
	return lost
}

func (c credentials) root() *x509.Certificate { return plan.RootOf(c.cert, c.roots) }

// otherServers returns the addresses of PostgreSQL on the other members, and in the cluster that this one may follow.
func (j *join) otherServers() map[string]string {
	all := map[string]string{}
	for _, h := range j.Cluster.Members() {
		if h.Name != j.For {
			all[h.Name] = h.At(j.Cluster.Ports.Postgres)
		}
	}
	if first := j.Cluster.StandbyOf; first != nil && j.IsMember() {
		for _, address := range first.Addresses {
			all[address] = net.JoinHostPort(address, strconv.Itoa(first.Ports.Postgres))
		}
	}
	return all
}

// server is what a PostgreSQL server shows in a handshake: its certificate, and the subjects of the roots that it trusts.
type server struct {
	cert     []byte
	accepted [][]byte
}

func askServer(ctx context.Context, address string) (p server, err error) {
	state, err := handshake(ctx, address, true, &tls.Config{
		InsecureSkipVerify: true, // nothing is sent, and worksWith checks the certificate
		GetClientCertificate: func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
			p.accepted = request.AcceptableCAs
			return &tls.Certificate{}, nil
		},
	})
	p.cert = plan.EncodePEM(state.PeerCertificates...)
	return p, err
}

func (p server) worksWith(c credentials) bool {
	own := c.root()
	accepts := own == nil || slices.ContainsFunc(p.accepted, func(subject []byte) bool { return bytes.Equal(subject, own.RawSubject) })
	return accepts && plan.RootOf(p.cert, c.roots) != nil
}
