package kubelet

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
)

//go:embed kubectl.sh
var kubectlScript []byte

// Exec runs a command in the container, as `kubectl exec` would, and returns all its output.
func (c *Container) Exec(ctx context.Context, command ...string) (string, error) {
	enter := c.entrance()
	if enter == nil {
		return "", fmt.Errorf("the container %s is not running", c.spec.Name)
	}
	cmd := exec.CommandContext(ctx, enter[0], append(enter[1:], command...)...)
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, seconds(1)
	err := cmd.Run()
	return out.String(), err
}

// entrance returns the words that run a command in the container, or nil if that is not running.
func (c *Container) entrance() []string {
	var b *box
	c.pod.locked(func() { b = c.box })
	pid := c.Process.PID()
	if b == nil || pid == 0 {
		return nil
	}
	// The network belongs to this process's user namespace, so it is entered first.
	target := "--target=" + strconv.Itoa(pid)
	return slices.Concat([]string{
		"nsenter", target, "--net", "nsenter", target, "--preserve-credentials", "--user", "--mount", "--pid", "--ipc", "--uts",
		"/usr/bin/env", "-i", "-C", cmp.Or(b.Dir, "/"),
	}, b.Env)
}

// Kubectl returns a directory to put first in PATH. Its kubectl serves exec and logs, for which an API server would call
// the kubelet. It passes all else on to the binary at the given path.
func (k *Kubelet) Kubectl(binary string) (string, error) {
	dir := k.shimDir()
	return dir, errors.Join(os.MkdirAll(dir, 0o755), os.Symlink(binary, dir+"/real"), os.WriteFile(dir+"/kubectl", kubectlScript, 0o755))
}

func (k *Kubelet) shimDir() string { return filepath.Join(k.opt.Dir, "kubectl") }

// publish tells kubectl.sh the container's log and entrance.
func (c *Container) publish() error {
	dir := c.pod.k.shimDir()
	path, words := filepath.Join(dir, c.pod.UID+"."+c.spec.Name), append([]string{c.Process.Log}, c.entrance()...)
	return errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(path+"~", []byte(strings.Join(words, "\x00")), 0o600), os.Rename(path+"~", path))
}
