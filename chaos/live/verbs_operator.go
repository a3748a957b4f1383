package live

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/pgregent/regent/internal/sandbox"
	"github.com/pgregent/regent/internal/sandbox/kube"
)

// operatorVerbs returns the steps that run an operator's commands.
func operatorVerbs() []Verb {
	return []Verb{
		{Form: "switchover from NODE to NODE", Doc: "Runs `regent switchover`, which must succeed.",
			do: switchover},
		{Form: "switchover from NODE to NODE without its slots", Doc: "Runs `regent switchover --drop-slots`.", do: func(c call) error {
			return c.regent(c.ctx, "switchover", "--leader", c.node.Name(), "--candidate", c.other.Name(), "--drop-slots", "--force", scope)
		}},
		{Form: "ask for a switchover from NODE to NODE",
			Doc: "The same, but the command may fail.",
			do:  func(c call) error { return unlessRefused(switchover(c)) }},
		{Form: "failover to NODE", Doc: "Runs `regent failover`. The primary may be down.",
			do: func(c call) error { return c.regent(c.ctx, "failover", "--candidate", c.node.Name(), "--force", scope) }},
		{only: Expect, Form: "switchover from NODE to NODE is refused",
			Doc: "`regent switchover` fails and prints a reason.",
			holds: func(c call) error {
				err := switchover(c)
				if refused, ok := errors.AsType[*refusal](err); ok && strings.TrimSpace(refused.said) != "" && !failedWith(err, "result unknown") {
					return nil
				}
				return fmt.Errorf("it wasn't refused: %w", errors.Join(errors.New("the command's end"), err))
			}},
		{Form: "list says TEXT", Ours: true, Doc: "The output of `regent list` contains the text.",
			holds: func(c call) error { return c.says(c.ctx, c.args[0], "list", scope) }},
		{Form: "why of NODE says TEXT", Ours: true,
			Doc:   "The output of `regent why` for that member contains the text.",
			holds: func(c call) error { return c.says(c.ctx, c.args[1], "why", "-m", c.node.Name()) }},
		{Form: "restart postgres of NODE", Doc: "Runs `regent restart` for that member.",
			do: func(c call) error { return c.regent(c.ctx, "restart", "--force", scope, c.node.Name()) }},
		{Form: "reinit NODE", Doc: "Runs `regent reinit` for that member, without waiting for the copy.",
			do: reinit},
		{Form: "pause the cluster", Doc: "Runs `regent pause --wait`. Ends when all running members are in maintenance mode.",
			do: pause},
		{Form: "resume the cluster", Doc: "Runs `regent resume` without `--wait`, which would need all members to be up.",
			do: func(c call) error { return c.regent(c.ctx, "resume", scope) }},
		{Form: "set NAME=VALUE", Doc: "Changes one setting with `regent edit-config`.",
			do: func(c call) error { return c.set(c.ctx, c.args[0]) }},
		{Form: "ask to set NAME=VALUE", Doc: "The same, but the command may fail.",
			do: func(c call) error { return unlessRefused(c.set(c.ctx, c.args[0])) }},
		{Form: "set the parameter NAME=VALUE at NODE", do: setParameter,
			Doc: "Sets a PostgreSQL parameter with `PATCH /config` at that member. Ends when all servers show the value."},
		{Form: "make the leader of raft primary", Ours: true, do: primaryLeadsRaft,
			Doc: "Switches over to the Raft leader of the embedded store, which is called `primary` from then on. The store moves its leader " +
				"away within seconds, so the fault must follow at once."},
		{Form: "tag NODE with TEXT", Doc: "Sets the tag to true in the member's file and reloads its agent. One tag at a time.",
			do: func(c call) error { return reload(c.node, untagged, tagged(c.args[1])) }},
		{Form: "take the tag TEXT from NODE", Doc: "The opposite.",
			do: func(c call) error { return reload(c.node, tagged(c.args[0]), untagged) }},
	}
}

func setParameter(c call) error {
	name, value, _ := strings.Cut(c.args[0], "=")
	err := c.node.PatchConfig(c.ctx, fmt.Sprintf(`{"postgresql":{"parameters":{%q:%q}}}`, name, value))
	for _, n := range c.Cluster.Nodes() {
		if err == nil {
			err = n.AwaitSetting(c.ctx, name, value)
		}
	}
	return err
}

// scope is the cluster's name.
const scope = "demo"

// refusal is a command that ended with an error.
type refusal struct {
	command, said string
	cause         error
}

func (e *refusal) Error() string {
	return fmt.Sprintf("regent %s: %v: %s", e.command, e.cause, strings.TrimSpace(e.said))
}

func unlessRefused(err error) error {
	if _, refused := errors.AsType[*refusal](err); refused {
		return nil
	}
	return err
}

// untagged is the beginning of a member's file without a tag. tagged returns the same with a tag.
const untagged = "scope: " + scope + "\n"

func tagged(tag string) string { return untagged + "tags: {" + tag + ": true}\n" }

// reload edits a member's file and sends SIGHUP to its agent. A stopped agent reads the file when it starts.
func reload(n *sandbox.Node, old, new string) error {
	if err := n.AmendConfig(old, new); err != nil {
		return err
	}
	if _, runs := n.AgentPID(); !runs {
		return nil
	}
	return n.Signal(sandbox.Agent, unix.SIGHUP)
}

// failedWith reports whether a command failed and printed these words.
func failedWith(err error, words string) bool {
	refused, ok := errors.AsType[*refusal](err)
	return ok && strings.Contains(refused.said, words)
}

// pause runs `regent pause --wait`. The command waits only loop_wait plus a second, which a busy host can exceed. If it
// times out, pause asks the members directly.
func pause(c call) error {
	if err := c.regent(c.ctx, "pause", "--wait", scope); !failedWith(err, "didn't recognized") {
		return err
	}
	for _, n := range c.Cluster.Nodes() {
		if _, running := n.AgentPID(); running && !c.isFrozen(n) {
			if err := n.AwaitPause(c.ctx, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// reinit runs `regent reinit`. If a trap is set, it tolerates a missing answer, because the trap may have killed the
// member first. The script checks whether the trap fired.
func reinit(c call) error {
	err := c.regent(c.ctx, "reinit", "--force", scope, c.node.Name())
	if len(c.traps) > 0 && failedWith(err, "status code=0,") {
		return nil
	}
	return err
}

func switchover(c call) error {
	return c.regent(c.ctx, "switchover", "--leader", c.node.Name(), "--candidate", c.other.Name(), "--force", scope)
}

func (r *run) set(ctx context.Context, setting string) error {
	return r.regent(ctx, "edit-config", "--force", "-s", setting, scope)
}

// regent runs a regent command with the configuration file of a node whose agent runs.
func (r *run) regent(ctx context.Context, args ...string) error {
	_, err := r.printed(ctx, args...)
	return err
}

func (r *run) says(ctx context.Context, text string, args ...string) error {
	out, err := r.printed(ctx, args...)
	if err == nil && !strings.Contains(out, text) {
		err = fmt.Errorf("regent %s doesn't say %q: %s", args[0], text, out)
	}
	return err
}

func (r *run) printed(ctx context.Context, args ...string) (string, error) {
	for _, n := range r.Cluster.Nodes() {
		if _, running := n.AgentPID(); !running || r.isFrozen(n) {
			continue
		}
		start := (*exec.Cmd).Start
		if r.key.names { // only the hosts resolve them
			start = n.Machine().Start
		}
		said, err := r.runRegent(ctx, n, start, args...)
		if ctx.Err() != nil {
			return "", fmt.Errorf("regent %s: %w: %s", args[0], context.Cause(ctx), said)
		}
		if err != nil {
			return "", &refusal{command: args[0], said: said, cause: err}
		}
		return said, nil
	}
	return "", errors.New("no agent runs that could be asked")
}

// runRegent runs a regent command with a node's configuration file, and returns all that it printed.
func (l *lab) runRegent(ctx context.Context, n *sandbox.Node, start func(*exec.Cmd) error, args ...string) (string, error) {
	var out bytes.Buffer
	cmd := exec.CommandContext(ctx, filepath.Join(l.o.Bin, "regent"), append([]string{args[0], "-c", n.ConfigFile()}, args[1:]...)...)
	cmd.Dir, cmd.Env = l.Cluster.Dir(), kube.Environment(os.Environ(), l.Cluster.Kubeconfig())
	cmd.Stdout, cmd.Stderr = &out, &out
	err := start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	return l.Cluster.Printed(out.Bytes()), err
}
