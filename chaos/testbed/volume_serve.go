package testbed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

const (
	// imageBytes is a volume's size. The image is sparse.
	imageBytes = 4 << 30
	// FIFREEZE and FITHAW of linux/fs.h.
	freezeRequest, thawRequest = 0xC0045877, 0xC0045878
)

// ServeVolumes mounts volumes below base for the owner, until stop is called, which removes those that are left. It takes root.
func ServeVolumes(base string, owner procs.Account) (stop func(), err error) {
	if base, err = filepath.EvalSymlinks(base); err != nil {
		return nil, fmt.Errorf("serve volumes: %w", err)
	}
	socket := filepath.Join(base, volumeSocket)
	listener, err := net.Listen("unix", socket)
	if err != nil {
		return nil, fmt.Errorf("serve volumes: %w", err)
	}
	if err := errors.Join(os.Chmod(socket, 0o600), owner.Own(socket)); err != nil {
		return nil, errors.Join(fmt.Errorf("serve volumes: %w", err), listener.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	var work sync.WaitGroup
	work.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(ctx, func() { _ = conn.Close() }) // ends serve
			work.Go(func() { (&mountedVolume{base: base, owner: owner}).serve(conn) })
		}
	})
	return func() {
		cancel()
		_ = listener.Close() // nothing is lost
		work.Wait()
	}, nil
}

// mountedVolume is one connection's volume.
type mountedVolume struct {
	base  string
	owner procs.Account
	// root is the mounted file system's top directory; nil while there is none. Only that is ever frozen.
	root   *os.File
	frozen bool
}

func (m *mountedVolume) serve(conn net.Conn) {
	defer func() { _ = m.unmount() }() // the client is gone, so there is nowhere to report an error
	for requests := bufio.NewScanner(conn); requests.Scan(); {
		answer := volumeDone
		if err := m.do(requests.Text()); err != nil {
			answer = strings.ReplaceAll(err.Error(), "\n", " ")
		}
		if _, err := fmt.Fprintln(conn, answer); err != nil {
			return
		}
	}
}

func (m *mountedVolume) do(request string) error {
	switch verb, dir, _ := strings.Cut(request, " "); {
	case verb == "mount" && m.root == nil:
		return m.mount(dir)
	case verb == "freeze" && m.root != nil:
		return m.freeze(true)
	case verb == "thaw" && m.root != nil:
		return m.freeze(false)
	case verb == "unmount":
		return m.unmount()
	default:
		return errors.New("this is not possible now")
	}
}

func (m *mountedVolume) mount(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	if !strings.HasPrefix(dir, m.base+"/") {
		return fmt.Errorf("it is not below %s", m.base)
	}
	image, err := os.CreateTemp("", "regent-volume-")
	if err != nil {
		return err
	}
	defer func() { _ = os.Remove(image.Name()) }() // the loop device keeps it until the unmount
	if err := errors.Join(image.Truncate(imageBytes), image.Close()); err != nil {
		return err
	}
	var said []byte
	for _, command := range [][]string{{"mkfs.ext4", "-q", image.Name()},
		{"mount", "-o", "loop,nosuid,nodev,noinit_itable", image.Name(), dir}} {
		// The supervisor reaps all children, so it may take the exit status. The result is checked below.
		out, err := exec.Command(command[0], command[1:]...).CombinedOutput()
		said = append(said, out...)
		if err != nil && !errors.Is(err, unix.ECHILD) {
			return fmt.Errorf("%s: %w: %s", command[0], err, out)
		}
	}
	var inside, above unix.Stat_t
	if err := errors.Join(unix.Stat(dir, &inside), unix.Stat(filepath.Dir(dir), &above)); err != nil || inside.Dev == above.Dev {
		return errors.Join(err, fmt.Errorf("nothing was mounted: %s", said))
	}
	if m.root, err = os.Open(dir); err != nil {
		return errors.Join(err, unix.Unmount(dir, unix.MNT_DETACH))
	}
	return m.owner.Own(dir)
}

func (m *mountedVolume) freeze(on bool) error {
	if m.frozen == on {
		return nil
	}
	request := uint(thawRequest)
	if on {
		request = freezeRequest
	}
	if err := unix.IoctlSetInt(int(m.root.Fd()), request, 0); err != nil {
		return err
	}
	m.frozen = on
	return nil
}

func (m *mountedVolume) unmount() error {
	if m.root == nil {
		return nil
	}
	err := errors.Join(m.freeze(false), m.root.Close(), unix.Unmount(m.root.Name(), unix.MNT_DETACH))
	m.root = nil
	return err
}
