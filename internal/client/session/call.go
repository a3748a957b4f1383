package session

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/restclient"
	"github.com/pgregent/regent/internal/explain/story"
)

// ReplyTimeout is the timeout for a request that a member only has to accept.
const ReplyTimeout = 15 * time.Second

// Reply is what a member answered, or why there was no answer.
type Reply struct {
	Status int
	Text   string
}

// String formats the reply for the operator.
func (r Reply) String() string {
	if r.Status == 0 {
		return r.Text
	}
	return fmt.Sprintf("%d, %s", r.Status, r.Text)
}

// ReplyOf is a call's result as it is printed.
func ReplyOf(status int, body []byte, err error) Reply {
	if err != nil {
		return Reply{0, err.Error()}
	}
	return Reply{status, Printable(string(body))}
}

// ToCluster returns a context whose requests only members of this cluster answer.
func (s *Session) ToCluster(ctx context.Context) context.Context {
	return restclient.ToCluster(ctx, s.Name, s.Store)
}

// To returns a context whose requests only that member answers.
func (s *Session) To(ctx context.Context, name events.NodeName) context.Context {
	return restclient.ToMember(s.ToCluster(ctx), name)
}

// Call sends a request to one member. If the member doesn't answer, the reply looks like a refusal with status code 0.
func (s *Session) Call(ctx context.Context, caller Caller, m Member, method, path string, body []byte, waitLimit time.Duration) Reply {
	target, err := Endpoint(m.APIURL, path)
	if err != nil {
		return Reply{0, err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	return ReplyOf(caller.Call(s.To(ctx, m.Name), method, target, body))
}

// StatusOf asks one member for its status. ok is false if there is none, and the reply then says why.
func (s *Session) StatusOf(ctx context.Context, caller Caller, m Member, waitLimit time.Duration) (st restclient.Status, r Reply, ok bool) {
	r = s.Call(ctx, caller, m, http.MethodGet, "patroni", nil, waitLimit)
	st, err := restclient.ParseStatus([]byte(r.Text))
	if other := st.CheckSender(s.To(ctx, m.Name)); other != nil {
		return restclient.Status{}, Reply{0, other.Error()}, false
	}
	return st, r, r.Status != 0 && err == nil
}

// Report prints the result of a request to a member, and reports whether the request was accepted.
func (s *Session) Report(r Reply, name events.NodeName, action string) bool {
	if r.Status == 0 || r.Status >= http.StatusBadRequest {
		s.Printf("Failed: %s for member %s, status code=%d, (%s)\n", action, name, r.Status, r.Text)
		if !strings.Contains(r.Text, restclient.ReplyConditionsUnmet) { // an unmet condition is not a failure
			s.NoteFailure()
		}
		return false
	}
	s.Printf("Success: %s for member %s\n", action, name)
	return true
}

// ProgressEvery is how often a command that waits says how far a member is.
const ProgressEvery = 5 * time.Second

// PostAndWatch sends a request that is answered only when its work is done, which may take an hour. A Regent member
// answers by itself if the work makes no progress. The command therefore waits for as long as that member answers GET
// /patroni, and shows what it is doing. For any other member the timeout applies.
func (s *Session) PostAndWatch(
	ctx context.Context, caller Caller, to Member, path string, body []byte, timeout time.Duration,
) (int, []byte, error) {
	target, err := Endpoint(to.APIURL, path)
	if err != nil {
		return 0, nil, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	unanswered := time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer unanswered.Stop()
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel(nil)
	watching.Go(func() {
		for to.Regent != "" && routines.Wait(ctx, ProgressEvery) == nil {
			if line := doingOf(s.StatusOf(ctx, caller, to, ProgressEvery)); line != "" {
				unanswered.Reset(timeout)
				_, _ = fmt.Fprintf(s.Env.Err, "%s: %s\n", to.Name, line) // there is nowhere else to say it
			}
		}
	})
	return caller.Call(s.To(ctx, to.Name), http.MethodPost, target, body)
}

// doingOf returns what a member's status says that it is doing, or "" if it has not answered.
func doingOf(st restclient.Status, r Reply, ok bool) string {
	switch {
	case !ok || r.Status != http.StatusOK:
		return ""
	case st.Regent.Progress != nil:
		return fmt.Sprintf("%s (%s)", story.Plain(st.Regent.Reason), st.Regent.Progress)
	default:
		return story.Plain(st.Regent.Reason)
	}
}
