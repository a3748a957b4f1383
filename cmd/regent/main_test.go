package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/pgregent/regent/internal/client/session"
)

func call(t *testing.T, name string, args ...string) (out string, code int) {
	t.Helper()
	var both bytes.Buffer
	env := environment()
	env.In, env.Out, env.Err = strings.NewReader(""), &both, &both
	env.Environ, env.Home, env.MemberFile = nil, "", ""
	code = run(t.Context(), env, name, args)
	return both.String(), code
}

func TestGeneratedDocumentsAreCurrent(t *testing.T) {
	for kind, path := range map[string]string{"cli": "reference/cli.md", "config": "reference/configuration.md"} {
		want, code := call(t, "regent", "docs", kind)
		if code != 0 {
			t.Fatal(want)
		}
		got, err := os.ReadFile(filepath.Join("../../docs", path))
		if err != nil {
			t.Fatal(err)
		}
		if string(got) != want {
			t.Errorf("docs/%s is not what the program says: run `make generate` and commit the result", path)
		}
	}
}

func TestTheNameSaysWhatTheProgramIs(t *testing.T) {
	for name, want := range map[string]string{
		"regent":     "regent version " + version + "\n",
		"patronictl": "patronictl version 4.1.4\n",
	} {
		if out, code := call(t, name, "version"); out != want || code != 0 {
			t.Errorf("%s: exit %d: %s", name, code, out)
		}
	}
	if out, code := call(t, "patroni", "one", "two"); code != 2 || !strings.HasPrefix(out, "Usage: regent agent CONFIG\n") {
		t.Errorf("patroni is not the agent: exit %d: %s", code, out)
	}
}

func TestCompletionKnowsTheCommands(t *testing.T) {
	out, code := call(t, "regent", "__complete", "switch")
	if code != 0 || !strings.HasPrefix(out, "switchover\t") {
		t.Errorf("exit %d: %s", code, out)
	}
	for _, shell := range []string{"bash", "zsh", "fish"} {
		if out, code := call(t, "regent", "completion", shell); code != 0 || !strings.Contains(out, "__complete") {
			t.Errorf("%s: exit %d", shell, code)
		}
	}
}

func TestPatronisOptionsAreTaken(t *testing.T) {
	if out, code := call(t, "patroni", "--version"); out != "patroni 4.1.4\n" || code != 0 {
		t.Errorf("--version: exit %d: %s", code, out)
	}
	file := filepath.Join(t.TempDir(), "patroni.yml")
	if out, code := call(t, "patroni", "--generate-sample-config", file); out != "" || code != 0 {
		t.Fatalf("exit %d: %s", code, out)
	}
	if out, code := call(t, "regent", "config", "validate", file); code != 0 || strings.Contains(out, "password") ||
		strings.Contains(out, "authentication") {
		t.Errorf("the sample is refused, or unsafe: exit %d: %s", code, out)
	}
	if out, code := call(t, "patroni", "--generate-config", "--validate-config", file); code != 2 {
		t.Errorf("two things at once: exit %d: %s", code, out)
	}
	if err := os.WriteFile(file, []byte("scope: demo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, code := call(t, "patroni", "--validate-config", file); code != 1 || !strings.Contains(out, "\nrestapi.listen is not defined") {
		t.Errorf("a file without anything: exit %d: %s", code, out)
	}
}

// TestRootGetsExitCodeOne needs to be root to see the whole binary refuse.
func TestRootGetsExitCodeOne(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("only root sees this refusal whole; its sentence has a test of its own")
	}
	dir := t.TempDir()
	path := filepath.Join(dir, "patroni.yml")
	if err := os.WriteFile(path, []byte(memberFile(dir)), 0o600); err != nil {
		t.Fatal(err)
	}
	out, code := call(t, "regent", "agent", path)
	if code != 1 || !strings.Contains(out, "must not run as root") {
		t.Errorf("exit %d: %s", code, out)
	}
	if _, err := os.Stat(filepath.Join(dir, "run")); !os.IsNotExist(err) {
		t.Errorf("the refused agent touched its run directory: %v", err)
	}
}

func TestWhichInvocationsAreDaemons(t *testing.T) {
	for call, want := range map[string]bool{
		"patroni x.yml": true, "regent agent x.yml": true, "regent witness x.yml": true,
		"regent list": false, "regent": false, "patronictl agent": false,
	} {
		words := strings.Fields(call)
		if got := isDaemon(words[0], words[1:]); got != want {
			t.Errorf("%s: %v", call, got)
		}
	}
}

// The file can be given as the argument, or by -c on either side of the command's name.
func TestUpgradeTakesItsFileLikeOtherCommands(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.yml")
	for _, args := range [][]string{{"upgrade", missing}, {"upgrade", "-c", missing}, {"-c", missing, "upgrade"}} {
		var out strings.Builder
		env := session.Env{Program: "regent", Out: &out, Err: &out}
		if code := run(t.Context(), env, "regent", args); code != 1 || !strings.Contains(out.String(), missing) {
			t.Errorf("%q: exit code %d: %s", args, code, out.String())
		}
	}
}
