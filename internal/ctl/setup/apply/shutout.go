package apply

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"

	"github.com/pgregent/regent/internal/ctl/setup/applied"
	"github.com/pgregent/regent/internal/ctl/setup/document"
	"github.com/pgregent/regent/internal/ctl/setup/onhost"
	"github.com/pgregent/regent/internal/ctl/setup/plan"
	"github.com/pgregent/regent/internal/ctl/setup/spec"
)

// A host that leaves the plan may be down, or keep a copy of its files. So the cluster changes, and not only the host: PostgreSQL
// rejects its addresses, and the passwords that it knows are replaced, except those of the applications, which would notice.

// findLeavers adds the hosts that the cluster has had, and the plan lacks, to what is pending. It lets in those that are back.
func (r *run) findLeavers(ctx context.Context, c *cluster) (err error) {
	if !c.exists() {
		return nil
	}
	p, last := c.Pending, c.record.Cluster()
	for _, h := range last.Hosts {
		_, known := c.record.Hosts[h.Name]
		if known && !slices.ContainsFunc(slices.Concat(c.Cluster.Hosts, p.Removed), h.Is) {
			p.Removed, c.leaving = append(p.Removed, h), append(c.leaving, newHost(h))
			c.leaving[len(c.leaving)-1].skipped = slices.Contains(r.Skip, h.Name)
		}
	}
	r.dialAll(ctx, c, those(c.leaving, func(h *host) bool {
		return !h.skipped && !slices.ContainsFunc(c.hosts, func(other *host) bool { return other.Address == h.Address })
	}))
	for _, old := range c.leaving {
		if leaver, was := c.asLeaver(ctx, old); was && !slices.ContainsFunc(p.ShutOut, leaver.Is) {
			p.ShutOut, p.Exposed = append(p.ShutOut, leaver), true
		}
	}
	if err := c.findFormerClients(&p); err != nil {
		return err
	}
	c.staying = c.addressesOf(c.hosts)
	for i, leaver := range p.ShutOut {
		p.ShutOut[i].Addresses = document.Without(leaver.Addresses, c.staying)
		if leaver.Client {
			c.formerClients = append(c.formerClients, &host{
				Name: leaver.Name, SSH: leaver.Name, kind: application, skipped: slices.Contains(r.Skip, leaver.Name),
			})
		}
	}
	r.dialAll(ctx, c, those(c.formerClients, func(h *host) bool { return !h.skipped }))
	if len(p.ShutOut)+len(p.Removed) > 0 || len(document.Without(c.Cluster.ShutOut, c.staying)) < len(c.Cluster.ShutOut) {
		c.pending = &p
		c.Draft, err = r.draft(c)
	}
	return err
}

// asLeaver reports whether the host has ever had the cluster's secrets. Its address may have been a mere slip.
func (c *cluster) asLeaver(ctx context.Context, old *host) (plan.Leaver, bool) {
	l := plan.Leaver{Name: old.Name}
	recorded := slices.ContainsFunc(c.record.Cluster().Hosts, old.Is)
	if recorded {
		l.Host = c.record.Hosts[old.Name]
	}
	found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", old.Address) // the passwords are replaced anyway
	for _, ip := range found {
		l.Addresses = append(l.Addresses, ip.Unmap().String())
	}
	l.Addresses = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(append(l.Addresses, old.id.Seen.Addresses...)))),
		func(address string) bool { return !net.ParseIP(address).IsGlobalUnicast() })
	return l, recorded || c.canRetire(old) || c.record.Version == 0 && old.conn == nil
}

// findFormerClients goes by the addresses, because a host may only have got another destination.
func (c *cluster) findFormerClients(p *plan.Pending) error {
	clients, last := those(c.hosts, (*host).isClient), c.record.Cluster()
	stays := func(name string, h applied.Host) bool {
		return slices.Contains(names(clients), name) || len(document.Without(h.Addresses, c.addressesOf(clients))) < len(h.Addresses)
	}
	p.ShutOut = slices.DeleteFunc(slices.Clone(p.ShutOut), func(l plan.Leaver) bool { return l.Client && stays(l.Name, l.Host) })
	for _, name := range slices.Sorted(maps.Keys(c.record.Hosts)) {
		l := plan.Leaver{Name: name, Client: true, Host: c.record.Hosts[name]}
		if !slices.Contains(slices.Concat(last.AppHosts, last.MonitoringHosts), name) || stays(name, l.Host) ||
			slices.ContainsFunc(p.ShutOut, l.Is) {
			continue
		}
		for _, h := range clients {
			if _, known := c.record.Hosts[h.Name]; !known && h.skipped {
				return fmt.Errorf("%s has left the plan, unless it is the same host as the new %s: do not skip that", name, h.Name)
			}
		}
		p.ShutOut, p.ExposedPool = append(p.ShutOut, l), p.ExposedPool || c.Cluster.Pool && slices.Contains(last.AppHosts, name)
	}
	return nil
}

func (c *cluster) addressesOf(hosts []*host) (all []string) {
	for _, h := range hosts {
		all = append(append(all, h.Address), h.id.Addresses...)
		if h.conn == nil {
			all = append(all, c.record.Hosts[h.Name].Addresses...)
		}
	}
	return all
}

// replacesPasswords reports whether a run has to do with a rotation of that kind, which takes the standby clusters along.
func (c *cluster) replacesPasswords() bool {
	return c.Cluster.StandbyOf == nil && (c.Pending.Exposed || c.OnlyPasswords && c.Round != plan.RoundDrop)
}

// whyNoRotation is empty if the passwords can be replaced now.
func (r *run) whyNoRotation() string {
	first := r.clusters[0]
	for _, c := range r.clusters {
		if absent := those(c.hosts, func(h *host) bool { return h.skipped && !h.isClient() }); len(absent) > 0 {
			return "that would lock out " + join(names(absent))
		}
	}
	if !first.OnlyPasswords && !r.Rotate && (first.Round == plan.RoundTrust || first.Round == plan.RoundSwitch) {
		return "the authority is being replaced"
	}
	return ""
}

func (r *run) shutOutSteps(c *cluster) (steps []string) {
	for _, l := range c.Pending.ShutOut {
		text := "Shut " + l.Name + " out."
		if len(l.Addresses) > 0 {
			text = "Shut " + l.Name + " out: PostgreSQL rejects " + join(l.Addresses) + ", and ends the sessions from there."
		}
		if slices.ContainsFunc(c.formerClients, func(h *host) bool { return h.Name == l.Name && h.conn != nil }) {
			text += " Its router and pool are stopped, and its files erased."
		}
		steps = append(steps, text)
	}
	if c.replacesPasswords() && r.whyNoRotation() == "" {
		steps = append(steps, "Replace the passwords superuser, replication, rest and raft, which a former host knows. Applications go on.")
	}
	return steps
}

// shutOut runs when the members that leave have been removed.
func (r *run) shutOut(ctx context.Context) error {
	first, due := r.clusters[0], false
	for _, c := range r.clusters {
		if len(c.leaving) > 0 || !c.shared {
			return nil // findDrift names what is pending
		}
		if err := r.retireClients(ctx, c); err != nil {
			return err
		}
		c.shutsOut, due = true, due || len(c.Pending.ShutOut) > 0
	}
	for begun := false; ; due = false {
		round := 0
		switch rotates := first.replacesPasswords() && r.whyNoRotation() == ""; {
		case rotates && first.OnlyPasswords && first.Round != plan.RoundDrop:
			round = first.Round + 1
		case rotates:
			round = plan.RoundTrust
		case !due:
			return r.endShutOut(ctx, begun)
		}
		begun = true
		if round == 0 {
			r.app.Println("Shutting the former hosts out.")
		} else {
			r.app.Printf("Replacing the passwords that a former host knows, round %d of 3.\n", round)
		}
		if err := r.planAndApply(ctx, round); err != nil {
			return err
		}
	}
}

func (r *run) retireClients(ctx context.Context, c *cluster) error {
	staying := c.addressesOf(those(c.hosts, (*host).isClient))
	for _, h := range c.formerClients {
		if h.conn == nil {
			r.warn(errors.Join(h.unreachable, fmt.Errorf("%s keeps its files, and with them the applications' passwords", h.Name)).Error())
		} else if slices.Equal(document.Without(h.id.Seen.Addresses, staying), h.id.Seen.Addresses) { // its alias may have changed hands
			request := onhost.Request{Verb: onhost.RetireClient, Name: c.Cluster.Name, Text: c.Cluster.ID}
			if _, err := r.step(ctx, "Erasing the files on "+h.Name+".", h, request); err != nil {
				return err
			}
		}
	}
	return nil
}

// endShutOut leaves to the first cluster's plan the passwords that a standby cluster has from there.
func (r *run) endShutOut(ctx context.Context, begun bool) error {
	for _, c := range r.clusters {
		for _, l := range c.Pending.ShutOut {
			isTaken := slices.ContainsFunc(c.hosts, func(h *host) bool { return h.id.Seen.Hostname == l.Hostname })
			if l.Client && c.Cluster.Pool && l.Hostname != "" && !isTaken {
				if _, err := r.do(ctx, c.asked, onhost.Request{Verb: onhost.ForgetPool, Name: l.Hostname}); err != nil {
					r.warn(err.Error()) // `regent list` names the pool
				}
			}
		}
		other := c.Cluster.StandbyOf
		if other != nil && c.Pending.Exposed {
			dir := filepath.Join(c.dir, other.Dir)
			if err := plan.UpdatePending(dir, func(p *plan.Pending) { p.Exposed = true }); err != nil {
				return err
			}
			c.exposedIn = "`regent apply " + other.Name + " --dir " + dir + "`"
		}
		c.Pending.ShutOut, c.Pending.Exposed = nil, c.Pending.Exposed && other == nil
		if err := plan.UpdatePending(c.dir, func(p *plan.Pending) { p.ShutOut, p.Exposed = nil, c.Pending.Exposed }); err != nil {
			return err
		}
	}
	if first := r.clusters[0]; begun && first.OnlyPasswords && r.rotated {
		r.app.Println("secrets.yml has the new passwords. Give `rest` to scripts that use the REST API, and renew your copy of the directory.")
	}
	return nil
}

// amend gives a request what this run has found out, and has yet to write.
func (c *cluster) amend(request *plan.Request) {
	request.ShutsOut = c.shutsOut
	request.Options = func(described *spec.Cluster) {
		described.ShutOut = document.Without(described.ShutOut, c.staying)
		if c.adopts != nil {
			c.adopts(described)
		}
	}
	if found := c.pending; found != nil {
		request.Pending = func(p *plan.Pending) {
			p.Removed, p.ShutOut, p.Exposed, p.ExposedPool = found.Removed, found.ShutOut, found.Exposed, found.ExposedPool
		}
	}
}
