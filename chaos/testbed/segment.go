package testbed

import (
	"errors"
	"fmt"
	"net"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
)

const (
	// SegmentDevice is each host's interface on the common segment.
	SegmentDevice = "eth1"
	// FreeAddr is an unassigned address on the segment, for use as a virtual IP.
	FreeAddr = "10.78.0.250"
)

// Segment also connects all hosts and this process to a shared segment, on which a virtual IP can move between hosts.
// The hosts' processes keep the capabilities for that. Call it before the first host is created, and for only one
// network at a time. Cuts do not affect the segment, except as Site.Cut says.
func (n *Net) Segment() error {
	const name = "segment"
	bridge := &netlink.Bridge{LinkAttrs: netlink.NewLinkAttrs()}
	bridge.Name = name
	err := netlink.LinkAdd(bridge)
	if err == nil {
		err = errors.Join(netlink.AddrAdd(bridge, &netlink.Addr{IPNet: onSegment(longest + 1)}), netlink.LinkSetUp(bridge))
	}
	if err != nil {
		return fmt.Errorf("make the common segment: %w", err)
	}
	n.segment = name
	return nil
}

func onSegment(host int) *net.IPNet {
	return &net.IPNet{IP: net.IPv4(10, 78, 0, byte(host)), Mask: net.CIDRMask(24, 32)}
}

// plug joins a host to the segment, if there is one.
func (n *Net) plug(h *Host, there *netlink.Handle) error {
	if n.segment == "" {
		return nil
	}
	number := int(h.addr.As4()[3])
	bridge, err := netlink.LinkByName(n.segment)
	if err != nil {
		return fmt.Errorf("find the common segment: %w", err)
	}
	pair := &netlink.Veth{LinkAttrs: netlink.NewLinkAttrs(), PeerName: SegmentDevice, PeerNamespace: netlink.NsFd(h.ns)}
	pair.Name, pair.MasterIndex = h.segmentPort(), bridge.Attrs().Index
	if err := netlink.LinkAdd(pair); err != nil {
		return fmt.Errorf("join the common segment: %w", err)
	}
	own, err := there.LinkByName(SegmentDevice)
	if err == nil {
		err = errors.Join(netlink.LinkSetUp(pair), there.AddrAdd(own, &netlink.Addr{IPNet: onSegment(number)}), there.LinkSetUp(own))
	}
	if err != nil {
		return fmt.Errorf("join the common segment: %w", err)
	}
	return nil
}

// segmentPort names the bridge's end of the host's wire.
func (h *Host) segmentPort() string { return fmt.Sprintf("s%d.%d", h.net.number, h.addr.As4()[3]) }

// unplug takes a host off the segment, if there is one, until the link is healed. Its interface stays up.
func (l *Link) unplug(h *Host) error {
	if l.net.segment == "" {
		return nil
	}
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	port, err := netlink.LinkByName(h.segmentPort())
	if err == nil && port.Attrs().MasterIndex != 0 {
		l.unplugged = append(l.unplugged, port)
		err = netlink.LinkSetNoMaster(port)
	}
	if err != nil {
		return fmt.Errorf("take %s off the common segment: %w", h.name, err)
	}
	return nil
}

func replug(port netlink.Link) error {
	return netlink.LinkSetMasterByIndex(port, port.Attrs().MasterIndex)
}

// Has reports whether the host has an address now.
func (h *Host) Has(addr string) (bool, error) {
	there, err := netlink.NewHandleAt(netns.NsHandle(h.ns))
	if err != nil {
		return false, fmt.Errorf("list the addresses of %s: %w", h.name, err)
	}
	defer there.Close()
	list, err := there.AddrList(nil, netlink.FAMILY_V4)
	if err != nil {
		return false, fmt.Errorf("list the addresses of %s: %w", h.name, err)
	}
	for _, a := range list {
		if a.IP.String() == addr {
			return true, nil
		}
	}
	return false, nil
}
