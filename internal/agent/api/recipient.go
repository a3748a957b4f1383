package api

import (
	"context"
	"net/http"

	"github.com/pgregent/regent/internal/client/restclient"
)

// refuseIfMisdirected refuses a request that is meant for a member which had this address before (S69).
func (s *Server) refuseIfMisdirected(r *request) *reply {
	own := restclient.Identity{Name: s.opt.Name, Scope: s.opt.Scope, Namespace: restclient.NamespaceOf(s.opt.Store)}
	if !own.Differs(restclient.RecipientIn(r.header)) {
		return nil
	}
	out := inText(http.StatusMisdirectedRequest, restclient.MisdirectedError{Reached: own}.Error())
	out.headers = append(out.headers, [2]string{restclient.HeaderRecipient, own.Header()})
	return out
}

// toCluster returns a context whose requests only members of this cluster answer.
func (s *Server) toCluster(ctx context.Context) context.Context {
	return restclient.ToCluster(ctx, s.opt.Scope, s.opt.Store)
}
