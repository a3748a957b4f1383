package chart

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"

	"github.com/pgregent/regent/chaos/internal/kubelet"
)

func TestAnotherClustersPrimaryAtAFreedAddressBarsNoPromotion(t *testing.T) {
	c := start(t)
	c.sh(install + shortLease)
	r := c.connect(c.generatedPassword())
	gone := c.node.Pods()[2]
	r.step("a member is removed", func(*kubelet.Pod, []*kubelet.Pod) {
		c.sh(upgrade + "--set members=2")
		c.endInTime(gone)
		r.members = 2
	})
	r.awaitSynchronous()
	r.stop() // its clients take every pod for a member
	old := c.node.Pods()
	c.sh("helm install cart " + chart + " --set image=$IMAGE,members=1")
	c.Await("the other cluster has a primary", func() bool { return len(c.addresses(t.Context(), "cart")) == 1 })
	asked := c.reassign(gone.IP, c.node.Pods()[0])
	c.sh("kubectl delete pods shop-0 shop-1 --wait=false")
	c.endInTime(old...)
	c.Await("there is a primary again", func() bool {
		found := c.addresses(t.Context(), "shop")
		return len(found) == 1 && found[0] != address(old[0]) && found[0] != address(old[1])
	})
	if !asked.Load() {
		t.Error("no member has asked at the freed address")
	}
}

// reassign has a pod answer at the address of one that has ended. asked is set by the first connection.
func (c *cluster) reassign(ip string, to *kubelet.Pod) (asked *atomic.Bool) {
	c.Helper()
	asked = new(atomic.Bool)
	lo, err := netlink.LinkByName("lo")
	c.Must(err)
	addr := &netlink.Addr{IPNet: netlink.NewIPNet(net.ParseIP(ip))}
	c.Must(netlink.AddrAdd(lo, addr))
	c.Cleanup(func() { c.Must(netlink.AddrDel(lo, addr)) })
	pipe := func(to, from net.Conn) { _, _ = io.Copy(to, from); _ = to.Close() }
	for _, port := range []string{":8008", ":5432"} {
		l, err := net.Listen("tcp", ip+port)
		c.Must(err)
		c.background(func(ctx context.Context) error {
			context.AfterFunc(ctx, func() { _ = l.Close() })
			for {
				client, err := l.Accept()
				if err != nil {
					return err
				}
				asked.Store(true)
				server, err := net.Dial("tcp", to.IP+port)
				if err != nil {
					return err
				}
				go pipe(client, server)
				go pipe(server, client)
			}
		})
	}
	return asked
}
