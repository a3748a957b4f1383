package router

import (
	"io"
	"net"
	"syscall"
	"unsafe"
)

// socket is a connection whose reads and writes are not announced to Go's scheduler. They never block, but a write often
// hands the CPU to the process that it wakes. The scheduler takes that for a blocked call and starts another thread, which
// costs more than the copying. One goroutine may read while another writes.
type socket struct {
	net.Conn
	raw     syscall.RawConn
	in, out transfer
}

// transfer is one direction of a socket. Its function is made once, so that a message allocates nothing.
type transfer struct {
	try    func(fd uintptr) (done bool)
	buffer []byte
	n      uintptr
	errno  syscall.Errno
}

func (t *transfer) use(call uintptr, flags int) {
	t.try = func(fd uintptr) bool {
		for t.errno = syscall.EINTR; t.errno == syscall.EINTR; {
			t.n, _, t.errno = syscall.RawSyscall6(call, fd, uintptr(unsafe.Pointer(unsafe.SliceData(t.buffer))), uintptr(len(t.buffer)),
				uintptr(flags), 0, 0)
		}
		return t.errno != syscall.EAGAIN
	}
}

// result follows the call that has run try.
func (t *transfer) result(err error) (int, error) {
	t.buffer = nil
	switch {
	case err != nil:
		return 0, err
	case t.errno != 0:
		return 0, t.errno
	}
	return int(t.n), nil
}

// asSocket returns conn itself if it has no descriptor.
func asSocket(conn net.Conn) net.Conn {
	withDescriptor, ok := conn.(syscall.Conn)
	if !ok {
		return conn
	}
	raw, err := withDescriptor.SyscallConn()
	if err != nil {
		return conn
	}
	s := &socket{Conn: conn, raw: raw}
	s.in.use(syscall.SYS_RECVFROM, 0)
	s.out.use(syscall.SYS_SENDTO, syscall.MSG_NOSIGNAL)
	return s
}

func (s *socket) Read(buffer []byte) (int, error) {
	s.in.buffer = buffer
	n, err := s.in.result(s.raw.Read(s.in.try))
	if n == 0 && err == nil && len(buffer) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (s *socket) Write(data []byte) (sent int, err error) {
	for n := 0; sent < len(data) && err == nil; sent += n {
		s.out.buffer = data[sent:]
		n, err = s.out.result(s.raw.Write(s.out.try))
	}
	return sent, err
}
