package procs

import (
	"cmp"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Failing runs do while one system call fails with EIO, as on a broken disk. That applies to the goroutine that runs do, and to the
// processes that it starts. call is "fsync", "link", "readdir", "rename", "unlink", or "" for none.
func Failing(call string, do func() error) error {
	if call == "" {
		return do()
	}
	return FailingLater(call, func(begin func()) error { begin(); return do() })
}

// FailingLater is Failing from the moment at which do calls begin.
func FailingLater(call string, do func(begin func()) error) (err error) {
	number := map[string]uint32{
		"fsync": unix.SYS_FSYNC, "link": unix.SYS_LINKAT, "readdir": unix.SYS_GETDENTS64, "rename": unix.SYS_RENAMEAT,
		"unlink": unix.SYS_UNLINKAT,
	}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number[call], Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	var refused error
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and takes the filter with it
		err = do(func() {
			if refused = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); refused == nil {
				refused = unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)), 0, 0)
			}
		})
	})
	thread.Wait()
	return cmp.Or(refused, err)
}
