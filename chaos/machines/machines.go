// Package machines gives tests complete simulated hosts. Each has systemd as PID 1, an address, and an overlay file
// system that shows this host's files and keeps changes private. Tests can install packages on them and follow the
// manual line by line. Each runs sshd with a key of its own, and comes back by itself after `systemctl reboot`.
//
// It needs root, systemd and overlayfs. Refused reports what is missing. Nothing is left behind: a machine ends with
// the process that started it, and its files are in the directory given to New.
package machines

import (
	"bytes"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

//go:embed boot.sh
var boot string

// Site is a network of machines. Its methods are not safe for concurrent use, but different machines may be used
// concurrently.
type Site struct {
	dir    string
	system string
	hidden []string
	groups string // where cgroups are made
	wire   *process
	own    []*Machine
}

// Machine is a machine that has booted.
type Machine struct {
	Name, Address string
	site          *Site
	group         string
	folder        string // its files

	watcher   sync.WaitGroup
	rebootErr error // the watcher's, until it has ended

	mu        sync.Mutex
	first     int // the PID of its systemd, as seen from this host
	held      *process
	unplugged bool
}

var errOff = errors.New("the machine is off")

// Refused returns why machines cannot run here, or nil.
func Refused() error {
	if os.Geteuid() != 0 {
		return errors.New("machines of their own take root")
	}
	for _, program := range []string{"/lib/systemd/systemd", "/usr/bin/unshare", "/usr/bin/nsenter"} {
		if _, err := os.Stat(program); err != nil {
			return fmt.Errorf("machines of their own: %w", err)
		}
	}
	_, err := unified()
	return err
}

// unified returns the mount point of cgroup v2, which systemd needs.
func unified() (string, error) {
	mounts, err := os.ReadFile("/proc/self/mounts")
	if err != nil {
		return "", fmt.Errorf("find cgroups: %w", err)
	}
	for line := range strings.SplitSeq(string(mounts), "\n") {
		if f := strings.Fields(line); len(f) > 2 && f[2] == "cgroup2" {
			return f[1], nil
		}
	}
	return "", errors.New("machines of their own: no cgroup2 is mounted here")
}

// New creates a network. The machines keep their changes in dir, which must be empty. They boot the installation below
// system, which is / for this host's own, and don't see the contents of the hidden directories. The caller must close
// the site.
func New(ctx context.Context, dir, system string, hidden ...string) (*Site, error) {
	if err := Refused(); err != nil {
		return nil, err
	}
	groups, err := unified()
	if err != nil {
		return nil, err
	}
	removeOld(groups)
	wire, err := hold(exec.Command("unshare", "--net", "sh", "-c", //nolint:gosec // constant
		"ip link set lo up && ip link add wire type bridge && ip address add 10.0.0.254/24 dev wire && ip link set wire up && echo up && exec "+
			"sleep infinity"))
	if err != nil {
		return nil, err
	}
	s := &Site{dir: dir, system: system, hidden: hidden, groups: groups, wire: wire}
	if err := wait(ctx, 10*time.Second, func() error {
		if !strings.Contains(wire.said(), "up") {
			return fmt.Errorf("the network isn't up: %s", wire.said())
		}
		return nil
	}); err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Add boots a machine with an address of 10.0.0.0/24, and waits until its services are up.
func (s *Site) Add(ctx context.Context, name, address string) (*Machine, error) {
	return s.boot(ctx, name, address, filepath.Join(s.dir, strconv.Itoa(len(s.own)))) // also an old name gets fresh files
}

// PowerOn boots a machine again that was unplugged, with the files that it had. The result takes its place.
func (s *Site) PowerOn(ctx context.Context, m *Machine) (*Machine, error) {
	return s.boot(ctx, m.Name, m.Address, m.folder)
}

func (s *Site) boot(ctx context.Context, name, address, folder string) (*Machine, error) {
	m := &Machine{Name: name, Address: address, site: s, folder: folder,
		group: filepath.Join(s.groups, fmt.Sprintf("regent-%d-%d", os.Getpid(), len(s.own)))}
	s.own = append(s.own, m)
	held, err := m.start(ctx)
	if err != nil {
		return nil, fmt.Errorf("boot %s: %w", name, err)
	}
	m.watcher.Go(func() { m.rebootWhenAsked(context.WithoutCancel(ctx), held) })
	err = wait(ctx, time.Minute, func() error {
		out, err := m.Run(ctx, "systemctl is-system-running")
		if state := strings.TrimSpace(out); state != "running" && state != "degraded" {
			return fmt.Errorf("systemd says %q: %w", state, errors.Join(err, held.failure()))
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("boot %s: %w: %s", name, err, held.said())
	}
	return m, nil
}

// start starts the machine's systemd, and joins it to the network.
func (m *Machine) start(ctx context.Context) (*process, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.unplugged {
		return nil, errOff
	}
	if m.held != nil {
		m.held.kill() // it has ended, and this closes its output
	}
	m.first = 0
	if err := wait(ctx, 10*time.Second, func() error { return removeGroup(m.group) }); err != nil {
		return nil, err
	}
	if err := os.Mkdir(m.group, 0o755); err != nil { //nolint:gosec // a cgroup
		return nil, fmt.Errorf("make a cgroup: %w", err)
	}
	args := append([]string{"-c", `echo $$ >"$0/cgroup.procs" && exec "$@"`, m.group,
		"unshare", "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup", "--fork", "--kill-child",
		"sh", "-c", boot, "boot.sh", m.site.system, m.folder, m.Name, m.Address}, m.site.hidden...)
	var err error
	if m.held, err = hold(exec.Command("sh", args...)); err != nil { //nolint:gosec // our own script
		return nil, err
	}
	if err := wait(ctx, time.Minute, m.findFirst); err != nil {
		return nil, fmt.Errorf("%w: %s", err, m.held.said())
	}
	return m.held, m.plug(ctx)
}

// rebootWhenAsked starts the machine again whenever it ends by a reboot. In a PID namespace, reboot(2) ends process 1
// with SIGHUP, and unshare passes that on.
func (m *Machine) rebootWhenAsked(ctx context.Context, held *process) {
	for m.rebootErr == nil {
		<-held.done
		if status, _ := held.cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() != syscall.SIGHUP {
			return
		}
		held, m.rebootErr = m.start(ctx)
	}
}

// plug joins the machine to the network, in place of any former one with its address. It gets the same hardware address,
// or the others could not reach it for half a minute.
func (m *Machine) plug(ctx context.Context) error {
	address, err := netip.ParseAddr(m.Address)
	if err != nil {
		return fmt.Errorf("plug in the cable: %w", err)
	}
	script := fmt.Sprintf(`ip link delete to%[1]d 2>/dev/null # a machine's network may outlive its processes
ip link add to%[1]d type veth peer name eth0 address 02:00:00:00:00:%02[1]x netns %[2]d && ip link set to%[1]d master wire up`,
		address.As16()[15], m.first)
	out, err := exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(m.site.wire.pid()), "--net", "sh", "-c", script).
		CombinedOutput() //nolint:gosec // our own words
	if err != nil {
		return fmt.Errorf("plug in the cable: %w: %s", err, out)
	}
	script = "ip link set lo up && ip address add " + m.Address + "/24 dev eth0 && ip link set eth0 up"
	out, err = exec.CommandContext(ctx, "nsenter", "--target", strconv.Itoa(m.first), "--net", "sh", "-c", script).
		CombinedOutput() //nolint:gosec // our own words
	if err != nil {
		return fmt.Errorf("give it its address: %w: %s", err, out)
	}
	return nil
}

// findFirst finds the machine's PID 1: the child of unshare, once it has become systemd.
func (m *Machine) findFirst() error {
	children, err := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", m.held.pid(), m.held.pid()))
	if err != nil {
		return fmt.Errorf("it has ended: %w", err)
	}
	first, err := strconv.Atoi(strings.TrimSpace(string(children)))
	if err != nil {
		return errors.New("nothing runs yet")
	}
	if name, err := os.ReadFile(fmt.Sprintf("/proc/%d/comm", first)); err != nil || strings.TrimSpace(string(name)) != "systemd" {
		return fmt.Errorf("its first process is %q", strings.TrimSpace(string(name)))
	}
	m.first = first
	return nil
}

// target returns the PID by which nsenter finds the machine. That of a machine that has ended may be another process's.
func (m *Machine) target() (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.first == 0 || m.held.failure() != nil {
		return "", fmt.Errorf("%s: %w", m.Name, errOff)
	}
	return strconv.Itoa(m.first), nil
}

// Run runs a shell script as root on the machine, in root's home directory, and returns its output.
func (m *Machine) Run(ctx context.Context, script string) (string, error) {
	target, err := m.target()
	if err != nil {
		return "", err
	}
	cmd := exec.CommandContext(ctx, "nsenter", "--target", target, "--mount", "--uts", "--ipc", "--net", "--pid", "--cgroup",
		//nolint:gosec // a test's own words
		"env", "-i", "HOME=/root", "USER=root", "LANG=C.UTF-8", "TERM=dumb", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
		"bash", "-c", "cd ~ && eval \"$0\"", "set -e\n"+script)
	cmd.WaitDelay = time.Second
	out, err := cmd.CombinedOutput()
	if err != nil && !errors.Is(err, exec.ErrWaitDelay) { // a background process may still hold the output open
		return string(out), fmt.Errorf("%s: %w", m.Name, err)
	}
	return string(out), nil
}

// Copy copies a file from this host to the machine.
func (m *Machine) Copy(ctx context.Context, from, to string) error {
	text, err := os.ReadFile(from) //nolint:gosec // a test's own file
	if err != nil {
		return fmt.Errorf("copy to %s: %w", m.Name, err)
	}
	target, err := m.target()
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, "nsenter", "--target", target, "--mount", "tee", to) //nolint:gosec // the same
	cmd.Stdin = bytes.NewReader(text)
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("copy to %s: %w", m.Name, err)
	}
	return nil
}

// Unplug ends the machine at once, as a power cut does. Its files stay until the site is closed. It also reports a
// reboot that has failed.
func (m *Machine) Unplug() error {
	m.mu.Lock()
	m.unplugged = true
	if m.held != nil {
		m.held.kill()
	}
	m.mu.Unlock()
	m.watcher.Wait()
	err := wait(context.Background(), 10*time.Second, func() error { return removeGroup(m.group) })
	if m.rebootErr != nil && !errors.Is(m.rebootErr, errOff) {
		return errors.Join(err, fmt.Errorf("reboot %s: %w", m.Name, m.rebootErr))
	}
	return err
}

// removeOld removes the empty cgroups that killed test processes left behind.
func removeOld(groups string) {
	old, _ := filepath.Glob(filepath.Join(groups, "regent-*-*")) // the pattern is right
	for _, dir := range old {
		pid, err := strconv.Atoi(strings.Split(filepath.Base(dir), "-")[1])
		if err == nil && errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) {
			_ = removeGroup(dir) // fails if the cgroup still has processes
		}
	}
}

// removeGroup removes a cgroup with those below it, which is possible when nothing runs there any more.
func removeGroup(dir string) error {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if e.IsDir() {
			if err := removeGroup(filepath.Join(dir, e.Name())); err != nil {
				return err
			}
		}
	}
	if err := syscall.Rmdir(dir); err != nil {
		return fmt.Errorf("remove cgroup %s: %w", dir, err)
	}
	return nil
}

// Close ends all machines and the network.
func (s *Site) Close() error {
	var errs []error
	for _, m := range s.own {
		errs = append(errs, m.Unplug())
	}
	s.wire.kill()
	return errors.Join(errs...)
}

// process is a command that dies with this process, however that ends.
type process struct {
	cmd  *exec.Cmd
	out  *os.File
	done chan struct{}
	err  error
}

func hold(cmd *exec.Cmd) (*process, error) {
	out, err := os.CreateTemp("", "machine")
	if err != nil {
		return nil, fmt.Errorf("start a machine: %w", err)
	}
	_ = os.Remove(out.Name()) // it is read by its descriptor
	p := &process{cmd: cmd, out: out, done: make(chan struct{})}
	cmd.Stdout, cmd.Stderr = out, out
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	started := make(chan error)
	go func() {
		// The parent-death signal is sent when the thread that started the command exits.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(p.done)
		err := cmd.Start()
		started <- err
		if err == nil {
			p.err = cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		return nil, fmt.Errorf("start a machine: %w", err)
	}
	return p, nil
}

func (p *process) pid() int { return p.cmd.Process.Pid }

func (p *process) said() string {
	text := make([]byte, 4096)
	n, _ := p.out.ReadAt(text, 0)
	return string(text[:n])
}

// failure is how it ended; nil while it runs.
func (p *process) failure() error {
	select {
	case <-p.done:
		return fmt.Errorf("it has ended: %w", p.err)
	default:
		return nil
	}
}

func (p *process) kill() {
	_ = p.cmd.Process.Kill() // it may have ended
	<-p.done
	_ = p.out.Close()
}

// wait calls ask until it succeeds. On timeout it returns the last error.
func wait(ctx context.Context, within time.Duration, ask func() error) error {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	for {
		err := ask()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-tick.C:
		}
	}
}
