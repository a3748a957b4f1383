package rolling_test

import (
	"context"
	"fmt"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/spf13/cobra"

	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/config"
)

// trio plays the members a, b and c, of which a leads at first.
type trio struct {
	*clitest.World
	mu       sync.Mutex
	leader   string
	starts   map[string]int
	upgraded map[string]bool
	plans    map[string]string // in JSON
	stalled  string            // doesn't stream
	broken   string            // would not start again
	old      string            // knows no POST /upgrade
	steps    []string
	// then happens when a step has taken effect; an error is what the command gets for an answer.
	then func(step string) error
}

func withTrio(t *testing.T, test func(c *trio)) {
	synctest.Test(t, func(t *testing.T) {
		w := clitest.Empty(t)
		w.Write("scope: demo\nraft:\n  self_addr: 127.0.0.1:2222\n")
		w.Set("initialize 7")
		w.Set("leader a")
		c := &trio{World: w, leader: "a", starts: map[string]int{}, upgraded: map[string]bool{}, then: func(string) error { return nil }}
		for _, name := range []string{"a", "b", "c"} {
			c.tag(name, "")
		}
		test(c)
	})
}

func (c *trio) tag(name, tags string) {
	c.Set(fmt.Sprintf(`members/%[1]s {"api_url":"http://%[1]s/patroni","state":"running","regent":"1","tags":{%s}}`, name, tags))
}

func (c *trio) Call(_ context.Context, _, target string, body []byte) (int, []byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	u, err := url.Parse(target)
	if err != nil {
		return 0, nil, err
	}
	name, verb, status := u.Host, u.Path[1:], 200
	switch {
	case verb == "patroni":
		return 200, fmt.Appendf(nil,
			`{"state":"running","server_version":150004,"postmaster_start_time":"%d","xlog":{%q:9},"replication_state":%q}`,
			c.starts[name], map[bool]string{true: "location", false: "received_location"}[name == c.leader],
			map[bool]string{true: "streaming"}[name != c.stalled]), nil
	case verb == "report" && name == c.broken:
		return 200, []byte(`{"readiness":{"findings":[{"code":"would-not-start","cause":"a library is missing","remedy":"Install it"}]}}`), nil
	case verb == "report" && c.plans != nil:
		return 200, fmt.Appendf(nil, `{"member":%q,"plan":%s}`, name, c.plans[name]), nil
	case verb == "report":
		return 200, []byte("{}"), nil
	case verb == "switchover":
		_, to, _ := strings.Cut(string(body), `"candidate": "`)
		c.leader = to[:1]
		c.Set("leader " + c.leader)
		c.starts[name]++
	case verb == "restart":
		c.starts[name]++
	case name == c.old:
		return 501, nil, nil
	case c.upgraded[name]:
		return 200, []byte("2"), nil
	case len(body) > 0:
		return 202, []byte("2"), nil
	default:
		c.upgraded[name], status = true, 202
	}
	c.steps = append(c.steps, verb+" "+name)
	return status, nil, c.then(verb + " " + name)
}

// does runs a command, after which all steps so far have to be these.
func (c *trio) does(ctx context.Context, command string, code int, says string, steps ...string) {
	c.T.Helper()
	var out strings.Builder
	env := c.Env(strings.NewReader("n\n"), &out, &out)
	env.Dial = func(config.Ctl) (session.Caller, error) { return c, nil }
	app, upgrade := session.New(env), &cobra.Command{Use: "upgrade"}
	cli.AddUpgrade(app, upgrade)
	root := cli.Root(app)
	root.AddCommand(upgrade)
	got := cli.Execute(ctx, app, root, strings.Fields(command))
	if got != code || !strings.Contains(out.String(), says) || fmt.Sprint(c.steps) != fmt.Sprint(steps) {
		c.T.Errorf("%s: exit code %d after %q:\n%s\nwant %d after %q: %s", command, got, c.steps, &out, code, steps, says)
	}
}

func TestARollingChangeThatIsStoppedAnywhereDoesEachStepOnce(t *testing.T) {
	for _, change := range []struct {
		begin, resume string
		steps         []string
	}{
		{"restart demo --rolling --force", "restart demo --resume --force", []string{"restart b", "restart c", "switchover a"}},
		{"upgrade --rolling --force", "upgrade --rolling --force", []string{"upgrade b", "upgrade c", "upgrade a"}},
	} {
		for i, last := range change.steps {
			for _, interrupted := range []bool{true, false} {
				withTrio(t, func(c *trio) {
					ctx, interrupt := context.WithCancel(c.T.Context())
					defer interrupt()
					c.then = func(step string) error {
						switch {
						case step != last:
						case interrupted:
							interrupt()
							return ctx.Err()
						default:
							c.stalled = "c"
						}
						return nil
					}
					c.does(ctx, change.begin, 1, map[bool]string{true: "Stopped", false: "After 5m0s, c does not stream"}[interrupted],
						change.steps[:i+1]...)
					c.stalled = ""
					says := "Success"
					if last == "upgrade a" { // the last step was taken
						says = "or a setting that needs its restart\nSuccess"
					}
					c.does(c.T.Context(), change.resume, 0, says, change.steps...)
				})
			}
		}
	}
}

func TestARollingRestartGoesByWhatHappensMeanwhile(t *testing.T) {
	withTrio(t, func(c *trio) {
		c.then = func(step string) error {
			if step == "restart b" {
				c.leader = "c"
				c.Set("leader c")
			}
			return nil
		}
		c.tag("b", `"failover_priority":5`)
		c.does(c.T.Context(), "restart demo --rolling --force", 0, "b leads", "restart b", "restart a", "switchover c")
	})
	withTrio(t, func(c *trio) {
		c.then = func(string) error { c.Set(`regent/rolling-restart {"by":"another"}`); return nil }
		c.does(c.T.Context(), "restart demo --rolling --force", 1, "Another rolling restart", "restart b")
	})
}

func TestARollingChangeThatCannotWorkChangesNothing(t *testing.T) {
	withTrio(t, func(c *trio) {
		ctx := c.T.Context()
		c.does(ctx, "restart demo --rolling", 1, "Aborted restart")
		c.does(ctx, "upgrade --rolling", 1, "Aborted upgrade")
		c.does(ctx, "restart demo --rolling --any", 2, "neither --any nor --scheduled")
		c.does(ctx, "restart demo b --resume", 2, "leave out names")
		c.does(ctx, "restart demo --resume", 1, "no rolling restart to resume")
		c.does(ctx, "restart demo --rolling --timeout soon", 1, "positive number of seconds")
		c.does(ctx, "restart demo --rolling --pg-version 15", 1, "Invalid PostgreSQL version")
		c.does(ctx, "restart demo --rolling --pg-version 15.4", 0, "No member waits")
		c.old = "a"
		c.does(ctx, "upgrade --rolling --force", 1, "The agent of a is too old")
		c.stalled = "c"
		c.does(ctx, "restart demo --rolling --force", 1, "c does not stream. Nothing was restarted")
		c.tag("b", `"nofailover":true`)
		c.does(ctx, "restart demo a b --rolling --force", 1, "No member can take over from the leader a")
		c.does(ctx, "restart demo b --rolling --force --pg-version 15.5", 0, "a leads", "restart b")
	})
}

func TestARollingRestartSparesAServerThatWouldNotStart(t *testing.T) {
	withTrio(t, func(c *trio) {
		ctx := c.T.Context()
		for _, c.broken = range []string{"a", "c"} {
			c.does(ctx, "restart demo --rolling --force", 1, "a library is missing. Install it. Nothing was restarted")
		}
		c.broken, c.then = "", func(string) error { c.broken = "c"; return nil }
		c.does(ctx, "restart demo --rolling --force", 1, "a library is missing", "restart b")
		c.broken = ""
		c.does(ctx, "restart demo --resume --force", 0, "Success", "restart b", "restart c", "switchover a")
	})
}
