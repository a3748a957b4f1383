package restore

import (
	"fmt"
	"runtime"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

// detachSubscriptions keeps a copy's subscriptions from the original's slots. More columns may follow.
// A cluster from an initdb before 12.4 allows no NULL there.
const detachSubscriptions = `UPDATE pg_catalog.pg_subscription SET subenabled = false, subslotname = (SELECT 'detached'::name
FROM pg_catalog.pg_attribute WHERE attrelid = 'pg_catalog.pg_subscription'::regclass AND attname = 'subslotname' AND attnotnull)`

// withoutConnecting calls start, whose child processes can accept connections but open none. So no subscription, foreign table,
// dblink or function in a copy reaches another server, not even by a Unix socket. It needs no privilege.
func withoutConnecting(start func() error) (err error) {
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS}, // the number of the system call
		{Code: unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K, K: unix.SYS_CONNECT, Jf: 1},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ERRNO | uint32(unix.ENETUNREACH)},
		{Code: unix.BPF_RET | unix.BPF_K, K: unix.SECCOMP_RET_ALLOW},
	}
	var thread sync.WaitGroup
	thread.Go(func() {
		runtime.LockOSThread() // never unlocked, so the thread and its filter end with this goroutine
		program := unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]}
		if err = unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0); err == nil {
			_, _, code := unix.Syscall(unix.SYS_PRCTL, unix.PR_SET_SECCOMP, unix.SECCOMP_MODE_FILTER, uintptr(unsafe.Pointer(&program)))
			if code != 0 {
				err = code
			}
		}
		if err != nil {
			err = fmt.Errorf("keep the copy from connecting to other servers: %w", err)
			return
		}
		err = start()
	})
	thread.Wait()
	return err
}
