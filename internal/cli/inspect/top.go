package inspect

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"time"
	"unicode/utf16"

	"github.com/kballard/go-shellquote"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/cli/cmdline"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/health/activity"
	"github.com/pgregent/regent/pgmgr"
)

const (
	// firstLook is how long the first screen is sampled, and nextLook each later one.
	firstLook, nextLook = 400 * time.Millisecond, 2 * time.Second
	// answerWithin is a little more than the sessions' statement_timeout.
	answerWithin = 6 * time.Second
	// samples is the most that one screen takes.
	samples = 20
)

func topCommand(a *session.App) *cobra.Command {
	format, t := "pretty", &top{}
	cmd := &cobra.Command{
		Use:   "top [OPTIONS] [CLUSTER_NAME]",
		Short: "Show why the application stands still: locks, old transactions, waits, connections",
		Long: "Show who blocks whom, the oldest transactions, what the active sessions wait for, the connections, and the\n" +
			"statements that cost most. The last lines name the likeliest cause, and the command that ends it. This\n" +
			"command itself ends no session.\n\n" +
			"On a terminal it refreshes every two seconds. Space holds the screen, and q quits and leaves it there. In a pipe\n" +
			"it prints once. It logs in as `regent query` does, and needs a superuser.",
		Example: "  regent top\n  regent top -m pg2 -f json",
		Args:    cmdline.AtMostOneArg,
	}
	cmd.Flags().StringVarP(&t.member, "member", "m", "", "the member of this `NAME`, instead of the leader")
	cmdline.FormatFlag(cmd, &format, "output format: pretty or json", "pretty", "json")
	cmdline.TargetFlags(a, cmd)
	cmd.RunE = cmdline.On(a, func(ctx context.Context, s *session.Session) error {
		t.Session, t.query = s, append(append(a.TargetOptions(), "query"), cmd.Flags().Args()...)
		defer t.logOut()
		summary, err := t.look(ctx, firstLook)
		keys, isFile := a.Env.In.(*os.File)
		switch {
		case err != nil:
			return err
		case format == "json":
			text, err := json.MarshalIndent(summary, "", "  ")
			a.Printf("%s\n", invisible.ReplaceAllFunc(text, escapeInJSON))
			return err
		case a.Env.Terminal && a.Variable("TERM") != "dumb" && isFile && term.IsTerminal(int(keys.Fd())):
			return t.refresh(ctx, summary)
		default:
			a.Println(topScreen(summary, 0, 0))
			return nil
		}
	})
	return cmd
}

// invisible matches what encoding/json lets through, although a terminal may act on it.
var invisible = regexp.MustCompile(`[\x7f-\x9f\p{Cf}]`)

func escapeInJSON(match []byte) (out []byte) {
	for _, unit := range utf16.Encode([]rune(string(match))) {
		out = fmt.Appendf(out, `\u%04x`, unit)
	}
	return out
}

var errNoLogin = errors.New("answers no login")

// top samples one member's server. Only one goroutine at a time uses it.
type top struct {
	*session.Session
	member string
	// query is the start of a command that reaches the same cluster, without the program.
	query []string

	on      session.Member
	conn    *session.SQLConn // nil while logged out
	sampled activity.Top
	names   map[relation]string
}

type relation struct {
	database string
	oid      uint32
}

func (t *top) logIn(ctx context.Context) error {
	c, err := t.Look(ctx)
	if err != nil {
		return err
	}
	var found bool
	switch t.on, found = c.Find(cmp.Or(events.NodeName(t.member), c.Leader.Name)); {
	case !found && t.member == "":
		return session.Fail("Cluster %s has no leader. `regent list` says why, and --member shows a replica", t.Name)
	case !found || t.on.Host == "":
		return session.Fail("Cluster %s has no running member %s", t.Name, session.Printable(cmp.Or(t.member, string(c.Leader.Name))))
	}
	if t.conn, err = t.open(ctx, ""); errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%s %w. `regent list` may say why. With a locked catalog, try another PGDATABASE", t.on.Name, errNoLogin)
	} else if err != nil {
		return fmt.Errorf("cannot log in to %s, and `regent list` may say why: %w", t.on.Name, err)
	}
	if t.conn.PG().ParameterStatus("is_superuser") != "on" {
		t.logOut()
		return session.Fail("Only a superuser sees all sessions. Run this on a member as root or postgres, or set PGUSER to a superuser")
	}
	t.sampled, t.names = activity.Top{}, map[relation]string{}
	return nil
}

func (t *top) open(ctx context.Context, database string) (*session.SQLConn, error) {
	params := t.Login(t.on, "", "", database)
	params["application_name"] = "regent top"
	for name, value := range activity.Settings() {
		params["options"] += " -c " + name + "=" + strings.ReplaceAll(value, " ", `\ `)
	}
	return session.OpenSQL(ctx, params, func(string) {})
}

func (t *top) logOut() {
	if t.conn != nil {
		t.conn.Close()
		t.conn = nil
	}
}

// look samples for that long. After an error, the next call finds the member again.
func (t *top) look(ctx context.Context, within time.Duration) (s activity.Summary, err error) {
	if t.conn == nil {
		if err := t.logIn(ctx); err != nil {
			return s, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, within+answerWithin)
	defer cancel()
	ages, err := t.ages(ctx)
	for end := time.Now().Add(within); err == nil; {
		began := time.Now()
		var sample activity.Sample
		if sample, err = activity.Read(ctx, t.conn.PG(), true); err != nil {
			break
		}
		t.sampled.Add(sample)
		// The longer a sample takes, the fewer are taken, so that a server in trouble spends little on being watched.
		pause := max(within/samples, time.Since(began)*time.Duration(within/firstLook))
		if time.Until(end) < pause {
			return t.summary(ctx, ages), nil
		}
		err = routines.Wait(ctx, pause)
	}
	_ = t.conn.PG().Conn().Close() // a proper end would wait for a server that may be gone
	t.conn = nil
	return s, fmt.Errorf("%s: %w", t.on.Name, err)
}

// ages is empty for a standby, on which nothing can be done about them.
func (t *top) ages(ctx context.Context) (ages events.Ages, err error) {
	results, err := t.conn.PG().Exec(ctx, pgmgr.AgesSQL+" WHERE NOT pg_is_in_recovery()").ReadAll()
	if err == nil && len(results[0].Rows) > 0 {
		err = json.Unmarshal(results[0].Rows[0][0], &ages)
	}
	return ages, err
}

func (t *top) summary(ctx context.Context, ages events.Ages) activity.Summary {
	s := t.sampled.Summary(t.on.Name, ages)
	s.Time = s.Time.In(t.Env.Now().Location())
	for i, c := range s.Causes {
		words := append(append([]string{"regent"}, t.query...), "-m", string(t.on.Name))
		if c.Database != "" {
			words = append(words, "-d", c.Database)
		}
		if c.SQL != "" {
			s.Causes[i].Command = shellquote.Join(words...) + ` -c "` + c.SQL + `"`
		}
	}
	for _, q := range s.Queues {
		for _, w := range q.Waiters() {
			w.Awaits.Name = t.name(ctx, relation{w.Database, w.Awaits.Relation})
		}
	}
	return s
}

// name returns a relation's name, or "". Only its own database knows that, where a lock may hold up a login. So it asks briefly,
// once for each relation, and not again after a failure.
func (t *top) name(ctx context.Context, r relation) string {
	const most, within = 5, 300 * time.Millisecond
	_, failed := t.names[relation{}]
	if name, known := t.names[r]; known || failed || r.oid == 0 || r.database == "" || len(t.names) >= most {
		return name
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	conn, err := t.open(ctx, r.database)
	if err == nil {
		defer conn.Close()
		results, err := conn.PG().Exec(ctx, fmt.Sprintf("SELECT %d::oid::regclass", r.oid)).ReadAll()
		if err == nil {
			t.names[r] = string(results[0].Rows[0][0])
			return t.names[r]
		}
	}
	t.names[relation{}] = ""
	return ""
}
