package ways

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"runtime"
	"time"

	"github.com/pgregent/regent/internal/provision/plan"
	"github.com/pgregent/regent/internal/sandbox"
)

const (
	scope = "demo"
	// memoryMB is what each member takes its host to have.
	memoryMB = 2048
)

// The timings of `regent init`.
const InstalledTTL, InstalledLoopWait, InstalledRetryTimeout = 20 * time.Second, 5 * time.Second, 5 * time.Second

// PrepareInstalled makes the options fit the files. Install fails if `regent init` chooses other timings.
func PrepareInstalled(set *sandbox.Options) {
	set.Scope, set.TLS, set.ClientTLS = scope, true, true
	set.TTL, set.LoopWait, set.RetryTimeout = InstalledTTL, InstalledLoopWait, InstalledRetryTimeout
	set.ListenEverywhere = true // this puts localhost into the certificates, for the router's clients
}

// Install runs `regent init --pool`, and gives the members the files of `regent join`. Each member needs a host of its own. Only
// paths, ports, passwords and certificates are the sandbox's, so that its clients reach the members as usual.
func Install(ctx context.Context, c *sandbox.Cluster, set sandbox.Options) error {
	backups := filepath.Join(c.Dir(), "backups")
	args := []string{"init", scope, "--dir", planOf(c), "--pool", "--backups", backups, "--clients", c.Nodes()[0].Machine().Clients()}
	for _, n := range c.Nodes() {
		args = append(args, n.Name()+"="+n.Machine().Addr())
	}
	if err := errors.Join(os.Mkdir(backups, 0o700), regent(ctx, c.Nodes()[0], set.Bin, args...)); err != nil {
		return err
	}
	for _, n := range c.Nodes() {
		b, err := bundleOf(c, n, n.Name())
		if err == nil {
			err = install(n, b, set)
		}
		if err != nil {
			return fmt.Errorf("install the files of %s: %w", n.Name(), err)
		}
	}
	return nil
}

// FirstBackup does what a unit of systemd does after `regent join`. Until then, no WAL can be archived.
func FirstBackup(ctx context.Context, c *sandbox.Cluster, bin string) error {
	primary, err := c.AwaitStreaming(ctx)
	if err != nil {
		return err
	}
	return regent(ctx, primary, bin, "backup", "--first", primary.ConfigFile())
}

func regent(ctx context.Context, n *sandbox.Node, bin string, args ...string) error {
	if out, err := n.Run(exec.CommandContext(ctx, filepath.Join(bin, "regent"), args...)); err != nil {
		return fmt.Errorf("regent %s: %w: %s", args[0], err, out)
	}
	return nil
}

func planOf(c *sandbox.Cluster) string { return filepath.Join(c.Dir(), "plan") }

// bundleOf returns a host's bundle, with the ports and certificates of n.
func bundleOf(c *sandbox.Cluster, n *sandbox.Node, host string) (b plan.Bundle, err error) {
	text, err := os.ReadFile(filepath.Join(planOf(c), host+".tar"))
	if err == nil {
		b, err = plan.ReadBundle(text)
	}
	b.Secrets.Superuser = c.Password()
	b.Cluster.Ports.Postgres, b.Cluster.Ports.REST, _ = n.Ports()
	authority, own := n.Certificates()
	for name, file := range map[string]string{plan.CAFile: authority, plan.CertFile: own, plan.KeyFile: own} {
		if err == nil {
			b.Files[name], err = os.ReadFile(file)
		}
	}
	return b, err
}

func install(n *sandbox.Node, b plan.Bundle, set sandbox.Options) error {
	root := filepath.Dir(n.ConfigFile())
	me, err := user.Current()
	if err != nil {
		return err
	}
	facts := plan.Facts{BinDir: set.PGBin, DataDir: n.DataDir(), SocketDir: n.RunDir(), MemoryMB: memoryMB, CPUs: runtime.NumCPU()}
	files, err := plan.Render(b, facts, root)
	for _, f := range files {
		path := filepath.Join(root, f.Path)
		switch f.Path {
		case plan.MemberFile:
			path = n.ConfigFile()
			f.Text = bytes.ReplaceAll(f.Text, []byte("pgbackrest --"), []byte("pgbackrest --config="+root+plan.PgBackRestFile(scope)+" --"))
		case plan.PgBackRestFile(scope):
			f.Text = fmt.Appendf(f.Text, "lock-path=%s\nlog-path=%[1]s\nspool-path=%[1]s\n", root)
		}
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, f.Text, 0o600))
	}
	timings := fmt.Sprintf("ttl: %g\n    loop_wait: %g\n    retry_timeout: %g\n",
		set.TTL.Seconds(), set.LoopWait.Seconds(), set.RetryTimeout.Seconds())
	return errors.Join(err,
		n.AmendConfig(timings, timings), // fails if they are not there
		n.AmendConfig(plan.RaftDir, n.RaftDir()),
		n.AmendConfig("administrators root", "administrators "+me.Username),
		n.AmendConfig("    ssl: ", "    dynamic_shared_memory_type: mmap\n    ssl: "), // a killed server leaves nothing in /dev/shm
		n.AmendConfig("\nregent:\n", fmt.Sprintf("\nregent:\n  run_dir: %s\n  journal: {dir: %s}\n", n.RunDir(), n.JournalDir())))
}
