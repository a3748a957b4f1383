package testcluster

import (
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// failing is a test whose fatal failure is only recorded.
type failing struct {
	testing.TB
	failure string
}

func (f *failing) Fatal(args ...any)                 { f.failure = fmt.Sprint(args...); runtime.Goexit() }
func (f *failing) Fatalf(format string, args ...any) { f.Fatal(fmt.Sprintf(format, args...)) }

func TestAHelperFailsTheTestOnlyIfItsConditionIsNotMet(t *testing.T) {
	after := func(d time.Duration) func() bool {
		at := time.Now().Add(d)
		return func() bool { return time.Now().After(at) }
	}
	for name, c := range map[string]struct {
		use     func(*Kit)
		failure string
	}{
		"no error":     {func(k *Kit) { k.Must(nil, nil) }, ""},
		"a late error": {func(k *Kit) { k.Must(nil, errors.New("second")) }, "second"},
		"in time":      {func(k *Kit) { k.Await("it is up", after(59*time.Second)) }, ""},
		"too late":     {func(k *Kit) { k.Await("it is up", after(61*time.Second)) }, "until it is up: it is not so\nthe members"},
		"never":        {func(k *Kit) { k.Eventually("it is up", func() error { return errors.New("down") }) }, "until it is up: down"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := &failing{TB: t}
			var test sync.WaitGroup
			test.Go(func() {
				c.use(&Kit{T: f, Ctx: t.Context(), Timeout: time.Minute, Explain: func() string { return "the members" }})
			})
			test.Wait()
			if !strings.Contains(f.failure, c.failure) || (f.failure == "") != (c.failure == "") {
				t.Errorf("%s: %q", name, f.failure)
			}
		})
	}
}
