package daemon

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/mem"
	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/base/tlsconf/tlstest"
)

func writeInContainer(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func pass(t *testing.T, d time.Duration) {
	routines.Pause(t.Context(), d)
	synctest.Wait()
}

func TestEachNewLineIsEchoedOnceAndWhole(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path, long := filepath.Join(t.TempDir(), "log"), strings.Repeat("x", 2*echoChunk)+"\n"
		writeInContainer(t, path, "old\n")
		out, err := os.Create(path + ".out")
		if err != nil {
			t.Fatal(err)
		}
		defer out.Close()
		stop := logEcho(path, out)
		writeInContainer(t, path, "old\none\ntw")
		pass(t, 2*echoEvery)
		if read(t, out.Name()) != "one\n" {
			t.Errorf("echoed %q", read(t, out.Name()))
		}
		writeInContainer(t, path+".1", "old\none\ntwo\n"+long)
		writeInContainer(t, path, "three\n")
		pass(t, 2*echoEvery)
		writeInContainer(t, path, "end\n") // truncated without a new copy
		stop()
		if got := strings.Replace(read(t, out.Name()), long, "long\n", 1); got != "one\ntwo\nlong\nthree\nend\n" {
			t.Errorf("echoed %.100q", got)
		}
	})
}

func TestAReaderThatHangsDoesNotHoldUpTheEnd(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := filepath.Join(t.TempDir(), "log")
		r, w := io.Pipe()
		defer r.Close()
		stop, began := logEcho(path, w), time.Now()
		writeInContainer(t, path, "one\n")
		stop()
		if time.Since(began) != time.Second {
			t.Errorf("the end took %s", time.Since(began))
		}
	})
}

func TestOnlyAUsableCertificateIsTakenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		authority, dir := tlstest.New(t), t.TempDir()
		var log bytes.Buffer
		c := mountedCertificate{Dir: dir, Copy: dir + "/copy", Log: slog.New(slog.NewTextHandler(&log, nil))}
		issue := func() string { authority.Issue(dir+"/tls.crt", time.Hour); return read(t, dir+"/tls.crt") }
		var reloads, failures atomic.Int32
		expect := func(when, cert string, n int32) {
			t.Helper()
			pass(t, 4*certificateEvery)
			if got, has := reloads.Swap(0), strings.HasPrefix(read(t, c.Copy), cert); got != n || !has {
				t.Errorf("%s: %d reloads, want %d; the copy is right: %t", when, got, n, has)
			}
		}
		first := issue()
		writeInContainer(t, dir+"/tls.key", first)
		c.Prepare()
		if info, err := os.Stat(c.Copy); err != nil || info.Mode() != 0o600 {
			t.Fatalf("the copy: %v, %v", info, err)
		}
		go c.Follow(t.Context(), func() error {
			reloads.Add(1)
			if failures.Add(-1) >= 0 {
				return errors.New("not now")
			}
			return nil
		})
		expect("a server may run with an older copy", first, 1)
		second := issue()
		expect("the key doesn't match", first, 0)
		writeInContainer(t, dir+"/tls.key", second)
		failures.Store(1)
		expect("the first reload fails", second, 2)
		writeInContainer(t, dir+"/ca.crt", "another")
		expect("only the authority changes", second, 1)
		if strings.Count(log.String(), "does not match") != 1 {
			t.Errorf("the mismatch must be logged once:\n%s", &log)
		}
	})
}

func TestAPrimaryChangesTheRolesBeforeItsAgentUsesNewPasswords(t *testing.T) {
	dir := t.TempDir()
	var did []string
	var term uint64 // 0 on a standby
	var refusal error
	used := "first"
	p := mountedPasswords{Dir: dir, Log: slog.New(slog.DiscardHandler),
		Term:     func() (uint64, bool) { return term, term > 0 },
		SetRoles: func(context.Context) ([]string, error) { did = append(did, "roles"); return nil, refusal },
		InUse:    func(mounted map[string]string) bool { return mounted["SUPERUSER_PASSWORD"] == used },
		Reload:   func() error { did, used = append(did, "reload"), read(t, dir+"/superuser-password"); return nil },
	}
	for i, step := range []struct {
		password string
		term     uint64
		refusal  error
		want     string
	}{
		{"first", 0, nil, ""}, {"second", 0, nil, "reload"}, {"second", 1, nil, "roles"}, {"second", 1, nil, ""},
		{"third", 1, io.EOF, "roles"}, {"third", 1, nil, "roles reload"}, {"third", 3, nil, "roles"},
	} {
		writeInContainer(t, dir+"/superuser-password", step.password)
		did, term, refusal = nil, step.term, step.refusal
		if err := p.follow(t.Context()); !errors.Is(err, refusal) || strings.Join(did, " ") != step.want {
			t.Errorf("step %d: %v, %v; want %q", i, did, err, step.want)
		}
	}
}

func TestADeclarationWaitsForTheConfigurationAndIsAppliedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := mem.New(func() events.Instant { return 1 }).Client("a")
		put := func(text string) {
			if _, err := store.Commit(t.Context(), dcs.Txn{Writes: []dcs.Write{dcs.Put(dcs.KeyConfig, []byte(text))}}); err != nil {
				t.Fatal(err)
			}
		}
		want := func(prefix string) {
			t.Helper()
			pass(t, 2*declareRetry)
			if v, err := store.View(t.Context(), dcs.Linearizable); err != nil || !strings.HasPrefix(string(dcs.Decode(v).Config.Raw), prefix) {
				t.Errorf("the store has %s, want %s: %v", dcs.Decode(v).Config.Raw, prefix, err)
			}
		}
		d := mountedDeclaration{Values: []byte(`{"ttl":4}`), Store: store, Log: slog.New(slog.DiscardHandler)}
		d.Try(t.Context())
		go d.Finish(t.Context())
		put(`{"loop_wait":1}`)
		want(`{"loop_wait":1,"ttl":4,`)
		put(`{"failsafe_mode":true}`)
		want(`{"failsafe_mode":true}`)
		d = mountedDeclaration{Values: d.Values, Store: store, Log: d.Log}
		d.Try(t.Context()) // failsafe mode needs a longer ttl
		want(`{"failsafe_mode":true}`)
	})
}
