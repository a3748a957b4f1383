package clitest

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/cli"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/client/stores"
	"github.com/pgregent/regent/internal/config"
)

// World is what a script's commands see: a store in memory, members' REST APIs that
// answer as the script says, and a directory with a configuration file.
type World struct {
	T      *testing.T
	Dir    string
	Store  *mem.Cluster
	Client *mem.Client // the commands' connection, which remembers what it saw last
	Rest   []Answer
	calls  []string
	editor [][2]string
	// Program is the name by which commands are called; empty: regent.
	Program string
}

// Answer is what one member says to one request, and what happens in the store.
type Answer struct {
	Request string // METHOD URL
	Status  int
	Text    string
	Then    func()
}

// Empty has an empty store and no configuration file.
func Empty(t *testing.T) *World {
	w := &World{T: t, Dir: t.TempDir(), Store: mem.New(func() events.Instant { return 1 })}
	w.Client = w.Store.Client("ctl")
	t.Cleanup(func() { _ = w.Client.Close() })
	return w
}

// New is a world with one leader and one candidate.
func New(t *testing.T) *World {
	w := Empty(t)
	w.Write("scope: demo\nraft: {self_addr: '127.0.0.1:2222'}\n")
	w.Set("initialize 7711118317991320207")
	w.Set("leader pg00")
	w.Set(`members/pg00 {"conn_url":"postgres://h0:5432/postgres","api_url":"http://h0:8008/patroni","state":"running"}`)
	w.Set(`members/pg01 {"conn_url":"postgres://h1:5432/postgres","api_url":"http://h1:8008/patroni","state":"running"}`)
	return w
}

// File is the path of the configuration file.
func (w *World) File() string { return filepath.Join(w.Dir, "patroni.yml") }

// Write replaces the configuration file.
func (w *World) Write(text string) { w.WriteAs("patroni.yml", text) }

// edit implements Env.Edit.
func (w *World) edit(_ context.Context, programs []string, file string) (int, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	code, from := 0, ""
	for _, step := range w.editor {
		switch step[0] {
		case "missing":
			return 0, fmt.Errorf("no %s", strings.Join(programs, ", no "))
		case "exit":
			if code, err = strconv.Atoi(step[1]); err != nil {
				return 0, err
			}
		case "from":
			from = step[1]
		case "to":
			text = bytes.ReplaceAll(text, []byte(from), []byte(step[1]))
		case "store":
			w.Set(step[1])
		}
	}
	return code, os.WriteFile(file, text, 0o600)
}

// WriteAs writes a file into the directory of the test.
func (w *World) WriteAs(name, text string) {
	if err := os.WriteFile(filepath.Join(w.Dir, name), []byte(text), 0o600); err != nil {
		w.T.Fatal(err)
	}
}

// Keys lists the keys of the store.
func (w *World) Keys() string {
	v, err := w.Client.View(w.T.Context(), dcs.Linearizable)
	if err != nil {
		w.T.Fatal(err)
	}
	var names []string
	for _, kv := range v.KVs {
		names = append(names, kv.Key)
	}
	return fmt.Sprint(names)
}

// Set puts or deletes a key.
func (w *World) Set(line string) {
	if line == "" {
		return
	}
	key, value, _ := strings.Cut(line, " ")
	write := dcs.Put(key, []byte(value))
	if name, ok := strings.CutPrefix(key, "-"); ok {
		write = dcs.Write{Key: name, Delete: true}
	}
	client := w.Store.Client("operator")
	defer client.Close()
	if _, err := client.Commit(w.T.Context(), dcs.Txn{Writes: []dcs.Write{write}}); err != nil {
		w.T.Fatalf("set %s: %v", line, err)
	}
}

// Expect adds answers of members, in the form of the directive rest of the scripts.
func (w *World) Expect(input string) {
	for line := range strings.SplitSeq(input, "\n") {
		if change, ok := strings.CutPrefix(line, "  "); ok {
			last := &w.Rest[len(w.Rest)-1]
			before := last.Then
			last.Then = func() { before(); w.Set(change) }
			continue
		}
		part := strings.SplitN(line, " ", 4)
		a := Answer{Request: part[0] + " " + part[1], Then: func() {}}
		switch part[2] {
		case "unreachable":
			a.Status = -1
		case "lost":
			a.Status = -2
		default:
			n, err := strconv.Atoi(part[2])
			if err != nil {
				w.T.Fatalf("rest %s: %v", line, err)
			}
			a.Status = n
		}
		if len(part) > 3 {
			a.Text = part[3]
		}
		w.Rest = append(w.Rest, a)
	}
}

// Call implements Caller. It returns the script's next answer, and checks that the request matches it.
func (w *World) Call(_ context.Context, method, url string, body []byte) (int, []byte, error) {
	w.calls = append(w.calls, fmt.Sprintf("%s %s %s", method, url, body))
	if len(w.Rest) == 0 || w.Rest[0].Request != method+" "+url {
		w.T.Errorf("unexpected request %s %s", method, url)
		return 0, nil, fmt.Errorf("%w: no answer in the script", session.ErrUnreachable)
	}
	a := w.Rest[0]
	w.Rest = w.Rest[1:]
	a.Then()
	switch a.Status {
	case -1:
		return 0, nil, fmt.Errorf("%w: connection refused", session.ErrUnreachable)
	case -2:
		return 0, nil, fmt.Errorf("connection reset")
	}
	return a.Status, []byte(a.Text), nil
}

// zone is the operator's time zone.
func zone() *time.Location { return time.FixedZone("CET", 3600) }

// Noon is the time on the operator's clock.
func Noon() time.Time { return time.Date(2026, 11, 22, 22, 8, 2, 476254321, zone()) }

// Env is the world for one command.
func (w *World) Env(in io.Reader, out, errs io.Writer) session.Env {
	return session.Env{
		Program: cmp.Or(w.Program, "regent"), Version: "0.1.0", In: in, Out: out, Err: errs,
		Environ: []string{"PATRONICTL_CONFIG_FILE=" + w.File()},
		Home:    w.Dir, Now: Noon, Log: cli.NewLogger(errs, Noon),
		Open: func(context.Context, stores.Address) (dcs.Store, error) {
			return KeptOpen{Store: w.Client}, nil
		},
		Dial: func(config.Ctl) (session.Caller, error) { return w, nil },
		Connect: func(ctx context.Context, addr string) error {
			_, _, err := w.Call(ctx, "CONNECT", addr, nil)
			return err
		},
		Edit:       w.edit,
		Interrupts: func(ctx context.Context) (context.Context, context.CancelFunc) { return ctx, func() {} },
	}
}

// Execute runs the command line and returns its exit code.
func Execute(ctx context.Context, env session.Env, args []string) int {
	app := session.New(env)
	return cli.Execute(ctx, app, cli.Root(app), args)
}

// KeptOpen is a connection that outlives the command.
type KeptOpen struct{ dcs.Store }

func (KeptOpen) Close() error { return nil }

// Command runs one command and puts all that an operator or a script sees into one text.
func (w *World) Command(input string) string {
	var answers strings.Builder
	lines := strings.Split(input, "\n")
	for _, line := range lines[1:] {
		text, ok := strings.CutPrefix(line, "<")
		if !ok {
			w.T.Fatalf("neither a command nor an answer: %s", line)
		}
		answers.WriteString(strings.TrimPrefix(text, " ") + "\n")
	}
	var out, errs bytes.Buffer
	w.calls = nil
	code := Execute(w.T.Context(), w.Env(strings.NewReader(answers.String()), &out, &errs),
		strings.Fields(strings.ReplaceAll(lines[0], "DIR", w.Dir)))
	var b strings.Builder
	b.WriteString(strings.ReplaceAll(out.String(), w.Dir, "DIR"))
	if out.Len() > 0 && !strings.HasSuffix(out.String(), "\n") {
		b.WriteString("\n")
	}
	for _, call := range w.calls {
		b.WriteString("[rest] " + regexp.MustCompile(`"key":"[0-9a-f]+"`).ReplaceAllString(call, `"key":"DRAWN"`) + "\n")
	}
	if errs.Len() > 0 {
		text := strings.ReplaceAll(strings.TrimSuffix(errs.String(), "\n"), w.Dir, "DIR")
		text = regexp.MustCompile(`rejected-\d+`).ReplaceAllString(text, "rejected-N")
		b.WriteString("[stderr] " + strings.ReplaceAll(text, "\n", "\n[stderr] ") + "\n")
	}
	if code != 0 {
		fmt.Fprintf(&b, "[exit %d]\n", code)
	}
	return b.String()
}

// Run runs one command in the world and returns what it said and its exit code.
func (w *World) Run(args ...string) (out, errs string, code int) {
	w.T.Helper()
	var o, e bytes.Buffer
	code = Execute(w.T.Context(), w.Env(strings.NewReader(""), &o, &e), args)
	return o.String(), e.String(), code
}

// Meanwhile is an input that runs a function when it is read, as if during a prompt.
type Meanwhile func()

func (m Meanwhile) Read([]byte) (int, error) { m(); return 0, io.EOF }

// Directive carries out one directive of a script; TestScripts in package ctl lists them.
func (w *World) Directive(t *testing.T, d *datadriven.TestData) string {
	w.T = t
	switch d.Cmd {
	case "file":
		name := "patroni.yml"
		if len(d.CmdArgs) > 0 {
			name = d.CmdArgs[0].Key
		}
		w.WriteAs(name, d.Input+"\n")
	case "editor":
		w.edits(d.Input)
	case "store":
		for line := range strings.SplitSeq(d.Input, "\n") {
			w.Set(line)
		}
	case "rest":
		w.Expect(d.Input)
	case "partition":
		w.Store.Cut("ctl", d.Input != "mend")
	case "regent", "patronictl":
		w.Program = d.Cmd
		return w.Command(d.Input)
	case "keys":
		return w.Keys() + "\n"
	default:
		d.Fatalf(t, "unknown directive %s", d.Cmd)
	}
	return ""
}

// edits prepares what the next editor does.
func (w *World) edits(input string) {
	w.editor = nil
	for line := range strings.SplitSeq(input, "\n") {
		word, rest, _ := strings.Cut(line, " ")
		w.editor = append(w.editor, [2]string{word, rest})
	}
}
