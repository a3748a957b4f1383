package main

import (
	"bufio"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
)

// These tests run scripts/test-all.sh in temporary repositories, with a stand-in for scripts/test.sh.

// standIn notes what it is asked for, takes a minute on the clock that bin/date reads, and then does what bin/PART.sh says.
const standIn = `#!/usr/bin/env bash
part=${REGENT_TEST_NAME:-${1#--}}
if [[ $part == live-packages ]]; then echo m/chaos/live; else echo "$part" >>bin/ran; fi
take() { echo $(($(<bin/clock) + $1 * 60)) >bin/clock; }
take 1
if [[ -e bin/$part.sh ]]; then source "bin/$part.sh"; fi
`

type repo struct {
	*testing.T
	dir string
}

func newRepo(t *testing.T) repo {
	r := repo{t, t.TempDir()}
	script, err := os.ReadFile("../test-all.sh")
	r.must(err)
	r.write("scripts/test-all.sh", string(script))
	r.write("scripts/test.sh", standIn)
	r.write("go.mod", "module m\n")
	r.write(".gitignore", "/bin\n")
	r.write("chaos/live/a_test.go", "func TestMain(\nfunc TestA(\nfunc TestB(\nfunc TestC(\nfunc TestD(\n")
	r.write("bin/date", "#!/bin/sh\ncat bin/clock\n")
	r.write("bin/clock", "1000000000\n")
	r.sh("git init -q && git config user.name n && git config user.email n@example.com && git add . && git commit -qm first")
	return r
}

func (r repo) must(err error) {
	r.Helper()
	if err != nil {
		r.Fatal(err)
	}
}

func (r repo) write(name, text string) {
	r.Helper()
	path := filepath.Join(r.dir, name)
	r.must(os.MkdirAll(filepath.Dir(path), 0o755))
	r.must(os.WriteFile(path, []byte(text), 0o755))
}

// command inherits no variables: those of git or of an outer test-all would change what it does.
func (r repo) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(r.Context(), "bash", "-c", line)
	cmd.Dir, cmd.Env = r.dir, []string{"PATH=" + r.dir + "/bin:" + os.Getenv("PATH"), "TZ=UTC", "GIT_CONFIG_NOSYSTEM=1", "LANES=1"}
	return cmd
}

func (r repo) sh(line string) string {
	r.Helper()
	out, err := r.command(line).CombinedOutput()
	if err != nil {
		r.Fatalf("%s: %v\n%s", line, err, out)
	}
	return strings.Join(strings.Fields(string(out)), " ")
}

// expect runs the script, and checks its exit status, what it ran in which order, and what it says.
func (r repo) expect(args string, status int, ran string, says ...string) {
	r.Helper()
	r.write("bin/ran", "")
	cmd := r.command("scripts/test-all.sh " + args)
	out, err := cmd.CombinedOutput()
	if got := r.sh("cat bin/ran"); cmd.ProcessState.ExitCode() != status || got != ran {
		r.Fatalf("%s: ran %q (%v), want %q and status %d\n%s", args, got, err, ran, status, out)
	}
	for _, text := range says {
		if !strings.Contains(string(out), text) {
			r.Fatalf("%s does not say %q:\n%s", args, text, out)
		}
	}
}

func TestAPassOutlivesEditsAndCleaning(t *testing.T) {
	r := newRepo(t)
	commit := r.sh("git rev-parse --short=10 HEAD")
	r.expect("lint", 0, "setup lint")
	r.expect("lint unit", 0, "setup unit", "2 passed on this tree")
	r.expect("--again lint", 0, "setup lint")
	r.sh("rm -r bin/test-all && touch new")
	r.expect("--list", 0, "", "older   lint  (last passed on "+commit+", 2001-09-09", "60 s)", "new     pure\n")
	r.expect("lint unit pure", 0, "setup pure unit lint")
	r.expect("--list lint", 0, "", "passed  lint  (last passed on "+commit+"+")
}

func TestAnEditDuringARunIsMarkedAndBuilt(t *testing.T) {
	r := newRepo(t)
	r.write("bin/lint.sh", "echo 'exit 9' >>scripts/test-all.sh")
	r.expect("lint unit", 0, "setup lint setup unit")
	r.expect("--list", 0, "", "older   lint", "+edited", "passed  unit")
}

func TestAFailureShowsUntilThePartPasses(t *testing.T) {
	r := newRepo(t)
	r.expect("lint", 0, "setup lint")
	r.write("bin/lint.sh", "take 5; echo WHY:; echo a reason; exit 1")
	r.expect("--again lint", 1, "setup lint", "WHY:\na reason", "FAILED: lint")
	r.expect("--list lint", 0, "", "FAILED  lint  (last failed on", "(last passed on")
	r.expect("lint unit", 1, "setup unit", "has failed on this very tree")
	r.expect("--stalest 1 lint", 1, "", "FAILED: lint")
	r.write("bin/lint.sh", "")
	r.expect("--again lint", 0, "setup lint", "0 failed")
	r.expect("--list lint", 0, "", "failed-earlier")
}

func TestABrokenTreeFailsTheRunButNoPart(t *testing.T) {
	r := newRepo(t)
	r.write("bin/setup.sh", "echo no compiler; exit 1")
	r.expect("", 1, "setup", "no compiler")
	r.expect("--list", 0, "", "0 failed")
	r.write("bin/live-packages.sh", "exit 1")
	r.expect("", 1, "")
}

func TestTheStalestPartsFillTheTime(t *testing.T) {
	r := newRepo(t)
	r.write("bin/TestA.sh", "take 9")
	r.expect("--stalest 2 ./chaos/live/", 0, "setup TestA", "unknown length", "3 never ran")
	r.write("bin/TestD.sh", "exit 1")
	r.expect("chaos/live/TestB chaos/live/TestD", 1, "setup TestB TestD")
	r.sh("rm bin/TestD.sh && git commit -q --allow-empty -m second")
	r.expect("--stalest 3 chaos", 0, "setup TestD TestC TestB", "chaos/live/TestA needs 10 min")
	r.expect("--again --stalest 11 chaos", 0, "setup TestA TestD")
}

func TestShardsShareTheParts(t *testing.T) {
	r := newRepo(t)
	r.expect("--shard 1/3 chaos", 0, "setup TestA TestD")
	r.expect("--shard 2/3 chaos", 0, "setup TestB")
	r.expect("--shard 3/3 chaos", 0, "setup TestC")
}

func TestOnlyOneWholeCommitQualifies(t *testing.T) {
	r := newRepo(t)
	r.write("scripts/qualify.txt", "# a reason\nlint\n\nchaos/live/TestB\n")
	r.expect("--qualify", 2, "", "needs a commit")
	r.sh("git add . && git commit -qm second")
	r.write("bin/TestB.sh", "exit 1")
	r.expect("--qualify", 1, "setup lint TestB", "FAILED: chaos/live/TestB")
	r.write("bin/TestB.sh", "git commit -q --allow-empty -m third")
	r.expect("--again --qualify", 1, "setup TestB setup lint", "NOT QUALIFIED")
	r.write("bin/TestB.sh", "")
	r.expect("--qualify", 0, "setup TestB", "qualified: "+r.sh("git rev-parse --short=10 HEAD"))
}

func TestPartsShareTheHostUnlessTheyAreTimed(t *testing.T) {
	r := newRepo(t)
	r.write("bin/live-packages.sh", "echo m/chaos/e2e/cli")
	r.write("chaos/e2e/cli/a_test.go", "func TestE(\nfunc TestF(\n")
	r.write("chaos/e2e/cli/b_test.go", "func TestG(\ntestset.Timed()\n")
	r.write("chaos/e2e/cli/c_test.go", "func TestH(\n")
	r.write("bin/date", "#!/bin/sh\necho 1000000000\n") // two parts would set the clock at once
	// Among equally urgent parts, the timed one is first.
	r.expect("chaos/e2e", 0, "setup TestG TestE TestF TestH")
	r.sh("rm .git/test-all/*.Test[EF].passed && touch new")
	r.write("bin/TestE.sh", "timeout 60 sh -c 'until [ -e bin/F ]; do sleep 0.05; done' && echo E >>bin/ended")
	r.write("bin/TestF.sh", "touch bin/F; timeout 60 sh -c 'until [ -s bin/ended ]; do sleep 0.05; done'; sleep 0.5; echo F >>bin/ended")
	r.write("bin/TestG.sh", "echo G >>bin/ended; sleep 0.5; echo G >>bin/ended")
	r.write("bin/TestH.sh", "echo H >>bin/ended")
	r.sh("LANES=2 scripts/test-all.sh chaos/e2e")
	if got := r.sh("cat bin/ended"); got != "E F G G H" {
		t.Errorf("the order is %s", got)
	}
}

func TestWithoutGit(t *testing.T) {
	r := newRepo(t)
	r.sh("rm -rf .git")
	r.expect("lint", 0, "setup lint", "no-git+")
	r.expect("lint", 0, "")
	r.write("new", "")
	r.expect("lint", 0, "setup lint")
}

func TestBadArgumentsRunNothing(t *testing.T) {
	r := newRepo(t)
	for _, minutes := range []string{"", "0", "08", "1.5", "lint"} {
		r.expect("--stalest "+minutes, 2, "", "number of minutes")
	}
	r.expect("lint --agian", 2, "", "no option '--agian'")
	r.expect("--list --again", 2, "", "neither --again")
	for _, shard := range []string{"", "2", "0/2", "3/2", "1/0"} {
		r.expect("--shard "+shard, 2, "", "needs I/N")
	}
	r.expect("--shard 2/2 lint", 2, "", "has no part")
	r.expect("--qualify lint", 2, "", "chooses the parts itself")
	r.expect("lint chaos/li", 2, "", "no part chaos/li")
}

func TestAnInterruptionIsNoFailureAndLeavesNoProcess(t *testing.T) {
	r := newRepo(t)
	r.expect("lint", 0, "setup lint")
	r.write("bin/lint.sh", `trap 'touch bin/swept; exit 1' TERM; (trap '' TERM; echo >&3; exec sleep 120) & wait`)
	// A shell can't trap a signal that it inherits as ignored, as SIGINT is in a background job. A handled one is reset.
	_, restore := signal.NotifyContext(t.Context(), os.Interrupt)
	defer restore()
	for _, sig := range []syscall.Signal{syscall.SIGINT, syscall.SIGTERM} {
		// Every process inherits the pipe, so it ends when the last of them has.
		reader, writer, err := os.Pipe()
		r.must(err)
		defer reader.Close()
		r.must(reader.SetDeadline(time.Now().Add(time.Minute)))
		cmd := r.command("exec scripts/test-all.sh --again lint")
		cmd.ExtraFiles = []*os.File{writer}
		r.must(cmd.Start())
		r.must(writer.Close())
		_, err = bufio.NewReader(reader).ReadByte()
		r.must(err)
		r.must(cmd.Process.Signal(sig))
		if _, err := io.ReadAll(reader); err != nil {
			t.Fatalf("%v: a process is left: %v", sig, err)
		}
		err = cmd.Wait()
		if cmd.ProcessState.ExitCode() != 128+int(sig) {
			t.Fatalf("%v: %v", sig, err)
		}
		r.sh("rm bin/swept")
		r.expect("--list lint", 0, "", "passed  lint")
	}
}
