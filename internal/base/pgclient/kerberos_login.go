package pgclient

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/gssapi"
	"github.com/jcmturner/gokrb5/v8/iana/flags"
	"github.com/jcmturner/gokrb5/v8/iana/keyusage"
	"github.com/jcmturner/gokrb5/v8/messages"
	"github.com/jcmturner/gokrb5/v8/spnego"
	"github.com/jcmturner/gokrb5/v8/types"
)

// A login by GSSAPI uses the credentials that libpq would use. It does not encrypt the session.

// kerberosProvider returns what pgconn.RegisterGSSProvider takes. Its logins share their tickets.
func kerberosProvider() pgconn.NewGSSFunc {
	shared := &wallet{turn: make(chan struct{}, 1), known: map[string]string{}}
	return func() (pgconn.GSS, error) { return &login{wallet: shared}, nil }
}

// login is one exchange with a server.
type login struct {
	wallet *wallet
	key    types.EncryptionKey
	sent   types.Authenticator
}

// GetInitToken returns the first message for a service on a host.
func (l *login) GetInitToken(host, service string) ([]byte, error) {
	return l.GetInitTokenFromSPN(service + "/" + host)
}

// GetInitTokenFromSPN is the same for the service's principal.
func (l *login) GetInitTokenFromSPN(spn string) ([]byte, error) {
	t, err := l.wallet.ticketFor(spn)
	if err != nil {
		// It is not wrapped, because a timeout of the KDC must not pass for one of PostgreSQL.
		return nil, errors.New("get a Kerberos ticket for " + spn + ": " + err.Error())
	}
	token, err := spnego.NewKRB5TokenAPREQ(t.owner, t.Ticket, t.key, []int{gssapi.ContextFlagMutual}, []int{flags.APOptionMutualRequired})
	if err != nil {
		return nil, err
	}
	message, err := token.Marshal()
	err = cmp.Or(err, token.APReq.DecryptAuthenticator(t.key))
	l.key, l.sent = t.key, token.APReq.Authenticator
	return message, err
}

// Continue checks that the server has proven its own identity.
func (l *login) Continue(answer []byte) (done bool, next []byte, err error) {
	var token spnego.KRB5Token
	if err := token.Unmarshal(answer); err != nil {
		return false, nil, err
	}
	if token.IsKRBError() {
		l.wallet.refused.Store(true) // the service may have a new key
		return false, nil, fmt.Errorf("the server refuses the Kerberos ticket: %w", token.KRBError)
	}
	const shortest = 40 // the library doesn't check for a confounder and a checksum
	if len(token.APRep.EncPart.Cipher) >= shortest {
		var proof messages.EncAPRepPart
		plain, err := crypto.DecryptEncPart(token.APRep.EncPart, l.key, keyusage.AP_REP_ENCPART)
		if err == nil && proof.Unmarshal(plain) == nil && proof.CTime.Equal(l.sent.CTime) && proof.Cusec == l.sent.Cusec {
			return true, nil, nil
		}
	}
	return false, nil, errors.New("the server has not proven its Kerberos identity")
}
