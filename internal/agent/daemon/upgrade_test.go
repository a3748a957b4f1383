package daemon

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// The error says that the binary didn't answer, and not that it was killed for that.
func TestAProgramThatDoesNotAnswerIsNamedSo(t *testing.T) {
	program := filepath.Join(t.TempDir(), "regent")
	if err := os.WriteFile(program, []byte("#!/bin/sh\nexec sleep 60\n"), 0o755); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
	defer cancel()
	if _, err := checkBinary(ctx, program, ""); err == nil || !strings.Contains(err.Error(), "no answer within") {
		t.Errorf("%v", err)
	}
}

// An upgrade or a DCS migration ends the agent's loop, and a signal may arrive before the next run reads any.
func TestARequestToEndOutlivesTheRunThatHeardIt(t *testing.T) {
	for name, c := range map[string]struct {
		heard   os.Signal
		waiting []os.Signal
		want    os.Signal // of the next run
	}{
		"nobody asked":     {waiting: []os.Signal{syscall.SIGHUP}},
		"too late":         {waiting: []os.Signal{syscall.SIGHUP, syscall.SIGTERM}, want: syscall.SIGTERM},
		"heard by the run": {heard: syscall.SIGINT, want: syscall.SIGINT},
	} {
		signals := make(chan os.Signal, 8)
		for _, sig := range c.waiting {
			signals <- sig
		}
		d := &daemon{asked: c.heard}
		if asked := d.requeueShutdown(signals); asked != (c.want != nil) || len(signals) > 1 {
			t.Errorf("%s: %v, and %d signals are left", name, asked, len(signals))
		}
		if c.want != nil && <-signals != c.want {
			t.Errorf("%s: the next run hears another signal", name)
		}
	}
}
