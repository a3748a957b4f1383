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
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "switchover from NODE to NODE", Doc: "Runs `regent switchover`, which must succeed.",
			do: func(ctx context.Context, r *run, a []string) error { return r.switchover(ctx, a[0], a[1]) }},
		{Kinds: on, Form: "ask for a switchover from NODE to NODE",
			Doc: "The same, but the command may fail.",
			do: func(ctx context.Context, r *run, a []string) error {
				return unlessRefused(r.switchover(ctx, a[0], a[1]))
			}},
		{Kinds: on, Form: "failover to NODE", Doc: "Runs `regent failover`. The primary may be down.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error {
					return r.regent(ctx, "failover", "--candidate", n.Name(), "--force", scope)
				})
			}},
		{Kinds: []Kind{Expect}, Form: "switchover from NODE to NODE is refused",
			Doc: "`regent switchover` fails and prints a reason.",
			holds: func(ctx context.Context, r *run, a []string) error {
				err := r.switchover(ctx, a[0], a[1])
				if refused, ok := errors.AsType[*refusal](err); ok && strings.TrimSpace(refused.said) != "" && !failedWith(err, "result unknown") {
					return nil
				}
				return fmt.Errorf("it wasn't refused: %w", errors.Join(errors.New("the command's end"), err))
			}},
		{Kinds: []Kind{WaitFor, Expect}, Form: "list says TEXT", Ours: true, Doc: "The output of `regent list` contains the text.",
			holds: func(ctx context.Context, r *run, a []string) error { return r.says(ctx, a[0], "list", scope) }},
		{Kinds: []Kind{WaitFor, Expect}, Form: "why of NODE says TEXT", Ours: true,
			Doc: "The output of `regent why` for that member contains the text.",
			holds: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return r.says(ctx, a[1], "why", "-m", n.Name()) })
			}},
		{Kinds: on, Form: "restart postgres of NODE", Doc: "Runs `regent restart` for that member.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return r.regent(ctx, "restart", "--force", scope, n.Name()) })
			}},
		{Kinds: on, Form: "reinit NODE", Doc: "Runs `regent reinit` for that member, without waiting for the copy.",
			do: func(ctx context.Context, r *run, a []string) error {
				return r.at(a[0], func(n *sandbox.Node) error { return r.reinit(ctx, n) })
			}},
		{Kinds: on, Form: "pause the cluster", Doc: "Runs `regent pause --wait`. Ends when all running members are in maintenance mode.",
			do: func(ctx context.Context, r *run, _ []string) error { return r.pause(ctx) }},
		{Kinds: on, Form: "resume the cluster", Doc: "Runs `regent resume` without `--wait`, which would need all members to be up.",
			do: func(ctx context.Context, r *run, _ []string) error { return r.regent(ctx, "resume", scope) }},
		{Kinds: on, Form: "set NAME=VALUE", Doc: "Changes one setting with `regent edit-config`.",
			do: func(ctx context.Context, r *run, a []string) error { return r.set(ctx, a[0]) }},
		{Kinds: on, Form: "ask to set NAME=VALUE", Doc: "The same, but the command may fail.",
			do: func(ctx context.Context, r *run, a []string) error { return unlessRefused(r.set(ctx, a[0])) }},
		{Kinds: on, Form: "set the parameter NAME=VALUE at NODE", do: setParameter,
			Doc: "Sets a PostgreSQL parameter with `PATCH /config` at that member. Ends when all servers show the value."},
		{Kinds: on, Form: "make the leader of raft primary", Ours: true, do: primaryLeadsRaft,
			Doc: "Switches over to the Raft leader of the embedded store, which is called `primary` from then on. The store moves its leader " +
				"away within seconds, so the fault must follow at once."},
		{Kinds: on, Form: "tag NODE with TEXT", Doc: "Sets the tag to true in the member's file and reloads its agent. One tag at a time.",
			do: func(_ context.Context, r *run, a []string) error { return r.reload(a[0], untagged, tagged(a[1])) }},
		{Kinds: on, Form: "take the tag TEXT from NODE", Doc: "The opposite.",
			do: func(_ context.Context, r *run, a []string) error { return r.reload(a[1], tagged(a[0]), untagged) }},
	}
}

func setParameter(ctx context.Context, r *run, a []string) error {
	name, value, _ := strings.Cut(a[0], "=")
	err := r.at(a[1], func(n *sandbox.Node) error {
		return n.PatchConfig(ctx, fmt.Sprintf(`{"postgresql":{"parameters":{%q:%q}}}`, name, value))
	})
	for _, n := range r.lab.Cluster.Nodes() {
		if err == nil {
			err = n.AwaitSetting(ctx, name, value)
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
func (r *run) reload(name, old, new string) error {
	return r.at(name, func(n *sandbox.Node) error {
		if err := n.AmendConfig(old, new); err != nil {
			return err
		}
		if _, runs := n.AgentPID(); !runs {
			return nil
		}
		return n.Signal(sandbox.Agent, unix.SIGHUP)
	})
}

// failedWith reports whether a command failed and printed these words.
func failedWith(err error, words string) bool {
	refused, ok := errors.AsType[*refusal](err)
	return ok && strings.Contains(refused.said, words)
}

// pause runs `regent pause --wait`. The command waits only loop_wait plus a second, which a busy host can exceed. If it
// times out, pause asks the members directly.
func (r *run) pause(ctx context.Context) error {
	if err := r.regent(ctx, "pause", "--wait", scope); !failedWith(err, "didn't recognized") {
		return err
	}
	for _, n := range r.lab.Cluster.Nodes() {
		if _, running := n.AgentPID(); running && !r.isFrozen(n) {
			if err := n.AwaitPause(ctx, true); err != nil {
				return err
			}
		}
	}
	return nil
}

// reinit runs `regent reinit`. If a trap is set, it tolerates a missing answer, because the trap may have killed the
// member first. The script checks whether the trap fired.
func (r *run) reinit(ctx context.Context, n *sandbox.Node) error {
	err := r.regent(ctx, "reinit", "--force", scope, n.Name())
	if len(r.traps) > 0 && failedWith(err, "status code=0,") {
		return nil
	}
	return err
}

func (r *run) switchover(ctx context.Context, from, to string) error {
	old, candidate, err := r.two(from, to)
	if err != nil {
		return err
	}
	return r.regent(ctx, "switchover", "--leader", old.Name(), "--candidate", candidate.Name(), "--force", scope)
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
	for _, n := range r.lab.Cluster.Nodes() {
		if _, running := n.AgentPID(); !running || r.isFrozen(n) {
			continue
		}
		return r.lab.regent(ctx, n, args...)
	}
	return "", errors.New("no agent runs that could be asked")
}

func (l *lab) regent(ctx context.Context, n *sandbox.Node, args ...string) (string, error) {
	var printed bytes.Buffer
	cmd, start := l.command(ctx, n, args...), (*exec.Cmd).Start
	cmd.Stdout, cmd.Stderr = &printed, &printed
	if l.key.names { // only the hosts resolve them
		start = n.Machine().Start
	}
	err := start(cmd)
	if err == nil {
		err = cmd.Wait()
	}
	out := printed.Bytes()
	said := l.Cluster.Printed(out)
	if ctx.Err() != nil {
		return "", fmt.Errorf("regent %s: %w: %s", args[0], context.Cause(ctx), out)
	}
	if err != nil {
		return "", &refusal{command: args[0], said: said, cause: err}
	}
	return said, nil
}

// command builds a regent command that uses a node's configuration file.
func (l *lab) command(ctx context.Context, n *sandbox.Node, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, filepath.Join(l.o.Bin, "regent"), append([]string{args[0], "-c", n.ConfigFile()}, args[1:]...)...)
	cmd.Dir, cmd.Env = l.Cluster.Dir(), kube.Environment(os.Environ(), l.Cluster.Kubeconfig())
	return cmd
}
