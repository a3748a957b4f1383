package chart

import (
	"crypto/tls"
	"net"
	"slices"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

// renews checks that both ports of all pods get a certificate with that name, without the end of a session.
func (r *release) renews(name string, change func()) {
	r.Helper()
	has := func(conn net.Conn) bool {
		defer conn.Close()
		return slices.Contains(conn.(*tls.Conn).ConnectionState().PeerCertificates[0].DNSNames, name)
	}
	r.step("the certificate is renewed", func(primary *kubelet.Pod, replicas []*kubelet.Pod) {
		session, err := pgconn.Connect(r.Context(), r.dsn(address(primary)))
		r.Must(err)
		defer func() { _ = session.Close(r.Context()) }()
		change()
		for _, p := range append(replicas, primary) {
			r.Await(p.Name+" has a certificate for "+name, func() bool {
				server, err := pgconn.Connect(r.Context(), r.dsn(address(p)))
				if err != nil || !has(server.Conn()) {
					return false
				}
				rest, err := tls.Dial("tcp", p.IP+":8008", &tls.Config{InsecureSkipVerify: true})
				return err == nil && has(rest)
			})
			if p.State().Starts != 1 {
				r.Errorf("%s was restarted", p.Name)
			}
		}
		r.Must(session.Ping(r.Context()))
	})
}

func TestAnOwnCertificateIsRenewedWithoutARestart(t *testing.T) {
	c := start(t)
	const (
		request = "openssl req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 "
		issue   = request + "-subj /CN=db -CA ca.crt -CAkey ca.key -out tls.crt -keyout tls.key -addext subjectAltName=DNS:db.test,DNS:"
		apply   = "kubectl create secret generic own --dry-run=client -o yaml --from-file tls.crt,tls.key,ca.crt | kubectl apply -f -"
		values  = "--set tls.existingSecret=own,tls.required=true,tls.serverName=db.test"
	)
	c.sh(request + "-subj /CN=authority -out ca.crt -keyout ca.key; " + issue + "first.test")
	c.sh("kubectl create secret generic own --from-file tls.crt,tls.key")
	c.refuses(install+values, "tls.existingSecret: the Secret own lacks the key ca.crt")
	c.sh(apply + "; " + install + values)
	r := c.connectWith(c.generatedPassword(), "require")
	r.step("the Secret gets a wrong key", func(_ *kubelet.Pod, replicas []*kubelet.Pod) {
		c.sh("cp ca.key tls.key; " + apply)
		c.says("kubectl logs "+replicas[0].Name, "the mounted certificate can't be used")
		c.in(replicas[0], "regent restart shop --force "+replicas[0].Name)
	})
	r.renews("second.test", func() { c.sh(issue + "second.test; " + apply) })
	r.step("the primary's pod is deleted", r.deletePrimary)
	c.refuses(upgrade+"--set tls.existingSecret=", "tls.required must be false")
}
