package testbed

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
)

const (
	volumeSocket = "volumes.sock"
	volumeDone   = "done"
)

// Volume is a file system that can hang: ext4 on a loop device, frozen as by fsfreeze. It is not safe for concurrent use.
//
// That needs root, but PostgreSQL refuses to run as root. So the sandbox's supervisor runs ServeVolumes, and the process
// inside sends it requests over a socket in the base directory. A volume lives as long as its connection. However that
// process ends, its volumes are thawed and unmounted.
type Volume struct {
	conn    net.Conn
	answers *bufio.Reader
}

// MountVolume makes the directory dir, which must lie below the sandbox's base, and mounts an empty file system there.
func MountVolume(base, dir string) (*Volume, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("mount a volume: %w", err)
	}
	conn, err := net.Dial("unix", filepath.Join(base, volumeSocket))
	if err != nil {
		return nil, fmt.Errorf("mount a volume, for which the program must be started as root: %w", err)
	}
	v := &Volume{conn: conn, answers: bufio.NewReader(conn)}
	if err := v.ask("mount " + dir); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return v, nil
}

// Freeze makes every write to the volume hang, until Thaw. A process that hangs there cannot be killed.
func (v *Volume) Freeze() error { return v.ask("freeze") }

// Thaw undoes Freeze.
func (v *Volume) Thaw() error { return v.ask("thaw") }

// Close thaws and unmounts the volume. Its content is gone then.
func (v *Volume) Close() error { return errors.Join(v.ask("unmount"), v.conn.Close()) }

func (v *Volume) ask(request string) error {
	if _, err := fmt.Fprintln(v.conn, request); err != nil {
		return fmt.Errorf("volume: %s: %w", request, err)
	}
	answer, err := v.answers.ReadString('\n')
	if err != nil {
		return fmt.Errorf("volume: %s: %w", request, err)
	}
	if answer = strings.TrimSpace(answer); answer != volumeDone {
		return fmt.Errorf("volume: %s: %s", request, answer)
	}
	return nil
}
