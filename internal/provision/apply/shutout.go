package apply

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pgregent/regent/internal/provision/onhost"
	"github.com/pgregent/regent/internal/provision/plan"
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
		switch leaver, was := c.asLeaver(ctx, old); {
		case was && !slices.ContainsFunc(p.ShutOut, leaver.Is):
			p.ShutOut, p.Exposed = append(p.ShutOut, leaver), true
		case !was && c.record.Version == 0 && old.conn == nil: // it may have the passwords, or its address may have been a slip
			p.Exposed = true
		}
	}
	if err := c.findFormerClients(&p); err != nil {
		return err
	}
	for _, leaver := range p.ShutOut {
		if leaver.Client {
			c.formerClients = append(c.formerClients, &host{
				Name: leaver.Name, SSH: leaver.Name, kind: application, skipped: slices.Contains(r.Skip, leaver.Name),
			})
		}
	}
	r.dialAll(ctx, c, those(c.formerClients, func(h *host) bool { return !h.skipped }))
	planned := c.addressesOf(those(c.hosts, (*host).isClient))
	for _, h := range c.formerClients {
		if len(plan.Without(h.id.Seen.Addresses, planned)) < len(h.id.Seen.Addresses) {
			h.hangUp()
			h.id, h.unreachable = onhost.Identity{}, fmt.Errorf("%s now leads to a host of the plan", h.Name)
		}
	}
	c.staying = c.addressesOf(c.hosts)
	for _, h := range those(c.hosts, func(h *host) bool { return h.conn == nil && len(p.ShutOut) > 0 }) {
		c.staying = append(c.staying, lookUp(ctx, cmp.Or(h.Address, plan.Server(h.Name, "ssh").Hostname()))...)
	}
	for i, l := range p.ShutOut {
		if l.Client && len(l.Addresses) == 0 { // no run has reached it
			at := slices.Index(names(c.formerClients), l.Name)
			l.Addresses = slices.Clone(c.formerClients[at].id.Seen.Addresses)
			if ip := net.ParseIP(plan.Server(l.Name, "ssh").Hostname()); ip.IsGlobalUnicast() && len(l.Addresses) == 0 {
				l.Addresses = []string{ip.String()}
			}
			if len(l.Addresses) == 0 {
				c.unplaced = append(c.unplaced, l.Name)
			}
		}
		p.ShutOut[i].Addresses = plan.Without(l.Addresses, c.staying)
	}
	if err := c.spareClients(ctx, p.ShutOut); err != nil {
		return err
	}
	if len(p.ShutOut)+len(p.Removed) > 0 || len(plan.Without(c.Cluster.ShutOut, c.staying)) < len(c.Cluster.ShutOut) {
		c.pending = &p
		c.Draft, err = r.draft(c)
	}
	return err
}

// spareClients is for the addresses of hosts that this run doesn't find there, which may have changed hands. The plan must decide
// on one from which applications are connected.
func (c *cluster) spareClients(ctx context.Context, leavers []plan.Leaver) error {
	decided := slices.Clone(c.Cluster.ShutOut)
	for _, h := range slices.Concat(those(c.leaving, c.canRetire), c.formerClients) {
		if h.conn != nil {
			decided = slices.Concat(decided, h.id.Addresses)
		}
	}
	for i, l := range leavers {
		doubtful := plan.Without(l.Addresses, decided)
		for _, h := range those(c.helpers(), func(h *host) bool { return h.server.Down == "" && len(doubtful) > 0 }) {
			reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Clients})
			if err != nil {
				return err
			}
			inUse := plan.Without(doubtful, plan.Without(doubtful, reply.Names))
			if len(plan.Without(inUse, c.Cluster.Clients)) > 0 {
				return fmt.Errorf("%s does not answer at %s, but applications are connected from there, so that address may have changed hands. "+
					"In cluster.yml, add it to `shut_out` to reject them, or to `clients` to let them stay", l.Name, join(inUse))
			}
			leavers[i].Addresses = plan.Without(leavers[i].Addresses, inUse)
		}
	}
	return nil
}

// lookUp returns no address for a name that is unknown.
func lookUp(ctx context.Context, name string) (addresses []string) {
	found, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", name)
	for _, ip := range found {
		addresses = append(addresses, ip.Unmap().String())
	}
	return addresses
}

// asLeaver reports whether the host is known to have had the cluster's secrets.
func (c *cluster) asLeaver(ctx context.Context, old *host) (plan.Leaver, bool) {
	l := plan.Leaver{Name: old.Name}
	recorded := slices.ContainsFunc(c.record.Cluster().Hosts, old.Is)
	if recorded {
		l.AppliedHost = c.record.Hosts[old.Name]
	}
	l.Addresses = slices.Concat(l.Addresses, lookUp(ctx, old.Address), old.id.Seen.Addresses)
	l.Addresses = slices.DeleteFunc(slices.Compact(slices.Sorted(slices.Values(l.Addresses))),
		func(address string) bool { return !net.ParseIP(address).IsGlobalUnicast() })
	known := slices.Contains(slices.Concat(c.state.Members, c.state.Servers), old.Name) &&
		!slices.ContainsFunc(c.hosts, func(h *host) bool { return h.Name == old.Name && h.hasJoined(c) })
	return l, recorded || c.canRetire(old) || c.record.Version == 0 && old.conn == nil && known
}

// findFormerClients goes by the addresses, because a host may only have got another destination.
func (c *cluster) findFormerClients(p *plan.Pending) error {
	clients, last := those(c.hosts, (*host).isClient), c.record.Cluster()
	stays := func(name string, h plan.AppliedHost) bool {
		return slices.Contains(names(clients), name) || len(plan.Without(h.Addresses, c.addressesOf(clients))) < len(h.Addresses)
	}
	p.ShutOut = slices.DeleteFunc(slices.Clone(p.ShutOut), func(l plan.Leaver) bool { return l.Client && stays(l.Name, l.AppliedHost) })
	for _, name := range slices.Sorted(maps.Keys(c.record.Hosts)) {
		l := plan.Leaver{Name: name, Client: true, AppliedHost: c.record.Hosts[name]}
		if !slices.Contains(slices.Concat(last.AppHosts, last.MonitoringHosts), name) || stays(name, l.AppliedHost) ||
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

// checkStrangers refuses to replace passwords that somebody outside the plan is seen to use.
func (r *run) checkStrangers(ctx context.Context, c *cluster) error {
	if !c.Pending.Exposed || !c.replacesPasswords() || c.shared || r.whyNoRotation() != "" || slices.Contains(r.Skip, plan.Clients) {
		return nil
	}
	var known, hostnames, strangers []string
	for _, other := range r.clusters {
		known = append(known, other.addressesOf(slices.Concat(other.hosts, other.leaving))...)
		for _, h := range other.hosts {
			hostnames = append(hostnames, h.id.Seen.Hostname, other.record.Hosts[h.Name].Hostname)
		}
		for _, l := range other.Pending.ShutOut {
			known, hostnames = append(known, l.Addresses...), append(hostnames, l.Hostname)
		}
	}
	for _, h := range those(c.helpers(), func(h *host) bool { return h.server.Down == "" }) {
		reply, err := h.ask(ctx, onhost.Request{Verb: onhost.Followers})
		if err != nil {
			return err
		}
		strangers = append(strangers, plan.Without(reply.Names, known)...)
	}
	for _, pool := range c.state.Pools {
		if hostname, _, _ := strings.Cut(pool, " "); !slices.Contains(hostnames, hostname) {
			strangers = append(strangers, "the PgBouncer on "+hostname)
		}
	}
	if len(strangers) == 0 {
		return nil
	}
	return fmt.Errorf("the new passwords would lock out %s, which the plan lacks. Keep a standby cluster's directory beside this one. "+
		"Or add --skip %s, and then give them the new `superuser`, `replication` or `rest`",
		join(slices.Compact(slices.Sorted(slices.Values(strangers)))), plan.Clients)
}

// exposure says why a former host still knows passwords after this run, or is empty.
func (r *run) exposure(c *cluster) string {
	if other := c.Cluster.StandbyOf; other != nil && c == r.clusters[0] {
		dir := filepath.Join(c.dir, other.Dir)
		if _, _, p, _ := plan.Progress(dir); p.Exposed { // the draft has read that directory
			return "a former host knows the passwords of both clusters. To replace them, run `regent apply " + other.Name + " --dir " + dir + "`."
		}
	}
	if why := r.whyNoRotation(); c.replacesPasswords() && why != "" {
		return "the passwords that a former host knows are not replaced yet, because " + why + "."
	}
	return ""
}

func (r *run) shutOutSteps(c *cluster) (steps []string) {
	for _, l := range c.Pending.ShutOut {
		text := "Take " + l.Name + " out of the cluster."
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
	for _, h := range c.formerClients {
		if h.conn == nil {
			r.warn(errors.Join(h.unreachable, fmt.Errorf("%s keeps its files, and with them the applications' passwords", h.Name)).Error())
		} else {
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
	request.Options = func(described *plan.Cluster) {
		described.ShutOut = plan.Without(described.ShutOut, c.staying)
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
