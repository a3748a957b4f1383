package testbed

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
)

func TestHostsResolveNamesUntilTheServersAreSilent(t *testing.T) {
	n := newNet(t, "a", "b")
	a, b := n.find("a"), n.find("b")
	before, _ := os.ReadFile("/etc/resolv.conf") // if it is missing, it must stay so
	servers, err := n.ServeNames(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer servers.Close()
	if after, _ := os.ReadFile("/etc/resolv.conf"); !bytes.Equal(before, after) {
		t.Errorf("this process has another resolv.conf: %s", after)
	}
	resolves := func(name string) bool {
		var out bytes.Buffer
		cmd := exec.Command("getent", "ahostsv4", name+"."+Domain+".")
		cmd.Stdout, cmd.Env = &out, []string{"RES_OPTIONS=timeout:1 attempts:1"}
		if err := a.Start(cmd); err != nil {
			t.Fatal(err)
		}
		return cmd.Wait() == nil && strings.HasPrefix(out.String(), b.Addr()+" ")
	}
	if resolves("nobody") {
		t.Error("an unknown name resolves")
	}
	for silent, want := range []bool{true, true, false} {
		servers.Silence(silent)
		if resolves(b.Name()) != want {
			t.Errorf("with %d silent servers, the name resolves: %t", silent, !want)
		}
	}
}

func TestALinkDropsOnlyNewConnections(t *testing.T) {
	n := newNet(t, "a", "b")
	addr := echo(t, n.find("b"))
	dial := func() (net.Conn, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		return n.find("a").DialContext(ctx, "tcp", addr)
	}
	open, err := dial()
	if err != nil {
		t.Fatal(err)
	}
	defer open.Close()
	if _, err := n.Slow(Quality{NoNew: true}, Flow{From: "a", To: "b"}, Flow{From: "b", To: "a"}); err != nil {
		t.Fatal(err)
	}
	if c, err := dial(); err == nil {
		t.Error("a new connection was opened", c.Close())
	}
	_, sent := open.Write([]byte("x"))
	limited := open.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := open.Read(make([]byte, 1)); errors.Join(sent, limited, err) != nil {
		t.Error("the open connection does not work:", sent, limited, err)
	}
}
