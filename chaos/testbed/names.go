package testbed

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/vishvananda/netlink"
)

// Domain ends the names of the hosts: n1.test.
const Domain = "test"

// NameServers are two name servers on the router, which know the hosts of one Net. Cuts do not affect them.
type NameServers struct {
	net     *Net
	sockets []*net.UDPConn
	silent  atomic.Int64
	work    sync.WaitGroup
}

// ServeNames starts the name servers. Processes that start on the present hosts from now on use them and no others,
// because each host gets its own resolv.conf and nsswitch.conf; see Host.Bind. These files are written into dir.
func (n *Net) ServeNames(dir string) (_ *NameServers, err error) {
	s := &NameServers{net: n}
	defer func() {
		if err != nil {
			err = fmt.Errorf("serve names: %w", errors.Join(err, s.Close()))
		}
	}()
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return nil, err
	}
	// The setting belongs to the router's network namespace.
	if err := os.WriteFile("/proc/sys/net/ipv4/ip_unprivileged_port_start", []byte("53"), 0o644); err != nil {
		return nil, err
	}
	files := map[string]string{"nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n"}
	for i := range 2 {
		addr := n.address(longest + 2 + i)
		if err := netlink.AddrAdd(lo, &netlink.Addr{IPNet: only(addr)}); err != nil {
			return nil, err
		}
		socket, err := net.ListenUDP("udp4", net.UDPAddrFromAddrPort(netip.AddrPortFrom(addr, 53)))
		if err != nil {
			return nil, err
		}
		s.sockets = append(s.sockets, socket)
		s.work.Go(func() { s.serve(i, socket) })
		files["resolv.conf"] += "nameserver " + addr.String() + "\n"
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	for name, text := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
		for _, h := range n.hosts {
			err = errors.Join(err, h.Bind(filepath.Join(dir, name), "/etc/"+name))
		}
	}
	if err != nil {
		return nil, err
	}
	return s, nil
}

// Silence makes the first so many servers ignore all queries, and the others answer.
func (s *NameServers) Silence(servers int) { s.silent.Store(int64(servers)) }

// Close ends the servers.
func (s *NameServers) Close() (err error) {
	for _, socket := range s.sockets {
		err = errors.Join(err, socket.Close())
	}
	s.work.Wait()
	return err
}

func (s *NameServers) serve(number int, socket *net.UDPConn) {
	query := make([]byte, 512)
	for {
		n, from, err := socket.ReadFromUDPAddrPort(query)
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil || int64(number) < s.silent.Load() {
			continue
		}
		if reply := s.answer(query[:n]); reply != nil {
			_, _ = socket.WriteToUDPAddrPort(reply, from) // the client asks again
		}
	}
}

// answer returns the reply to a query with one question, in the format of RFC 1035, or nil if the query is malformed.
func (s *NameServers) answer(query []byte) []byte {
	const header, typeA, authoritative, recursive, noSuchName = 12, 1, 0x85, 0x80, 3
	var labels []string
	at := header
	for at < len(query) && query[at] != 0 && at+1+int(query[at]) < len(query) {
		labels = append(labels, string(query[at+1:at+1+int(query[at])]))
		at += 1 + int(query[at])
	}
	if at+5 > len(query) || query[at] != 0 {
		return nil
	}
	reply := append([]byte{query[0], query[1], authoritative, recursive, 0, 1, 0, 0, 0, 0, 0, 0}, query[header:at+5]...)
	name, ours := strings.CutSuffix(strings.ToLower(strings.Join(labels, ".")), "."+Domain)
	s.net.mu.Lock()
	h := s.net.find(name)
	s.net.mu.Unlock()
	switch {
	case h == nil || !ours:
		reply[3] |= noSuchName
	case binary.BigEndian.Uint16(query[at+1:]) == typeA:
		reply[7] = 1 // one answer: the name of the question, type A, class IN, no time to live, four bytes
		reply = append(append(reply, 0xc0, header, 0, typeA, 0, 1, 0, 0, 0, 0, 0, 4), h.addr.AsSlice()...)
	}
	return reply
}
