package restclient

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"path"
	"strings"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/events"
)

// An address outlives its member, and may be another's by now (S69). So a request names its recipient, and any other Regent
// refuses it. Patroni ignores that, so the names in a status are compared too.

// HeaderRecipient has an Identity, in the form of a URL's query. In a refusal it is that of the member that was reached.
const HeaderRecipient = "Regent-Recipient"

// Identity tells a member from all others. An empty field is unknown, and matches anything.
type Identity struct {
	Name  events.NodeName
	Scope string
	// Namespace is that of Kubernetes. A copy in another one has the same names and the same system identifier.
	Namespace string
}

// NamespaceOf returns the Kubernetes namespace of a store, or "".
func NamespaceOf(s dcs.Store) string {
	if has, ok := s.(interface{ Namespace() string }); ok {
		return has.Namespace()
	}
	return ""
}

// Differs reports whether the two are known to be different members.
func (id Identity) Differs(other Identity) bool {
	// A leading part of a scope may as well be written in the setting namespace.
	differs := func(a, b string) bool { return a != "" && b != "" && !strings.EqualFold(path.Base(a), path.Base(b)) }
	return differs(string(id.Name), string(other.Name)) || differs(id.Scope, other.Scope) || differs(id.Namespace, other.Namespace)
}

// Header returns the value of HeaderRecipient.
func (id Identity) Header() string {
	return url.Values{"name": {string(id.Name)}, "scope": {id.Scope}, "namespace": {id.Namespace}}.Encode()
}

// RecipientIn reads HeaderRecipient.
func RecipientIn(h http.Header) Identity {
	q, _ := url.ParseQuery(h.Get(HeaderRecipient)) // a field that can't be read is unknown
	return Identity{Name: events.NodeName(q.Get("name")), Scope: q.Get("scope"), Namespace: q.Get("namespace")}
}

// MisdirectedError means that another member has answered. That counts as no answer.
type MisdirectedError struct{ Reached Identity }

func (e MisdirectedError) Error() string {
	text := "this address belongs to " + cmp.Or(string(e.Reached.Name), "a member") + " of cluster " + e.Reached.Scope
	if e.Reached.Namespace != "" {
		text += " in namespace " + e.Reached.Namespace
	}
	return text
}

type recipientKey struct{}

func recipientOf(ctx context.Context) Identity {
	id, _ := ctx.Value(recipientKey{}).(Identity)
	return id
}

// ToCluster returns a context whose requests are meant for members of that cluster. The store may be nil.
func ToCluster(ctx context.Context, scope string, store dcs.Store) context.Context {
	return context.WithValue(ctx, recipientKey{}, Identity{Scope: scope, Namespace: NamespaceOf(store)})
}

// ToMember returns a context whose requests are meant for the member of that name, in the cluster of ctx.
func ToMember(ctx context.Context, name events.NodeName) context.Context {
	id := recipientOf(ctx)
	id.Name = name
	return context.WithValue(ctx, recipientKey{}, id)
}

// CheckSender returns a MisdirectedError if the status is not from the recipient of ctx. An older Patroni gives only its scope.
func (s Status) CheckSender(ctx context.Context) error {
	if sender := (Identity{Name: events.NodeName(s.Patroni.Name), Scope: s.Patroni.Scope}); sender.Differs(recipientOf(ctx)) {
		return MisdirectedError{sender}
	}
	return nil
}

// sendToRecipient names the recipient of the request's context, and turns another member's refusal into an error.
func sendToRecipient(via http.RoundTripper, req *http.Request) (*http.Response, error) {
	if id := recipientOf(req.Context()); id != (Identity{}) {
		if req = req.Clone(req.Context()); req.Header == nil {
			req.Header = http.Header{}
		}
		req.Header.Set(HeaderRecipient, id.Header())
	}
	resp, err := via.RoundTrip(req)
	if err == nil && resp.StatusCode == http.StatusMisdirectedRequest && resp.Header.Get(HeaderRecipient) != "" {
		_ = resp.Body.Close() // the header says it all
		return nil, MisdirectedError{RecipientIn(resp.Header)}
	}
	return resp, err
}
