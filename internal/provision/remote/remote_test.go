package remote

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/internal/client/session"
)

// TestMain is the host's Regent, if a test has started it under that name.
func TestMain(m *testing.M) {
	EndAtQuestion(os.Environ(), os.Args[1:])
	if filepath.Base(os.Args[0]) != "regent" {
		m.Run()
		return
	}
	if os.Args[1] == "--version" {
		fmt.Println("regent version 9")
		return
	}
	_ = Serve(context.Background(), session.New(session.Env{In: os.Stdin}).ReadLine, os.Stdout, echo) // a test sees the connection end
}

func echo(ctx context.Context, text []byte, out, errs io.Writer) (any, error) {
	var request string
	if err := json.Unmarshal(text, &request); err != nil {
		return nil, err
	}
	fmt.Fprint(out, "working")
	fmt.Fprint(errs, "warning")
	switch request {
	case "fail":
		return nil, errors.New("it has failed")
	case "die":
		os.Exit(1)
	case "hang":
		<-ctx.Done()
		return nil, os.WriteFile(os.Getenv("DIR")+"/cancelled", nil, 0o600)
	}
	return request, nil
}

const asksForPassword = `until printf %s "$3" >&2; read -r answer || exit 1; [ "$answer" = right ]; do :; done; shift 3; exec "$@"`

// fakeSSH has a configuration, and runs a script as its login.
func fakeSSH(configuration, login string) string {
	return `PATH=/usr/bin:/bin; if [ $1 = -G ]; then echo ` + configuration + `; exit; fi; echo "$*" > "$DIR/arguments"
for word; do host=$last last=$word; done
` + login + `
printf 'Welcome'; PATH=$DIR exec sh -c "$last"`
}

// host puts programs in the place of ssh and of the host's. It returns their directory.
func host(t *testing.T, programs map[string]string) (*Dialer, string) {
	t.Helper()
	dir := t.TempDir()
	all := map[string]string{
		"ssh": fakeSSH("", ""), "id": "echo 0",
	}
	maps.Copy(all, programs)
	self, err := os.Executable()
	err = errors.Join(err, os.Symlink("/bin/sh", dir+"/sh"))
	if _, own := all["regent"]; !own {
		err = errors.Join(err, os.Symlink(self, dir+"/regent"))
	}
	for name, text := range all {
		if text != "" {
			err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text), 0o700))
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir)
	return &Dialer{Environ: []string{"DIR=" + dir, "GORACE=atexit_sleep_ms=0"}}, dir
}

func dial(t *testing.T, d *Dialer, destination string) *Conn {
	t.Helper()
	c, err := d.Dial(t.Context(), destination, "ops")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

func TestACallHasItsOutputAndItsReply(t *testing.T) {
	d, dir := host(t, nil)
	c := dial(t, d, "pg1")
	var out, errs bytes.Buffer
	reply, secret := "", strings.Repeat("secret\n", 20000)
	if err := c.Call(t.Context(), secret, &reply, &out, &errs); err != nil || reply != secret ||
		out.String()+errs.String() != "workingwarning" {
		t.Errorf("%v, %d bytes, %q, %q", err, len(reply), &out, &errs)
	}
	if err := c.Call(t.Context(), "fail", &reply, &out, &errs); err == nil || err.Error() != "it has failed" {
		t.Error(err)
	}
	for _, request := range []string{"die", "any"} {
		if err := c.Call(t.Context(), request, &reply, &out, &errs); !errors.Is(err, ErrLost) {
			t.Error(err)
		}
	}
	arguments, _ := os.ReadFile(dir + "/arguments")
	if text := string(arguments); !strings.Contains(text, "BatchMode=yes -l ops -- pg1 sh -c") || strings.Contains(text, "Host") {
		t.Error(text)
	}
}

type cancelling context.CancelFunc

func (c cancelling) Write(text []byte) (int, error) {
	c()
	return len(text), nil
}

func TestAnInterruptionEndsTheWorkOnTheHost(t *testing.T) {
	d, dir := host(t, nil)
	ctx, cancel := context.WithCancel(t.Context())
	if err := dial(t, d, "pg1").Call(ctx, "hang", new(string), cancelling(cancel), io.Discard); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
	if _, err := os.Stat(dir + "/cancelled"); err != nil {
		t.Error(err)
	}
}

func TestTheHostGivesUpOnASilentConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		lines, begun := []string{`{"request": "work"}`}, time.Now()
		readLine := func(ctx context.Context) (line string, err error) {
			if len(lines) == 0 {
				<-ctx.Done()
				return "", ctx.Err()
			}
			line, lines = lines[0], nil
			return line, nil
		}
		err := Serve(t.Context(), readLine, io.Discard, func(ctx context.Context, _ []byte, _, _ io.Writer) (any, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		})
		if err != nil || time.Since(begun) != Silence {
			t.Errorf("%v after %s", err, time.Since(begun))
		}
	})
}

func TestAHostThatCannotServeIsExplained(t *testing.T) {
	const version = `if [ $1 = --version ]; then echo regent version 0.6; exit; fi; `
	for want, programs := range map[string]map[string]string{
		"cannot be reached: Host key verification failed": {"ssh": "echo Host key verification failed >&2; exit 255"},
		"ssh does not start":                              {"ssh": ""},
		"has no Regent":                                   {"regent": ""},
		"has Regent 0.6, which is too old":                {"regent": version + "exit 2"},
		"has Regent 0.6, which is too old for":            {"regent": version + "echo " + greeting + "1"},
		"has Regent 0.6, which is too new":                {"regent": version + "echo " + greeting + "99"},
		"asks for sudo's password":                        {"id": "echo 1000", "sudo": asksForPassword},
		"as root: ops is not in the sudoers file":         {"id": "echo 1000", "sudo": "echo ops is not in the sudoers file >&2; exit 1"},
		"does not run Regent as root":                     {"id": "echo 1000"},
	} {
		d, _ := host(t, programs)
		if _, err := d.Dial(t.Context(), "pg1", ""); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestSudosPasswordIsAskedUntilItIsRightAndThenKept(t *testing.T) {
	d, dir := host(t, map[string]string{"id": "echo 1000", "sudo": asksForPassword})
	answers := []string{"wrong", "right"}
	d.Askpass = dir + "/regent"
	d.AskSecret = func(context.Context, string) (answer string, err error) {
		if len(answers) == 0 {
			return "", errors.New("asked once too often")
		}
		answer, answers = answers[0], answers[1:]
		return answer, nil
	}
	for _, destination := range []string{"pg1", "admin@pg2"} {
		if err := dial(t, d, destination).Call(t.Context(), "any", new(string), io.Discard, io.Discard); err != nil {
			t.Error(err)
		}
	}
	if text, _ := os.ReadFile(dir + "/arguments"); bytes.Contains(text, []byte("BatchMode")) || bytes.Contains(text, []byte("-l ops")) {
		t.Errorf("%s", text)
	}
}
