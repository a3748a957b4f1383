package web

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/pgregent/regent/events"
	"github.com/pgregent/regent/internal/health"
)

// Refusals say why this member would refuse the requests of the page's buttons. Each is empty if it would not.
type Refusals struct {
	// Client applies to all requests from the browser that gets the page, and Store to those that are written to the store.
	Client, Store         string
	Restart, Reinitialize string
}

// button sends a request after a confirmation, or says why that would be refused. With a Link it leads to the button on the page
// of the member that has to take the request.
type button struct {
	ID, Text, Label, Class, Link string
	Request, Body, Means         string
	Refusal                      string
}

// Pause returns the button for maintenance mode, or nil during an upgrade or restore.
func (p page) Pause() *button {
	b := button{ID: "pause", Text: "Turn automatic failover off", Class: "quiet", Request: "PATCH config", Body: `{"pause":true}`,
		Means: "Maintenance mode begins: nothing fails over until you turn it on again.", Refusal: cmp.Or(p.Refused.Client, p.Refused.Store)}
	switch {
	case p.State.Phase == events.PhaseAside:
		return nil
	case p.State.Settings.Pause:
		b.Text, b.Class, b.Body = "Turn automatic failover on", "", `{"pause":null}`
		b.Means = "Maintenance mode ends: the agents start, stop and promote again."
	}
	b.Label = b.Text
	return &b
}

func (p page) buttons(c card) (all []button) {
	if p.State.Phase == events.PhaseAside || c.Title == string(events.PhaseAside) || c.Class == "outage" {
		return nil
	}
	name, leads := string(c.Name), c.Name == p.Health.Leader
	if !leads {
		all = append(all, button{
			ID: "switchover-" + name, Text: "Switch over", Label: "Switch over to " + name, Request: "POST switchover",
			Body:    encode(map[string]events.NodeName{"leader": p.Health.Leader, "candidate": c.Name}),
			Means:   fmt.Sprintf("%s stops, and %s becomes the primary. Sessions end; no commit is lost.", p.Health.Leader, name),
			Refusal: cmp.Or(p.Refused.Client, p.Refused.Store, p.switchoverRefusal(c.Name)),
		})
	}
	own := []button{{ID: "restart-" + name, Text: "Restart", Label: "Restart " + name, Request: "POST restart",
		Means: p.restartMeans(c.Name), Refusal: p.Refused.Restart}}
	if !leads {
		own = append(own, button{ID: "reinitialize-" + name, Text: "Reinitialize", Label: "Reinitialize " + name, Class: "danger",
			Request: "POST reinitialize", Means: "The data of " + name + " is deleted, and copied again.", Refusal: p.reinitializeRefusal()})
	}
	for _, b := range own {
		if c.Name == p.State.Self {
			b.Body, b.Refusal = "{}", cmp.Or(p.Refused.Client, b.Refusal)
			all = append(all, b)
		} else if c.Link != "" {
			b.Link = c.Link + "#" + b.ID
			all = append(all, b)
		}
	}
	return all
}

func (p page) switchoverRefusal(candidate events.NodeName) string {
	if err := health.CheckSwitchover(p.Cluster, candidate); err != nil {
		return err.Error()
	}
	return ""
}

func (p page) reinitializeRefusal() string {
	if p.Refused.Reinitialize == "" && !p.leaderRuns() && p.report(p.State.Self).Answers {
		return "no leader answers from which the data could be copied"
	}
	return p.Refused.Reinitialize
}

func (p page) restartMeans(name events.NodeName) string {
	text := fmt.Sprintf("PostgreSQL on %s is restarted, and its sessions end.", name)
	if p.report(name).Primary {
		text += " It is the primary: nobody can write meanwhile."
	}
	for _, found := range p.Health.Problems {
		if found.Code == health.WouldNotStart && found.Member == name {
			text += " " + found.Finding()
		}
	}
	return text
}

// Because returns the refusal as a sentence, or "".
func (b button) Because() string {
	if b.Refusal == "" {
		return ""
	}
	return "Not possible now: " + strings.TrimSuffix(b.Refusal, ".") + "."
}
