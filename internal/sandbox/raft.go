package sandbox

import (
	"context"
	"errors"
	"fmt"

	"github.com/pgregent/regent/dcs"
	"github.com/pgregent/regent/dcs/embedded"
)

// RaftStatus returns the Raft status of each node that answers.
func (c *Cluster) RaftStatus(ctx context.Context) ([]embedded.Status, error) {
	var addrs []string
	for _, n := range c.nodes {
		addrs = append(addrs, at(n.machine, n.raftPort))
	}
	client, err := embedded.Dial(ctx, embedded.ClientConfig{
		Addrs: addrs, Cluster: dcs.BasePath("/service", c.opt.Scope), Secret: c.secret,
	})
	if err != nil {
		return nil, fmt.Errorf("ask for raft's status: %w", err)
	}
	statuses, err := client.Status(ctx)
	if closed := client.Close(); closed != nil || len(statuses) == 0 {
		return nil, fmt.Errorf("ask for raft's status: %w", errors.Join(err, closed))
	}
	return statuses, nil
}

// RaftLeader returns the node whose agent leads raft. It fails while a witness leads.
func (c *Cluster) RaftLeader(ctx context.Context) (*Node, error) {
	name, err := c.RaftLeaderName(ctx)
	if err == nil && c.Node(name) == nil {
		err = fmt.Errorf("ask for the raft leader: %s is no node", name)
	}
	return c.Node(name), err
}

// RaftLeaderName returns the node or witness that leads raft, as most of the nodes that answer see it.
func (c *Cluster) RaftLeaderName(ctx context.Context) (string, error) {
	statuses, err := c.RaftStatus(ctx)
	if err != nil {
		return "", err
	}
	votes := map[string]int{}
	for _, s := range statuses {
		votes[s.LeaderName]++
		if s.LeaderName != "" && 2*votes[s.LeaderName] > len(statuses) {
			return s.LeaderName, nil
		}
	}
	return "", fmt.Errorf("ask for the raft leader: no majority names one among %d answers (%v)", len(statuses), votes)
}
