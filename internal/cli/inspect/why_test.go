package inspect_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pgregent/regent/fsm"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
	"github.com/pgregent/regent/internal/explain/story"
)

// answering is a member's REST API: an answer by URL; others are unreachable.
type answering map[string]string

// Call implements Caller.
func (a answering) Call(_ context.Context, method, url string, _ []byte) (int, []byte, error) {
	switch body, ok := a[method+" "+url]; {
	case !ok:
		return 0, nil, fmt.Errorf("call %s: %w", url, session.ErrUnreachable)
	case body == "":
		return 503, []byte("this member keeps no journal"), nil
	default:
		return 200, []byte(body), nil
	}
}

// asks runs a command with members that answer so.
func asks(w *clitest.World, members answering, args ...string) (out, errs string, code int) {
	w.T.Helper()
	var o, e bytes.Buffer
	env := w.Env(strings.NewReader(""), &o, &e)
	env.Dial = func(config.Ctl) (session.Caller, error) { return members, nil }
	code = clitest.Execute(w.T.Context(), env, args)
	return o.String(), e.String(), code
}

func answerOf(t *testing.T, member string, at time.Time) string {
	t.Helper()
	b, err := json.Marshal(story.Answer{
		Member: "pg01", At: at, Now: true, Known: true, Seq: 7, Time: at, Phase: "following", Rule: "following/following",
		Reason: "said by " + member, Rejected: []fsm.Rejected{{Rule: "leader-gone", Why: "leader is pg00"}},
		Confirmed: &story.Confirmed{Count: 412, Since: at.Add(-time.Minute), Last: at},
	})
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestWhyAsksTheMemberThatIsNamed(t *testing.T) {
	w := clitest.New(t)
	members := answering{
		"GET http://h1:8008/why":                             answerOf(t, "itself", clitest.Noon()),
		"GET http://h1:8008/why?at=2026-11-22T20%3A30%3A00Z": answerOf(t, "itself then", clitest.Noon()),
		"GET http://h0:8008/why":                             "<html>I am a Patroni</html>",
	}
	out, errs, code := asks(w, members, "why", "--member", "pg01")
	for _, want := range []string{
		"As of 2026-11-22 22:08:02.476 pg01 is following.", "because  said by itself\n", "  leader-gone: leader is pg00\n",
		"still    the same since 2026-11-22 22:07:02.476, last confirmed 2026-11-22 22:08:02.476, by 412 facts",
	} {
		if !strings.Contains(out, want) || code != 0 {
			t.Errorf("exit %d, %q is missing in:\n%s%s", code, want, out, errs)
		}
	}
	if out, errs, code := asks(w, members, "why", "-m", "pg01", "--at", "2026-11-22 21:30"); code != 0 ||
		!strings.Contains(out, "said by itself then") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
	for want, args := range map[string][]string{
		"it is a Patroni, or an older Regent":         {"why", "-m", "pg00"},
		"Member pg09 is not a member of cluster demo": {"why", "-m", "pg09"},
		"Give either --member or --dir":               {"why", "-m", "pg01", "--dir", w.Dir},
	} {
		if out, errs, code := asks(w, members, args...); code != 1 || !strings.Contains(errs, want) {
			t.Errorf("%v: exit %d:\n%s%s", args, code, out, errs)
		}
	}
	if _, errs, code := asks(w, answering{"GET http://h1:8008/why": ""}, "why", "-m", "pg01"); code != 1 ||
		!strings.Contains(errs, "it answered 503: this member keeps no journal") {
		t.Errorf("exit %d: %s", code, errs)
	}
	if _, errs, code := asks(w, answering{}, "why", "-m", "pg01"); code != 1 || !strings.Contains(errs, "unreachable") {
		t.Errorf("exit %d: %s", code, errs)
	}
}

// The agent itself knows what isn't in its journal yet; its journal is there without it.
func TestWhyAsksTheAgentOfTheFileAndReadsItsJournalOtherwise(t *testing.T) {
	w := clitest.New(t)
	dir := filepath.Join(w.Dir, "journal")
	writeJournal(t, dir)
	w.Write("scope: demo\nname: pg01\nraft: {self_addr: 'h:1'}\nrestapi: {listen: 'h1:8008', connect_address: 'h1:8008'}\n" +
		"regent: {journal: {dir: " + dir + "}}\n")
	running := answering{"GET http://h1:8008/why": answerOf(t, "the agent", clitest.Noon())}
	if out, errs, code := asks(w, running, "why"); code != 0 || !strings.Contains(out, "said by the agent") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
	if out, errs, code := asks(w, running, "why", "--dir", dir); code != 0 || !strings.Contains(out, "pg01 is stop") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
	if out, errs, code := asks(w, answering{}, "why"); code != 0 || !strings.Contains(out, "pg01 is stop") {
		t.Errorf("exit %d:\n%s%s", code, out, errs)
	}
	w.Write("scope: demo\nname: pg02\nraft: {self_addr: 'h:1'}\nrestapi: {listen: 'h1:8008', connect_address: 'h1:8008'}\n" +
		"regent: {journal: {dir: " + dir + "}}\n")
	if out, errs, code := asks(w, running, "why"); code != 0 || strings.Contains(out, "said by the agent") {
		t.Errorf("somebody else answered: exit %d:\n%s%s", code, out, errs)
	}
}
