package kube

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// RevokeTokens makes all tokens of the namespace invalid, by re-creating its Account. The server may remember a token
// as valid for ten more seconds.
func (s *Server) RevokeTokens(ctx context.Context, namespace string) error {
	if _, err := s.Admin(ctx, http.MethodDelete, Path(namespace, "serviceaccounts", Account), ""); err != nil {
		return err
	}
	return s.create(ctx, Path(namespace, "serviceaccounts", ""), Account, "")
}

// AwaitRefusal returns when a request with that token gets that status code.
func (s *Server) AwaitRefusal(ctx context.Context, namespace, token string, code int) error {
	return await(ctx, &s.API, fmt.Sprint("the answer ", code), func() error {
		if _, err := s.Send(ctx, token, http.MethodGet, Path(namespace, "pods", ""), ""); !HasStatus(err, code) {
			return errors.Join(errors.New("the answer is another"), err)
		}
		return nil
	})
}

// Throttle makes the server answer the new requests of the namespace's Account with 429, until end is called. Open
// watches go on. The Account gets the smallest priority level, whose only seat is then taken by a slow request.
func (s *Server) Throttle(ctx context.Context, namespace string) (end func() error, err error) {
	const group = "/apis/flowcontrol.apiserver.k8s.io/v1/"
	const levels, schemas = group + "prioritylevelconfigurations", group + "flowschemas"
	token, err := s.Token(ctx, namespace, "")
	if err != nil {
		return nil, err
	}
	lasting := context.WithoutCancel(ctx)
	seated, leave := context.WithCancel(lasting)
	var work sync.WaitGroup
	end = func() error {
		_, err1 := s.Admin(lasting, http.MethodDelete, schemas+"/"+namespace, "")
		_, err2 := s.Admin(lasting, http.MethodDelete, levels+"/"+namespace, "")
		leave()
		work.Wait()
		return errors.Join(err1, err2)
	}
	err = errors.Join(
		s.create(ctx, levels, namespace, `"spec": {"type": "Limited",
			"limited": {"nominalConcurrencyShares": 0, "borrowingLimitPercent": 0, "limitResponse": {"type": "Reject"}}}`),
		s.create(ctx, schemas, namespace, fmt.Sprintf(`"spec": {"priorityLevelConfiguration": {"name": %[1]q}, "rules": [{
			"subjects": [{"kind": "ServiceAccount", "serviceAccount": {"namespace": %[1]q, "name": %[2]q}}],
			"resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]}]}]}`, namespace, Account)))
	if err == nil {
		work.Go(func() {
			for procs.Pause(seated, pollEvery) == nil { // the level may not be in effect yet, and requests time out
				work.Go(func() { s.takeSeat(seated, namespace, token) })
			}
		})
		err = s.AwaitRefusal(ctx, namespace, token, http.StatusTooManyRequests)
	}
	if err != nil {
		return nil, errors.Join(err, end())
	}
	return end, nil
}

// takeSeat sends a request whose body never comes.
func (s *Server) takeSeat(ctx context.Context, namespace, token string) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	body, writer := io.Pipe()
	context.AfterFunc(ctx, func() { writer.CloseWithError(ctx.Err()) })
	_, _ = s.send(ctx, token, http.MethodPatch, Path(namespace, "pods", "none"), body) // refused if the seat is taken
}
