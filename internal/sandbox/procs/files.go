package procs

import (
	"golang.org/x/sys/unix"
)

// WithFiles runs do while this whole process can open only n more files, so no other test may run beside it.
func WithFiles(n int, do func()) (err error) {
	var before unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &before); err != nil {
		return err
	}
	limit := unix.Rlimit{Max: before.Max} // it is on the numbers of descriptors, and those in use have gaps
	for ; n > 0; limit.Cur++ {
		if _, err := unix.FcntlInt(uintptr(limit.Cur), unix.F_GETFD, 0); err != nil {
			n--
		}
	}
	if err := unix.Setrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return err
	}
	defer func() { err = unix.Setrlimit(unix.RLIMIT_NOFILE, &before) }()
	do()
	return nil
}
