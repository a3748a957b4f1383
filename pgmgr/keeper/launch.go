package keeper

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"
)

// BinaryName is the name of the keeper's binary.
const BinaryName = "regent-keeper"

// These are the exit codes of `regent-keeper --detach`, which exits once the keeper is serving.
const (
	ExitServing = 0
	// ExitFailed means that the keeper could not be started. Its stderr says why.
	ExitFailed = 1
	// ExitUsage means that a flag is wrong.
	ExitUsage = 2
	// ExitOccupied means that another keeper uses the run directory.
	ExitOccupied = 3
	// ExitElsewhere means that a keeper with another run directory guards the data directory.
	ExitElsewhere = 4
)

// LaunchConfig says which keeper to connect to, and how to start it if there is none.
type LaunchConfig struct {
	// Binary is the path of the keeper's binary. See FindBinary.
	Binary string
	// RunDir holds the keeper's socket and lock file, and must be outside the data directory. If it is missing, it is
	// created for its owner only.
	RunDir string
	// DataDir is the data directory that the keeper guards. It needn't exist yet.
	DataDir string
	// LogFile is the keeper's own log, which it appends to. If it is empty, the keeper writes no log.
	LogFile string
}

// launchRetry is how soon a connection is tried again while another process is
// starting the same keeper.
const launchRetry = 5 * time.Millisecond

// Launch connects to the running keeper of c.RunDir. If there is none, it starts one first, detached from this process:
// in its own session, and sharing no file but its log.
//
// A keeper with an older protocol is replaced if it guards no server. Otherwise it is used as it is, and Client refuses
// what it cannot do.
//
// Launch returns ErrRefused if a keeper with another run directory guards the data directory, or if the keeper of the
// run directory guards another data directory. It gives up after ten seconds at the latest.
func Launch(ctx context.Context, c LaunchConfig) (*Client, error) {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	replaced := false
	for {
		client, err := connectChecked(ctx, c)
		if err == nil && !replaced && client.shutdownIfOutdated(ctx) {
			replaced = true // only once: the binary on disk may be just as old
			continue
		}
		if err == nil || !errors.Is(err, ErrUnavailable) {
			return client, err
		}
		err = spawn(ctx, c)
		if err != nil && !errors.Is(err, errOccupied) {
			return nil, err
		}
		if err == nil {
			continue
		}
		// The run directory is locked, but no keeper answers. A keeper is just starting or exiting, so retry.
		select {
		case <-ctx.Done():
			return nil, fmt.Errorf("launch the keeper: %w: %w", ErrUnavailable, err)
		case <-time.After(launchRetry):
		}
	}
}

// shutdownIfOutdated shuts down a keeper with an older protocol that guards no server, and reports whether it did. If
// so, the client is closed. It waits for the keeper to close the connection, because until then Launch could connect to
// the same keeper again.
func (c *Client) shutdownIfOutdated(ctx context.Context) bool {
	if c.protocol >= Protocol || c.Shutdown(ctx) != nil { // Shutdown is refused while a server runs (S4)
		return false
	}
	select {
	case <-c.Done():
	case <-ctx.Done():
	}
	_ = c.Close() // the connection has ended, or ctx has
	return true
}

// errOccupied means that a keeper holds the run directory's lock.
var errOccupied = errors.New("run directory occupied")

// connectChecked connects and makes sure that it is this data directory's keeper.
func connectChecked(ctx context.Context, c LaunchConfig) (*Client, error) {
	want, err := Resolve(c.DataDir)
	if err != nil {
		return nil, fmt.Errorf("launch the keeper: %w: %w", ErrUnavailable, err)
	}
	// Check before attaching, so as not to disconnect the agent of another data directory.
	st, err := Peek(ctx, c.RunDir)
	if err != nil {
		return nil, err
	}
	if st.DataDir != want {
		return nil, fmt.Errorf("launch the keeper: %w: run directory %s belongs to the keeper (pid %d) of data directory %s",
			ErrRefused, c.RunDir, st.KeeperPID, st.DataDir)
	}
	return Connect(ctx, c.RunDir)
}

// spawn starts a keeper and returns when it is serving. It runs an intermediate process that exits at once, so the
// keeper is not a child of the agent and leaves no zombie.
func spawn(ctx context.Context, c LaunchConfig) error {
	args := []string{"--detach", "--run-dir", c.RunDir, "--data-dir", c.DataDir}
	if c.LogFile != "" {
		args = append(args, "--log", c.LogFile)
	}
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, c.Binary, args...)
	cmd.Stderr = &stderr
	cmd.Dir = "/"
	// The agent's environment may hold passwords, and the keeper needs none of it.
	cmd.Env = []string{"GOTRACEBACK=all"}
	cmd.WaitDelay = time.Second // in case a keeper ever keeps stderr open
	err := cmd.Run()
	if err == nil {
		return nil
	}
	said := strings.TrimSpace(stderr.String())
	exit, ok := errors.AsType[*exec.ExitError](err)
	switch {
	case !ok:
		return fmt.Errorf("start %s: %w: %w", c.Binary, ErrUnavailable, err)
	case exit.ExitCode() == ExitOccupied:
		return fmt.Errorf("start %s: %w: %s", c.Binary, errOccupied, said)
	case exit.ExitCode() == ExitElsewhere:
		return fmt.Errorf("start %s: %w: %s", c.Binary, ErrRefused, said)
	default:
		return fmt.Errorf("start %s: %w: %w: %s", c.Binary, ErrUnavailable, err, said)
	}
}

// Resolve returns the canonical path of a data directory: absolute, and with symbolic links resolved as far as the path
// exists. That is how /proc shows working directories.
func Resolve(dataDir string) (string, error) {
	abs, err := filepath.Abs(dataDir)
	if err != nil {
		return "", fmt.Errorf("resolve data directory %s: %w", dataDir, err)
	}
	real, err := filepath.EvalSymlinks(abs)
	if err == nil {
		return real, nil
	}
	if !errors.Is(err, os.ErrNotExist) {
		return "", fmt.Errorf("resolve data directory %s: %w", dataDir, err)
	}
	if abs == filepath.Dir(abs) {
		return abs, nil
	}
	parent, err := Resolve(filepath.Dir(abs))
	if err != nil {
		return "", err
	}
	return filepath.Join(parent, filepath.Base(abs)), nil
}

// FindBinary finds the keeper's binary. It searches the directory of the agent's executable, first as given and then
// with symbolic links resolved, and then PATH.
func FindBinary(agentExecutable string) (string, error) {
	dirs := []string{filepath.Dir(agentExecutable)}
	if real, err := filepath.EvalSymlinks(agentExecutable); err == nil {
		dirs = append(dirs, filepath.Dir(real))
	}
	for _, dir := range dirs {
		path := filepath.Join(dir, BinaryName)
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return path, nil
		}
	}
	path, err := exec.LookPath(BinaryName)
	if err != nil {
		return "", fmt.Errorf("find %s: not beside %s and not in PATH: install it beside the agent",
			BinaryName, agentExecutable)
	}
	return path, nil
}
