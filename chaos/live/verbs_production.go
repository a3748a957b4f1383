package live

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgregent/regent/chaos/volume"
	"github.com/pgregent/regent/internal/sandbox"
)

// productionVerbs are faults that matter only on a large or busy database.
func productionVerbs() []Verb {
	on := []Kind{Do}
	return []Verb{
		{Kinds: on, Form: "kill all nodes", do: killAll, Doc: "Simulates a power failure. No member sees another one die."},
		{Kinds: on, Form: "start all agents", do: startAll, Doc: "Ends the power failure."},
		{Kinds: on, Form: "block the replay of NODE", Needs: Profile, do: blockReplay,
			Doc: "A query on that standby conflicts with recovery, until `unblock the replay` or `max_standby_streaming_delay`."},
		{Kinds: on, Form: "unblock the replay", Needs: Profile, Doc: "Ends that query.", do: func(_ context.Context, r *run, _ []string) error {
			if r.unblock == nil {
				return errors.New("no replay is blocked")
			}
			r.unblock()
			return nil
		}},
		{Kinds: on, Form: "take checkpoints during SPAN", Needs: Profile, do: takeCheckpoints,
			Doc: "Changes every page and takes a checkpoint, again and again."},
		{Kinds: on, Form: "hang the volume of NODE", Needs: Volumes, do: onVolume((*volume.Volume).Freeze),
			Doc: "Every write to the data directory hangs, and the writing process cannot be killed."},
		{Kinds: on, Form: "release the volume of NODE", Needs: Volumes, do: onVolume((*volume.Volume).Thaw), Doc: "The writes complete."},
	}
}

func killAll(_ context.Context, r *run, _ []string) (err error) {
	for _, n := range r.lab.Cluster.Nodes() {
		_, failed := n.Freeze(sandbox.Whole)
		err = errors.Join(err, failed)
	}
	for _, n := range r.lab.Cluster.Nodes() {
		err = errors.Join(err, n.KillNode())
	}
	if err != nil || r.lab.Profile == nil {
		return err
	}
	r.crashedCopy = true
	return r.lab.Profile.KeepCrashed(r.names["primary"])
}

func startAll(ctx context.Context, r *run, _ []string) (err error) {
	r.poweredOn = r.now()
	for _, name := range memberNames(r.script.Members) {
		err = errors.Join(err, startAgent(ctx, r, []string{name}))
	}
	return err
}

func blockReplay(_ context.Context, r *run, a []string) error {
	return r.at(a[0], func(n *sandbox.Node) error {
		release, err := r.lab.Profile.BlockReplay(r.over, n)
		if err != nil {
			return fmt.Errorf("block the replay of %s: %w", n.Name(), err)
		}
		r.unblock = release
		r.undo = append(r.undo, func() error { release(); return nil })
		return nil
	})
}

func takeCheckpoints(ctx context.Context, r *run, a []string) error {
	span, _ := parseSpan(a[0]) // the parser has checked it
	ctx, cancel := context.WithTimeout(ctx, span.Of(r.lab.Cluster.TTL()))
	defer cancel()
	return r.lab.Profile.Churn(ctx)
}

func onVolume(do func(*volume.Volume) error) func(context.Context, *run, []string) error {
	return func(_ context.Context, r *run, a []string) error {
		return r.at(a[0], func(n *sandbox.Node) error { return do(r.lab.Volumes[n]) })
	}
}
