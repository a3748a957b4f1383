package onhost

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/base/routines"
	"github.com/pgregent/regent/internal/client/session"
	"github.com/pgregent/regent/internal/provision/install"
	"github.com/pgregent/regent/internal/provision/remote"
)

const pollEvery = 200 * time.Millisecond

// identify sends no packet to the members.
func identify(ctx context.Context, a *session.App, members []string) (Identity, error) {
	id := Identity{Version: a.Env.Version}
	id.Host, id.ClusterID, id.HasData = install.Installed()
	id.Seen.Hostname, _ = os.Hostname() // it only names a pool
	for _, address := range members {
		if conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "udp", address); err == nil {
			if from := conn.LocalAddr().(*net.UDPAddr).IP; from.IsGlobalUnicast() && !slices.Contains(id.Seen.Addresses, from.String()) {
				id.Seen.Addresses = append(id.Seen.Addresses, from.String())
			}
			_ = conn.Close() // nothing was written
		}
	}
	boot, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return id, fmt.Errorf("identify the host: %w", err)
	}
	id.Boot = strings.TrimSpace(string(boot))
	networks, _ := net.InterfaceAddrs() // without them, its clients count as strangers
	for _, n := range networks {
		if network, ok := n.(*net.IPNet); ok {
			id.Addresses = append(id.Addresses, network.IP.String())
		}
	}
	return id, nil
}

// lock holds a file until ctx ends. It waits long enough for a run that has lost its connection to give up. One run may
// come twice, as for a member that also has applications.
func lock(ctx context.Context, a *session.App, path, run string) error {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return fmt.Errorf("lock the host: %w", err)
	}
	context.AfterFunc(ctx, func() { _ = file.Close() }) // also if the work hangs in its output
	for begun, told := time.Now(), false; syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil; {
		holder, _ := os.ReadFile(path) // it is only for the message
		other, _, _ := strings.Cut(string(holder), "\n")
		switch waited := time.Since(begun); {
		case string(holder) == run:
			return nil
		case waited > remote.Silence+5*time.Second:
			return fmt.Errorf("another `regent apply` is working there, that of %s", other)
		case waited > 2*time.Second && !told:
			a.Printf("Waiting for the `regent apply` of %s.\n", other)
			told = true
		}
		if err := routines.Wait(ctx, pollEvery); err != nil {
			return err
		}
	}
	if err = file.Truncate(0); err == nil {
		_, err = file.WriteString(run)
	}
	return err
}

func system(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.WaitDelay = time.Second
	if said, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("run %s %s: %w: %s", program, strings.Join(args, " "), err, strings.TrimSpace(string(said)))
	}
	return nil
}

const (
	patchUnit = "regent-patch.service"
	patchLog  = "/var/log/regent-patch.log"
)

// patch runs the command as a unit of its own, because a package manager must not end with the connection.
func patch(ctx context.Context, a *session.App, command string) error {
	for told := false; system(ctx, "systemctl", "is-active", patchUnit) == nil; told = true {
		if !told {
			a.Printf("Waiting for the command of an earlier run. To end it, run `systemctl stop %s` there.\n", patchUnit)
		}
		if err := routines.Wait(ctx, time.Second); err != nil {
			return err
		}
	}
	// A file keeps the command from systemd's expansion of variables.
	const script = "/run/regent-patch.sh"
	log, err := os.OpenFile(patchLog, os.O_CREATE|os.O_TRUNC|os.O_RDONLY, 0o600)
	if err != nil {
		return fmt.Errorf("create the command's log: %w", err)
	}
	defer log.Close()
	if err := os.WriteFile(script, []byte("rm "+script+"\n"+command+"\n"), 0o600); err != nil {
		return fmt.Errorf("write the command: %w", err)
	}
	var copying sync.WaitGroup
	running, ended := context.WithCancel(ctx)
	copying.Go(func() {
		for more := true; more; {
			more = routines.Pause(running, pollEvery)
			_, _ = io.Copy(a.Env.Out, log) // the log stays on the host
		}
	})
	err = system(ctx, "systemd-run", "--unit="+patchUnit, "--quiet", "--wait", "--collect", "--uid=root", "--working-directory=/root",
		"--setenv=DEBIAN_FRONTEND=noninteractive", "--property=KillMode=process", "--property=StandardOutput=append:"+patchLog, "/bin/sh", script)
	ended()
	copying.Wait()
	if exit, failed := errors.AsType[*exec.ExitError](err); failed && strings.HasSuffix(err.Error(), ": ") {
		return fmt.Errorf("the command has ended with the exit code %d. Its output is in %s", exit.ExitCode(), patchLog)
	}
	return err
}
