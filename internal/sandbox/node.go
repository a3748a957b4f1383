package sandbox

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox/kube"
)

// Node is one member: a directory, three ports, and what runs there.
type Node struct {
	c                        *Cluster
	name, dir                string
	port, restPort, raftPort int
	machine                  Machine
	// store is the YAML section that names an external store. Empty means the embedded store.
	store string
	// These directories may be on separate disks. walDir is empty if the WAL is not.
	dataDir, walDir, journalDir, raftDir string
	// line is the idle connection for the next Look. It is nil if there is none or it is in use.
	line atomic.Pointer[line]
	// watchdog is idle unless the set-up has one.
	watchdog watchdog

	mu sync.Mutex // guards what follows
	// program is what the next start of the agent runs.
	program Program
	// env are the variables of SetEnv.
	env []string
	// on means that the agent should run, and is restarted when it exits.
	on bool
	// agent is the running agent, or nil. ended is closed when that process has been reaped.
	agent *os.Process
	ended chan struct{}
	// runs counts the agent's starts, exits describes how the latest run ended.
	runs int
	exit string
}

// settle chooses the host and the directories of node number i.
func (n *Node) settle(i int) error {
	o := n.c.opt
	n.machine, n.store = here{}, o.Store
	if o.StoreOf != nil {
		n.store = o.StoreOf(i)
	}
	if o.Hosts != nil {
		var err error
		if n.machine, err = o.Hosts(n.name); err != nil {
			return fmt.Errorf("find the host of %s: %w", n.name, err)
		}
	}
	folder := func(d Disk, otherwise string) string {
		if o.Disks != nil {
			if dir := o.Disks(n.name, d); dir != "" {
				return dir
			}
		}
		return otherwise
	}
	n.dataDir = folder(DataDisk, filepath.Join(n.dir, "data"))
	n.walDir = folder(WALDisk, "")
	n.journalDir = folder(JournalDisk, filepath.Join(n.dir, "journal"))
	n.raftDir = folder(RaftDisk, filepath.Join(n.dir, "raft"))
	return nil
}

// Name is the member's name.
func (n *Node) Name() string { return n.name }

// ConfigFile is the node's patroni.yml.
func (n *Node) ConfigFile() string { return filepath.Join(n.dir, "patroni.yml") }

// LogFile is where the agent logs to, over all its runs.
func (n *Node) LogFile() string { return filepath.Join(n.dir, "agent.log") }

// DataDir returns PostgreSQL's data directory.
func (n *Node) DataDir() string { return n.dataDir }

// WALDir is where pg_wal links to, or "" if the WAL is in the data directory.
func (n *Node) WALDir() string { return n.walDir }

// RunDir holds the keeper's socket.
func (n *Node) RunDir() string { return filepath.Join(n.dir, "run") }

// JournalDir holds the agent's journal.
func (n *Node) JournalDir() string { return n.journalDir }

// RaftDir returns the directory of the embedded store's data.
func (n *Node) RaftDir() string { return n.raftDir }

// DSN returns a connection string for this member only, in any role.
func (n *Node) DSN() string { return n.c.dsn(at(n.machine, n.port)) }

// RESTURL is the base address of the agent's REST API.
func (n *Node) RESTURL() string {
	if n.c.opt.TLS {
		return "https://" + at(n.machine, n.restPort)
	}
	return "http://" + at(n.machine, n.restPort)
}

// PowerOn starts the agent, and has it started again whenever it ends, like an init
// system's Restart=always, until StopAgent, KillNode or Close.
func (n *Node) PowerOn() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.on {
		return nil
	}
	if n.agent != nil {
		return fmt.Errorf("power on node %s: its agent hasn't ended yet", n.name)
	}
	if err := n.start(); err != nil {
		return err
	}
	n.on = true
	n.c.work.Go(func() { n.supervise() })
	return nil
}

// start runs the agent. The caller holds mu.
func (n *Node) start() error {
	if n.c.closing.Err() != nil {
		return fmt.Errorf("start the agent of %s: the cluster is closed", n.name)
	}
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return fmt.Errorf("start the agent of %s: %w", n.name, err)
	}
	defer func() { _ = log.Close() }() // the agent has its own descriptor
	cmd := n.command()
	cmd.Dir = n.dir
	cmd.Env = n.environment()
	cmd.Stdout, cmd.Stderr = log, log
	// The agent gets its own session, so that Ctrl-C at the terminal reaches only the process that runs the sandbox.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if err := n.machine.Start(cmd); err != nil {
		return fmt.Errorf("start the agent of %s: %w", n.name, err)
	}
	n.agent, n.ended = cmd.Process, make(chan struct{})
	n.runs++
	return nil
}

// environment returns the variables of the node's processes. The caller holds mu.
func (n *Node) environment() []string {
	return slices.Concat(kube.Environment(agentEnvironment(), n.c.kubeconfig(n.dir, n.program)), n.homeVariable(), n.c.opt.Env, n.env)
}

// Run runs a program on the node's host, with the agent's environment and that of cmd, and returns all that it printed.
func (n *Node) Run(cmd *exec.Cmd) (string, error) {
	n.mu.Lock()
	cmd.Env = append(n.environment(), cmd.Env...)
	n.mu.Unlock()
	var out bytes.Buffer
	cmd.Dir, cmd.Stdout, cmd.Stderr = n.dir, &out, &out
	err := n.machine.Start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	return n.c.Printed(out.Bytes()), err
}

// SetEnv gives the node's agent more environment variables, as NAME=value, from its next start on.
// They replace those of an earlier call, and win over Options.Env.
func (n *Node) SetEnv(env ...string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.env = slices.Clone(env)
}

// agentEnvironment returns the caller's environment without the variables that configure the agent or PostgreSQL.
func agentEnvironment() []string {
	var env []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "PG") && !strings.HasPrefix(kv, "PATRONI") && !strings.HasPrefix(kv, "REGENT") {
			env = append(env, kv)
		}
	}
	return append(env, "LC_ALL=C")
}

// supervise waits for the agent and starts it again while the node is on.
func (n *Node) supervise() {
	for {
		n.mu.Lock()
		proc, ended := n.agent, n.ended
		n.mu.Unlock()
		state, err := proc.Wait()
		n.mu.Lock()
		n.agent = nil
		n.exit = fmt.Sprint(state)
		if err != nil {
			n.exit = err.Error()
		}
		close(ended)
		n.mu.Unlock()
		if !pause(n.c.closing, n.c.opt.RestartAfter) || !n.again() {
			return
		}
	}
}

// again restarts the agent. It returns false if the agent should not run.
func (n *Node) again() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !n.on || n.agent != nil {
		return false
	}
	if err := n.start(); err != nil {
		n.on, n.exit = false, err.Error()
		return false
	}
	return true
}

// PowerOff stops restarting the agent. It does not stop any running process.
func (n *Node) PowerOff() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.on = false
}

// On reports whether the agent should be running.
func (n *Node) On() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.on
}

// Runs counts the agent's starts, and tells how the run before the present one ended.
func (n *Node) Runs() (starts int, lastExit string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.runs, n.exit
}

// StopAgent ends the agent by SIGTERM, as an operator does, and returns when it has ended.
// The node is off then.
func (n *Node) StopAgent(ctx context.Context) error {
	if err := n.TellAgentToEnd(); err != nil {
		return err
	}
	return n.AwaitAgentEnd(ctx)
}

// TellAgentToEnd sends the agent SIGTERM, as StopAgent does, and doesn't wait. The node is off then.
func (n *Node) TellAgentToEnd() error {
	n.PowerOff()
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.agent == nil {
		return nil
	}
	if err := n.agent.Signal(syscall.SIGTERM); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("stop the agent of %s: %w", n.name, err)
	}
	return nil
}

// AwaitAgentEnd returns when no agent runs.
func (n *Node) AwaitAgentEnd(ctx context.Context) error {
	n.mu.Lock()
	running, ended := n.agent != nil, n.ended
	n.mu.Unlock()
	if !running {
		return nil
	}
	select {
	case <-ended:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for the agent of %s to end: %w", n.name, context.Cause(ctx))
	}
}

// KillAgent sends SIGKILL to the agent. It is restarted after Options.RestartAfter.
func (n *Node) KillAgent() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.agent == nil {
		return fmt.Errorf("kill the agent of %s: it isn't running", n.name)
	}
	if err := n.agent.Kill(); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("kill the agent of %s: %w", n.name, err)
	}
	return nil
}

// KillPostmaster ends the postmaster by SIGKILL. Its children end by themselves, some only
// when their client's statement does (safety rule S1).
func (n *Node) KillPostmaster() error { return n.Signal(Postmaster, unix.SIGKILL) }

// KillNode simulates a power failure, except that the kernel still closes the connections. The agent, the keeper and
// PostgreSQL die at once, and stay down until PowerOn.
func (n *Node) KillNode() error {
	n.PowerOff()
	ctx, cancel := context.WithTimeout(context.Background(), endTimeout)
	defer cancel()
	if err := killAll(ctx, n.processes); err != nil {
		return fmt.Errorf("kill node %s: %w", n.name, err)
	}
	n.watchdog.powerOff()
	return n.AwaitAgentEnd(ctx)
}

func (n *Node) processes() []process { return processesOf(n.dir, n.c.programs()) }

// AgentPID returns the PID of the running agent.
func (n *Node) AgentPID() (int, bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.agent == nil {
		return 0, false
	}
	return n.agent.Pid, true
}

// KeeperPID returns the PID of the running keeper, which it finds by the keeper's lock.
func (n *Node) KeeperPID() (int, bool) {
	p, ok := processIn(filepath.Join(n.RunDir(), "keeper.lock"))
	return p.pid, ok && (p.exe == filepath.Join(n.c.opt.Bin, "regent-keeper") || p.exe == filepath.Join(n.c.opt.Former, "regent-keeper"))
}

// PostmasterPID returns the PID of the running postmaster.
func (n *Node) PostmasterPID() (int, bool) {
	p, ok := processIn(filepath.Join(n.DataDir(), "postmaster.pid"))
	return p.pid, ok && p.cwd == n.DataDir()
}

// processIn returns the process whose PID is in the first line of a file, if that runs.
func processIn(file string) (process, bool) {
	content, _ := os.ReadFile(file) // a missing file has no number
	first, _, _ := strings.Cut(string(content), "\n")
	pid, err := strconv.Atoi(strings.TrimPrefix(first, "pid "))
	if err != nil {
		return process{}, false
	}
	p, runs := readProcess(pid)
	p.pid = pid
	return p, runs
}
