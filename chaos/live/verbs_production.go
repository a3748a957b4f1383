package live

import (
	"context"
	"errors"

	"github.com/pgregent/regent/chaos/testbed"
	"github.com/pgregent/regent/internal/sandbox"
)

// productionVerbs are faults that matter only on a large or busy database.
func productionVerbs() []Verb {
	return []Verb{
		{Form: "kill all nodes", do: killAll, Doc: "Simulates a power failure. No member sees another one die."},
		{Form: "start all agents", do: startAll, Doc: "Ends the power failure."},
		{Form: "take checkpoints during SPAN", Needs: Profile, do: takeCheckpoints,
			Doc: "Changes every page and takes a checkpoint, again and again."},
		{Form: "hang the volume of NODE", Needs: Volumes, do: onVolume((*testbed.Volume).Freeze),
			Doc: "Every write to the data directory hangs, and the writing process cannot be killed."},
		{Form: "release the volume of NODE", Needs: Volumes, do: onVolume((*testbed.Volume).Thaw), Doc: "The writes complete."},
	}
}

func killAll(c call) (err error) {
	for _, n := range c.Cluster.Nodes() {
		_, failed := n.Freeze(sandbox.Whole)
		err = errors.Join(err, failed)
	}
	for _, n := range c.Cluster.Nodes() {
		err = errors.Join(err, n.KillNode())
	}
	if err != nil || c.Profile == nil {
		return err
	}
	c.crashedCopy = true
	return c.Profile.KeepCrashed(c.names["primary"])
}

func startAll(c call) (err error) {
	c.poweredOn = c.now()
	for _, name := range memberNames(c.script.Members) {
		err = errors.Join(err, powerOn(c.ctx, c.names[name]))
	}
	return err
}

func takeCheckpoints(c call) error {
	ctx, cancel := context.WithTimeout(c.ctx, c.span)
	defer cancel()
	return c.Profile.Churn(ctx)
}

func onVolume(do func(*testbed.Volume) error) func(call) error {
	return func(c call) error {
		return do(c.Volumes[c.node])
	}
}
