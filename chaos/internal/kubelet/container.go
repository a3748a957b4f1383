package kubelet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/pgregent/regent/internal/sandbox/procs"
)

// Container is one container of a pod, through all its restarts.
type Container struct {
	// Process is its process 1. Its log also has what the kubelet did.
	Process procs.Server

	pod  *Pod
	spec containerSpec

	// The pod's lock guards what follows.
	state    State
	box      *box      // of the latest start
	started  bool      // the verdict of the startup probe
	complete bool      // it has succeeded, and does not run again
	shown    object    // its state in the pod's status
	killAt   time.Time // zero unless this run is to end
}

// State is what has happened to a container.
type State struct {
	// Starts counts its starts.
	Starts int
	// Ready is the verdict of the readiness probe.
	Ready bool
	// Alive and NotAlive count the liveness probes that succeeded and failed.
	Alive, NotAlive int
	// Killed means that it was still running at the end of its grace period.
	Killed bool
	// Ended means that the pod will not run again.
	Ended bool
}

func (p *Pod) newContainer(spec containerSpec) *Container {
	c := &Container{pod: p, spec: spec, shown: object{"waiting": object{"reason": "PodInitializing"}}}
	c.Process.Log = p.dir + "-" + spec.Name + ".log"
	return c
}

// State returns the current state.
func (c *Container) State() (s State) {
	c.pod.locked(func() {
		s = c.state
		s.Ended = c.pod.ended
	})
	return s
}

// sidecar reports whether this is an init container that keeps running.
func (c *Container) sidecar() bool { return c.spec.RestartPolicy == "Always" }

// logFile appends to the file of that name.
type logFile string

func (l logFile) Write(text []byte) (int, error) {
	return len(text), writeInPlace(string(l), os.O_APPEND, text)
}

func (c *Container) note(what any) {
	_, _ = fmt.Fprintln(logFile(c.Process.Log), time.Now().Format("2006-01-02 15:04:05.000"), "kubelet:", what)
}

// run runs the container, and again after the given outcomes, until the pod or ctx ends. It reports whether the last
// run has succeeded.
func (c *Container) run(ctx context.Context, afterFailure, afterSuccess bool) (succeeded bool) {
	for ctx.Err() == nil && !c.pod.terminating() {
		code, err := c.runOnce(ctx)
		succeeded = err == nil && code == 0
		if err != nil {
			c.note(err)
		} else if c.pod.terminating() || succeeded && !afterSuccess || !succeeded && !afterFailure {
			break
		}
		_ = procs.Pause(ctx, time.Second)
	}
	c.pod.locked(func() { c.complete = succeeded })
	return succeeded
}

func (c *Container) runOnce(ctx context.Context) (code int, err error) {
	b, err := c.resolve(ctx)
	if err != nil {
		if b = c.box; b == nil { // a real kubelet restarts from its caches while the API server is away
			return 0, err
		}
	}
	cmd, err := c.start(b)
	if err != nil {
		return 0, err
	}
	c.pod.locked(func() { c.state.Starts, c.box, c.shown = c.state.Starts+1, b, object{"running": object{}} })
	if err := c.publish(); err != nil {
		c.note(err)
	}
	running, stop := context.WithCancel(ctx)
	var work sync.WaitGroup
	work.Go(func() { c.probe(running) })
	err = c.awaitEnd(ctx)
	stop()
	work.Wait()
	if code = cmd.ProcessState.ExitCode(); code < 0 {
		code = 128 + int(syscall.SIGKILL)
	}
	c.note(fmt.Sprint("the container has ended with ", code))
	c.pod.locked(func() {
		c.state.Ready, c.started, c.killAt, c.shown = false, false, time.Time{}, object{"terminated": object{"exitCode": code}}
	})
	return code, err
}

func (c *Container) awaitEnd(ctx context.Context) error {
	for told := false; c.Process.PID() != 0 && procs.Pause(ctx, lookEvery) == nil; {
		var killAt time.Time
		c.pod.locked(func() {
			killAt = c.killAt
			if !c.sidecar() {
				killAt = sooner(killAt, c.pod.killAt)
			}
		})
		switch {
		case killAt.IsZero():
		case !told:
			c.note("SIGTERM")
			told = c.Process.Signal(syscall.SIGTERM) == nil
		case time.Now().After(killAt):
			c.note("SIGKILL")
			c.pod.locked(func() { c.state.Killed = true })
			return c.Process.Kill()
		}
	}
	return c.Process.Kill()
}

// resolve looks up the container's image, command, environment and volumes.
func (c *Container) resolve(ctx context.Context) (*box, error) {
	p, own, common := c.pod, c.spec.SecurityContext, c.pod.object.Spec
	image, known := p.k.opt.Images[c.spec.Image]
	if !known {
		return nil, fmt.Errorf("there is no image %q", c.spec.Image)
	}
	if len(c.spec.Command) == 0 || c.spec.Lifecycle != nil || common.EnableServiceLinks || common.ShareProcessNamespace {
		return nil, errors.New("a container needs a command, and no hooks, Service links or shared process namespace")
	}
	who, err := image.user(p.k.opt.PostgresUID, own, common.SecurityContext)
	if err != nil {
		return nil, err
	}
	env, err := p.environment(ctx, c.spec, image, who.Home)
	if err != nil {
		return nil, err
	}
	b := &box{
		Root: filepath.Join(p.dir, "root"), Image: image.Root, Programs: image.Programs, Hostname: p.Name, Dir: c.spec.WorkingDir,
		User: who, PostgresUID: p.k.opt.PostgresUID,
		ReadOnly: own.ReadOnlyRootFilesystem, Mounts: map[string]binding{"/etc/hosts": {From: p.hostsFile()}},
	}
	for _, name := range slices.Sorted(maps.Keys(env)) {
		b.Env = append(b.Env, name+"="+env[name])
	}
	for _, arg := range slices.Concat(c.spec.Command, c.spec.Args) {
		b.Command = append(b.Command, expand(arg, env))
	}
	for path, from := range image.Files {
		b.Mounts[path] = binding{From: from, ReadOnly: true}
	}
	for _, m := range c.spec.VolumeMounts {
		v := p.volumes[m.Name]
		b.Mounts[m.MountPath] = binding{From: filepath.Join(v.From, m.SubPath), ReadOnly: v.ReadOnly || m.ReadOnly}
	}
	return b, nil
}
