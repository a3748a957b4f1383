package testbed

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// Flow selects the packets that one host sends to another. With a port, it selects only TCP packets of connections to
// that port. The side that has the port is the one that listens.
type Flow struct {
	From, To         string
	FromPort, ToPort int
}

// Quality is how bad a link is. The zero Quality drops everything.
type Quality struct {
	// Delay is added to each packet, and varies by Jitter. Packets keep their order.
	Delay, Jitter time.Duration
	// Loss is the fraction of packets that is lost, from 0 to 1.
	Loss float64
	// NoNew drops the packets that open TCP connections, as a full table of a firewall does.
	NoNew bool
	// Reject lets nothing through, and answers each TCP packet with a reset, as some firewalls do.
	Reject bool
	// Rand decides the losses and the jitter. A fixed seed makes them repeatable.
	Rand *rand.Rand
}

// Link is a network fault on some flows, which lasts until Heal.
type Link struct {
	net   *Net
	rules []*netlink.Rule
	slow  *forwarder // nil: they are cut
	// unplugged are ports of the common segment, as they were before.
	unplugged []netlink.Link
	// lasting marks the distance between two sites, which is no fault.
	lasting bool
}

// These are the priorities of the router's rules. A cut also drops packets that leave a slow link. A slow link
// replaces the distance between two sites.
const (
	preferCut  = 1000 // and up: each cut has its own priority, by which Heal finds it
	preferOut  = 2000
	preferSlow = 3000
	preferFar  = 4000
	firstTable = 10000
)

// Cut drops the packets of the flows.
func (n *Net) Cut(flows ...Flow) (*Link, error) {
	l := &Link{net: n}
	n.mu.Lock()
	n.cuts++
	own := preferCut + n.cuts%(preferOut-preferCut)
	n.mu.Unlock()
	if err := n.change(l, flows, netlink.Rule{Priority: own, Type: unix.RTN_BLACKHOLE}); err != nil {
		return nil, fmt.Errorf("cut: %w", errors.Join(err, l.Heal()))
	}
	return l, nil
}

// Slow delays and drops packets of the flows. If a flow is slowed twice, the first matching rule applies.
func (n *Net) Slow(q Quality, flows ...Flow) (*Link, error) {
	return n.forward(&Link{net: n}, preferSlow, q, flows)
}

// forward sends the flows through a forwarder, by rules of that priority.
func (n *Net) forward(l *Link, priority int, q Quality, flows []Flow) (*Link, error) {
	n.mu.Lock()
	n.next++
	number := n.number*1000 + n.next
	n.mu.Unlock()
	var err error
	if l.slow, err = newForwarder(q, number); err != nil {
		return nil, fmt.Errorf("slow: %w", err)
	}
	if err := n.change(l, flows, netlink.Rule{Priority: priority, Table: firstTable + number}); err != nil {
		return nil, fmt.Errorf("slow: %w", errors.Join(err, l.Heal()))
	}
	return l, nil
}

// change adds a rule like this one for each of the flows.
func (n *Net) change(l *Link, flows []Flow, like netlink.Rule) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.links[l] = true
	for _, f := range flows {
		from, to := n.find(f.From), n.find(f.To)
		if from == nil || to == nil {
			return fmt.Errorf("from %s to %s: no such host", f.From, f.To)
		}
		r := netlink.NewRule()
		r.Family, r.Priority, r.Table, r.Type = unix.AF_INET, like.Priority, like.Table, like.Type
		r.Src, r.Dst = only(from.addr), only(to.addr)
		if f.FromPort != 0 {
			r.Sport, r.IPProto = netlink.NewRulePortRange(uint16(f.FromPort), uint16(f.FromPort)), unix.IPPROTO_TCP
		}
		if f.ToPort != 0 {
			r.Dport, r.IPProto = netlink.NewRulePortRange(uint16(f.ToPort), uint16(f.ToPort)), unix.IPPROTO_TCP
		}
		if err := netlink.RuleAdd(r); err != nil && !errors.Is(err, unix.EEXIST) {
			return fmt.Errorf("from %s to %s: %w", f.From, f.To, err)
		}
		l.rules = append(l.rules, r)
	}
	return nil
}

// Heal undoes the change. Healing twice does nothing.
func (l *Link) Heal() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	return l.heal()
}

func (l *Link) heal() error {
	var errs []error
	for _, r := range l.rules {
		if err := netlink.RuleDel(r); err != nil && !errors.Is(err, unix.ENOENT) {
			errs = append(errs, fmt.Errorf("heal %s: %w", r, err))
		}
	}
	for _, port := range l.unplugged {
		errs = append(errs, replug(port))
	}
	l.rules, l.unplugged = nil, nil
	if l.slow != nil {
		errs = append(errs, l.slow.close())
		l.slow = nil
	}
	delete(l.net.links, l)
	return errors.Join(errs...)
}

// HealAll undoes all faults. The distance between sites stays.
func (n *Net) HealAll() error { return n.healLinks(false) }

func (n *Net) healLinks(lastingToo bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	var errs []error
	for l := range n.links {
		if lastingToo || !l.lasting {
			errs = append(errs, l.heal())
		}
	}
	return errors.Join(errs...)
}
