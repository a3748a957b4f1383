package embedded

import (
	"context"
	"time"

	"github.com/pgregent/regent/dcs"
)

// Servers implements dcs.Surveyor.
func (c *Client) Servers(ctx context.Context) ([]dcs.Server, error) {
	members, err := c.Members(ctx)
	out := make([]dcs.Server, len(members))
	for i, m := range members {
		out[i] = dcs.Server{Name: m.Name, Addr: m.Addr, Voter: m.Voter}
		switch {
		case m.Error != nil:
			out[i].Down = m.Error.Error()
		case m.Status.Trouble != "":
			out[i].Down = m.Status.Trouble
		case m.Status.Slow:
			out[i].Flaw = "its disk takes " + m.Status.Write.Round(time.Millisecond).String() + " for a write"
		}
	}
	return out, err
}
