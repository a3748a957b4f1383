package procs

import (
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// Failing runs do while one system call fails with EIO, as on a broken disk. That applies to the goroutine that runs do, and to the
// processes that it starts. call is "fsync", "link", "rename" or "unlink".
func Failing(call string, do func() error) (err error) {
	number := map[string]uint32{"fsync": unix.SYS_FSYNC, "link": unix.SYS_LINKAT, "rename": unix.SYS_RENAMEAT, "unlink": unix.SYS_UNLINKAT}
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the call's number
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: number[call], Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EIO)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	program := &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread() // the thread ends with the goroutine, and takes the filter with it
		if err = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err == nil {
			err = unix.Prctl(unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(program)), 0, 0)
		}
		if err == nil {
			err = do()
		}
	})
	thread.Wait()
	return err
}
