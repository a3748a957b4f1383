package guard

import (
	"fmt"
	"os/exec"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The end of a server wakes the killer more than once. The last wake-up may come when the next postmaster is being
// forked and is not recorded yet.
func TestAStaleKickEndsNoStart(t *testing.T) {
	for name, tc := range map[string]struct {
		killing bool // ordered while it was being forked
		ends    bool
	}{
		"stale":   {false, false},
		"ordered": {true, true},
	} {
		t.Run(name, func(t *testing.T) {
			forked := exec.Command("sleep", "1000") // a child of the keeper, as the postmaster is
			if err := forked.Start(); err != nil {
				t.Fatal(err)
			}
			g := lateGuard(t, starting)
			g.killing = tc.killing
			if again := g.clearOnce(time.Now()); again != tc.ends {
				t.Errorf("another pass is needed: %v, want %v", again, tc.ends)
			}
			_ = forked.Process.Signal(syscall.SIGTERM) // ends it, unless the keeper has already killed it
			err := forked.Wait()
			killed := forked.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
			if killed != tc.ends {
				t.Errorf("what was being started ended with %v", err)
			}
		})
	}
}

// The children of an adopted server are killed without waiting for the killer's scan of /proc (S2, S5). The children of
// a process that has only reused its pid are left alone.
func TestAnAdoptedServersChildrenAreStruckAtOnce(t *testing.T) {
	for name, want := range map[string]string{"adopted": "137", "successor to its pid": "143"} {
		t.Run(name, func(t *testing.T) {
			parent := exec.Command("sh", "-c", "sleep 1000 & echo $!; wait $!; echo $?")
			says, err := parent.StdoutPipe()
			if err != nil {
				t.Fatal(err)
			}
			background(t, parent, nil)
			var child int
			if _, err := fmt.Fscanln(says, &child); err != nil {
				t.Fatal(err)
			}
			g := lateGuard(t, running)
			g.pid, g.pidfd = parent.Process.Pid, handle(t, parent.Process.Pid)
			if name != "adopted" {
				former := exec.Command("true")
				background(t, former, func() {})
				g.pidfd = handle(t, former.Process.Pid)
				if err := former.Wait(); err != nil {
					t.Fatal(err)
				}
			}
			g.killChildren()
			_ = unix.Kill(child, unix.SIGTERM) // ends it, unless the keeper has already killed it
			var status string
			if _, err := fmt.Fscanln(says, &status); err != nil || status != want {
				t.Errorf("the child ended with %s (%v), want %s", status, err, want)
			}
		})
	}
}

func handle(t *testing.T, pid int) int {
	t.Helper()
	fd, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(fd) })
	return fd
}

// The keeper cannot kill a process that the server started as another user, for example through sudo. It must not wait
// for that process.
func TestAServerIsDownBesideAnotherUsersProgram(t *testing.T) {
	program := exec.Command("sleep", "1000")
	background(t, program, nil)
	g := lateGuard(t, ending)
	g.exit.Code = 1 // a clean exit spares every program
	again := make(chan bool)
	go func() {
		runtime.LockOSThread() // the thread ends with the goroutine
		if err := forbidKilling(program.Process.Pid); err != nil {
			t.Error(err)
		}
		again <- g.clearOnce(time.Now())
	}()
	if <-again || g.phase != down {
		t.Errorf("phase %d, want the server down", g.phase)
	}
}

// forbidKilling makes the kernel reject this thread's signals to a process, as if that belonged to another user.
func forbidKilling(pid int) error {
	const number, firstArgument = 0, 16 // in struct seccomp_data, on little-endian machines
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: number},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_KILL, Jf: 3},
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: firstArgument},
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: uint32(pid), Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	if err := unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err != nil {
		return err
	}
	return unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)), 0, 0)
}
