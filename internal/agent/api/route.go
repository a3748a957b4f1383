package api

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"
)

// handler answers one kind of request.
type handler func(*Server, context.Context, *request) *reply

// changing holds the handlers that change something, and therefore need authorization. The key is the method and the
// first segment of the path.
var changing = map[string]handler{
	"PATCH config":      (*Server).patchConfig,
	"PUT config":        (*Server).putConfig,
	"POST switchover":   (*Server).switchover,
	"POST failover":     (*Server).failover,
	"DELETE switchover": (*Server).unschedule,
	"POST restart":      (*Server).restart,
	"DELETE restart":    (*Server).unscheduleRestart,
	"POST reload":       (*Server).reload,
	"POST upgrade":      (*Server).upgrade,
	"POST pooler":       (*Server).pooler,
	"POST reinitialize": (*Server).reinitialize,
	"POST failsafe":     (*Server).acceptFailsafe,
	"POST deposed":      (*Server).deposed,
	"POST sigterm":      (*Server).sigterm,
	"POST citus":        (*Server).citus,
	"POST mpp":          (*Server).citus,
	"POST dcs-target":   (*Server).target,

	"POST remove-member":        (*Server).removeMember,
	"POST evict-pools":          (*Server).evictPools,
	"POST remove-pooler":        (*Server).removePooler,
	"POST acknowledge-lost-wal": (*Server).acknowledgeLostWAL,
	"POST promote-cluster":      (*Server).promoteCluster,
	"POST demote-cluster":       (*Server).demoteCluster,
}

// readOnly holds the handlers that change nothing.
var readOnly = map[string]handler{
	"GET patroni":    (*Server).member,
	"GET cluster":    (*Server).cluster,
	"GET history":    (*Server).history,
	"GET config":     (*Server).config,
	"GET liveness":   (*Server).liveness,
	"GET readiness":  (*Server).readiness,
	"GET failsafe":   (*Server).failsafe,
	"GET metrics":    (*Server).metrics,
	"GET pulse":      (*Server).pulse,
	"GET router":     (*Server).router,
	"GET slots":      (*Server).slots,
	"GET why":        (*Server).why,
	"GET chronicle":  (*Server).chronicle,
	"GET report":     (*Server).report,
	"GET assessment": (*Server).assessment,
	"GET ui":         (*Server).ui,
	"GET events":     (*Server).events,
}

// Routes lists all requests that have their own handler, in the form "GET patroni". Any other GET is a health check.
func Routes() []string {
	all := maps.Clone(readOnly)
	maps.Copy(all, changing)
	return slices.Sorted(maps.Keys(all))
}

// answer handles a request that has been read, by its method and the first segment of its path; the rest doesn't matter. Any
// other GET is a health check, and so are all HEAD and OPTIONS.
func (s *Server) answer(ctx context.Context, a *access, r *request) *reply {
	segment, _, _ := strings.Cut(strings.TrimLeft(r.path, "/"), "/")
	return s.withoutSecrets(segment, s.route(ctx, a, r.method+" "+segment, r))
}

// withoutSecrets removes secrets from the messages in an answer, which may come from an old journal or from a member of
// an earlier release. /config is exempt, because clients edit it and write it back. /failsafe is exempt, because its
// keys are member names.
func (s *Server) withoutSecrets(segment string, out *reply) *reply {
	clean := *out
	switch {
	case out.kind == "application/json" && segment != "config" && segment != "failsafe":
		clean.body = s.opt.Secrets.Answer(out.body)
	case out.kind == "text/html" && out.code >= http.StatusBadRequest:
		clean.body = []byte(s.opt.Secrets.Text(string(out.body)))
	}
	return &clean
}

func (s *Server) route(ctx context.Context, a *access, name string, r *request) *reply {
	if refusal := s.refuseIfMisdirected(r); refusal != nil {
		return refusal
	}
	if refusal := s.refuseIfSuspended(name); refusal != nil {
		return refusal
	}
	if change := changing[name]; change != nil {
		if refusal := a.check(ctx, name, r, s.agent.Snapshot().Store.View.Members); refusal != nil {
			return refusal
		}
		done, refusal := s.admitBody(ctx, name, r)
		if refusal != nil {
			return refusal
		}
		defer done()
		return change(s, ctx, r)
	}
	switch tell := readOnly[name]; {
	case tell != nil:
		return tell(s, ctx, r)
	case r.method == http.MethodGet:
		return s.health(ctx, r)
	case r.method == http.MethodHead, r.method == http.MethodOptions:
		return s.healthStatus(ctx, r)
	default:
		return notImplemented(r)
	}
}
