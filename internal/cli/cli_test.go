package cli_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"go.uber.org/goleak"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/cli/clitest"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// watched is a buffer that two goroutines may use.
type watched struct {
	lock chan struct{}
	text bytes.Buffer
}

func newWatched() *watched {
	s := &watched{lock: make(chan struct{}, 1)}
	s.lock <- struct{}{}
	return s
}

func (s *watched) Write(p []byte) (int, error) {
	<-s.lock
	defer func() { s.lock <- struct{}{} }()
	return s.text.Write(p)
}

func (s *watched) String() string {
	<-s.lock
	defer func() { s.lock <- struct{}{} }()
	return s.text.String()
}

func eventually(t *testing.T, what string, holds func() bool) {
	t.Helper()
	deadline := time.Now().Add(20 * time.Second)
	for !holds() {
		if time.Now().After(deadline) {
			t.Fatalf("waited in vain until %s", what)
		}
		timer := time.NewTimer(5 * time.Millisecond)
		<-timer.C
	}
}

func TestAnInterruptAtAPromptAborts(t *testing.T) {
	w := clitest.New(t)
	in, operator, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer in.Close()
	defer operator.Close()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, errs := newWatched(), newWatched()
	done := make(chan int, 1)
	go func() { done <- clitest.Execute(ctx, w.Env(in, out, errs), []string{"switchover"}) }()
	eventually(t, "the leader is asked for", func() bool { return strings.Contains(out.String(), "Primary [pg00]: ") })
	if _, err := operator.WriteString("pg00\n"); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the candidate is asked for", func() bool { return strings.HasSuffix(out.String(), "Candidate ['pg01'] []: ") })
	interrupt()
	if code := <-done; code != 1 || errs.String() != "Aborted!\n" {
		t.Errorf("exit %d, stderr %q", code, errs.String())
	}
}

func TestWatchRepeatsUntilInterrupted(t *testing.T) {
	w := clitest.New(t)
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	out, errs := newWatched(), newWatched()
	env := w.Env(strings.NewReader(""), out, errs)
	env.Terminal = true
	done := make(chan int, 1)
	go func() { done <- clitest.Execute(ctx, env, []string{"list", "-w", "0.01"}) }()
	eventually(t, "the list was printed three times", func() bool {
		return strings.Count(out.String(), "\x1b[2J\x1b[1;1H+ Cluster: demo") >= 3
	})
	interrupt()
	if code := <-done; code != 1 || errs.String() != "Aborted!\n" {
		t.Errorf("exit %d, stderr %q", code, errs.String())
	}
}

func TestTheFileIsTheOptionsElseTheVariablesElseTheDefault(t *testing.T) {
	dir := t.TempDir()
	home := filepath.Join(dir, "home")
	write := func(path, scope string) string {
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte("scope: "+scope+"\nraft: {self_addr: 'h:1', password: s-"+scope+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	option := write(filepath.Join(dir, "option.yml"), "option")
	variable := write(filepath.Join(dir, "variable.yml"), "variable")
	write(filepath.Join(home, ".config/patroni/patronictl.yaml"), "default")
	for name, c := range map[string]struct {
		environ []string
		home    string
		args    []string
		want    string
	}{
		"option before": {environ: []string{"PATRONICTL_CONFIG_FILE=" + variable}, home: home, args: []string{
			"-c", option, "list",
		}, want: "/service/option/ [h:1] s-option"},
		"option after": {environ: []string{"PATRONICTL_CONFIG_FILE=" + variable}, home: home, args: []string{
			"list", "-c" + option,
		}, want: "/service/option/ [h:1] s-option"},
		"variable": {environ: []string{"PATRONICTL_CONFIG_FILE=" + variable}, home: home, args: []string{
			"list",
		}, want: "/service/variable/ [h:1] s-variable"},
		"default": {home: home, args: []string{"list"}, want: "/service/default/ [h:1] s-default"},
		"environment wins": {environ: []string{"PATRONI_SCOPE=env", "PATRONI_NAMESPACE=/ns/"}, home: home, args: []string{
			"list",
		}, want: "/ns/env/ [h:1] s-default"},
		"environment alone": {environ: []string{"PATRONI_SCOPE=env", "PATRONI_RAFT_SELF_ADDR=e:2"}, args: []string{
			"list",
		}, want: "/service/env/ [e:2] ***"},
		"store by option": {home: home, args: []string{"list", "-d", "raft://a:1,b:2"}, want: "/service/default/ [a:1 b:2] s-default"},
		"store by variable": {environ: []string{"DCS_URL=raft://a:1"}, home: home, args: []string{
			"list", "other",
		}, want: "/service/other/ [a:1] s-default"},
		"store without a file": {args: []string{"-d", "raft://a:1", "list", "demo"}, want: "/service/demo/ [a:1] ***"},
	} {
		t.Run(name, func(t *testing.T) {
			var out, errs bytes.Buffer
			var got stores.Address
			w := clitest.New(t)
			env := w.Env(strings.NewReader(""), &out, &errs)
			env.Environ, env.Home = c.environ, c.home
			env.Open = func(_ context.Context, at stores.Address) (dcs.Store, error) {
				got = at
				return clitest.KeptOpen{Store: w.Client}, nil
			}
			if code := clitest.Execute(t.Context(), env, c.args); code != 0 {
				t.Fatalf("exit %d: %s", code, errs.String())
			}
			secret := "***"
			if got.Secret.Reveal() != "" {
				secret = got.Secret.Reveal()
			}
			if s := fmt.Sprint(got.Cluster, " ", got.Addrs, " ", secret); s != c.want {
				t.Errorf("%s, want %s", s, c.want)
			}
		})
	}
}

func TestInsecureReachesTheCaller(t *testing.T) {
	for _, args := range [][]string{{"-k", "switchover", "--force"}, {"switchover", "--force", "--insecure"}} {
		w := clitest.New(t)
		w.Rest = []clitest.Answer{{Request: "POST http://h0:8008/switchover", Status: 200, Text: "ok", Then: func() {}}}
		var out, errs bytes.Buffer
		var got config.Ctl
		env := w.Env(strings.NewReader(""), &out, &errs)
		env.Dial = func(c config.Ctl) (session.Caller, error) { got = c; return w, nil }
		if code := clitest.Execute(t.Context(), env, args); code != 0 || !got.Insecure {
			t.Errorf("%v: exit %d, insecure %v", args, code, got.Insecure)
		}
	}
}

func TestUnderTheNamePatronictlTextsHaveThatName(t *testing.T) {
	w := clitest.New(t)
	for args, want := range map[string]string{
		"version": "patronictl version 4.1.4\n",
		"bogus":   "Usage: patronictl [OPTIONS] COMMAND [ARGS]...\nTry 'patronictl --help' for help.\n\nError: No such command 'bogus'.\n",
	} {
		var both bytes.Buffer
		env := w.Env(strings.NewReader(""), &both, &both)
		env.Program = "patronictl"
		clitest.Execute(t.Context(), env, []string{args})
		if both.String() != want {
			t.Errorf("%s: %s", args, both.String())
		}
	}
}

func TestExitCodesOfOtherCommands(t *testing.T) {
	w := clitest.New(t)
	for name, c := range map[string]struct {
		err  error
		code int
		told string
	}{
		"plain":     {errors.New("broken"), 1, "Error: broken\n"},
		"own code":  {&session.ExitError{Code: 3, Err: errors.New("fenced")}, 3, "Error: fenced\n"},
		"own, told": {fmt.Errorf("wrapped: %w", &session.ExitError{Code: 4}), 4, ""},
		"none":      {nil, 0, ""},
	} {
		var out, errs bytes.Buffer
		app := session.New(w.Env(strings.NewReader(""), &out, &errs))
		root := cli.Root(app)
		root.AddCommand(&cobra.Command{Use: "agent CONFIG", Args: cobra.ExactArgs(1), RunE: func(*cobra.Command, []string) error {
			return c.err
		}})
		if code := cli.Execute(t.Context(), app, root, []string{"agent", "x.yml"}); code != c.code || errs.String() != c.told {
			t.Errorf("%s: exit %d, %q", name, code, errs.String())
		}
		errs.Reset()
		if code := cli.Execute(t.Context(), app, root, []string{"agent"}); code != 2 || !strings.HasPrefix(errs.String(),
			"Usage: regent agent CONFIG\n") {
			t.Errorf("%s: exit %d, %q", name, code, errs.String())
		}
	}
}

// The embedded store, over its real port, with the secret and without.
func TestOpenStoreReachesTheEmbeddedStore(t *testing.T) {
	addr := freeAddr(t)
	node, err := embedded.Open(t.Context(), embedded.Config{
		Name: "pg00", Cluster: dcs.BasePath("/service", "demo"), SelfAddr: addr, DataDir: t.TempDir(),
		Secret: "geheim", Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := node.Close(); err != nil {
			t.Error(err)
		}
	}()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	commit := func() error {
		_, err := node.Commit(ctx, dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyInitialize, []byte("7711118317991320207"))}})
		return err
	}
	for err := commit(); err != nil; err = commit() {
		if ctx.Err() != nil {
			t.Fatal(err)
		}
	}
	w := clitest.New(t)
	for name, c := range map[string]struct {
		scope, secret string
		code          int
		want          string
	}{
		"right secret":  {"demo", "geheim", 0, "+ Cluster: demo (7711118317991320207) "},
		"wrong secret":  {"demo", "falsch", 1, "secret differs"},
		"other cluster": {"other", "geheim", 1, "Error: open the store " + addr},
	} {
		t.Run(name, func(t *testing.T) {
			w.Write("scope: " + c.scope + "\nraft: {self_addr: '" + addr + "', password: " + c.secret + "}\n")
			var both bytes.Buffer
			env := w.Env(strings.NewReader(""), &both, &both)
			env.Open = stores.Connect
			if code := clitest.Execute(t.Context(), env, []string{"list"}); code != c.code || !strings.Contains(both.String(), c.want) {
				t.Errorf("exit %d:\n%s", code, both.String())
			}
		})
	}
}

func freeAddr(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	return l.Addr().String()
}

func TestCompletionOffersWhatFits(t *testing.T) {
	w := clitest.New(t)
	w.Set(`members/$(date) {"state":"running"}`)
	for line, want := range map[string]string{
		"restart ":                "demo",
		"restart demo pg00 ":      "pg01",
		"flush demo ":             "pg00 pg01 restart switchover",
		"switchover --candidate ": "pg01",
		"switchover --leader ":    "pg00",
		"remove --member ":        "pg00 pg01",
		"doctor -f ":              "pretty json",
	} {
		var out, errs bytes.Buffer
		clitest.Execute(t.Context(), w.Env(nil, &out, &errs), strings.Split("__complete "+line, " "))
		if got := strings.Join(strings.Fields(out.String()), " "); got != want+" :4" {
			t.Errorf("%s: %s, want %s", line, got, want)
		}
	}
}

func TestAddressesAsPatronictlTakesThem(t *testing.T) {
	w := clitest.New(t)
	w.WriteAs("citus.yml", "scope: demo\nconsul: {host: 'h:8500'}\ncitus: {group: 3, database: app}\n")
	for args, want := range map[string]string{
		"-d etcd3://h list":              "/service/demo/ [http://h:2379]",
		"-d h:8500 list":                 "/service/demo/ [h:8500]",
		"-d consul://h/db dsn --group 2": "/db/demo/2/ [h:8500]",
		"-c CITUS show-config":           "/service/demo/3/ [h:8500]",
		"-c CITUS history --group 0":     "/service/demo/0/ [h:8500]",
		"-c CITUS dsn":                   "/service/demo/ [h:8500]",
	} {
		var out bytes.Buffer
		args = strings.Replace(args, "CITUS", w.Dir+"/citus.yml", 1)
		env, got := w.Env(nil, &out, &out), ""
		env.Open = func(_ context.Context, at stores.Address) (dcs.Store, error) {
			got = fmt.Sprint(at.Cluster, " ", at.Addrs)
			return clitest.KeptOpen{Store: w.Client}, nil
		}
		if code := clitest.Execute(t.Context(), env, strings.Fields(args)); code != 0 || got != want {
			t.Errorf("%s: %s, exit %d: %s", args, got, code, &out)
		}
	}
}
