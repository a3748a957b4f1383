package embedded

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pgregent/regent/internal/base/tlsconf"
)

// Every connection begins with one line in each direction, inside TLS if TLS is used:
//
//	regent/1 raft SERVER-ID      or      regent/1 rpc CLUSTER
//	ok                           or      no REASON
//
// The dialing end names its target. A raft connection names the server id, so that a node whose directory was lost is
// not mistaken for its former self, and does not vote twice. A connection that begins differently indicates that only
// one side uses TLS, and both ends can then log that.
const (
	greetingRaft = "raft"
	greetingRPC  = "rpc"

	greetingPrefix = "regent/1 "
	greetingOK     = "ok"
	greetingNo     = "no "
	greetingMax    = 400
	// greetingTime bounds the handshake at the accepting end.
	greetingTime = 5 * time.Second
)

// The reasons for "no".
const (
	reasonTLS     = "tls"     // this node uses TLS and the caller does not
	reasonPlain   = "plain"   // the caller uses TLS and this node does not
	reasonServer  = "server"  // the server id isn't this node's
	reasonCluster = "cluster" // this node belongs to another cluster
	reasonUnknown = "unknown" // not a greeting
)

// These errors explain a refused greeting to operators.
var (
	errNeedsTLS     = errors.New("the peer speaks TLS, this node plain text: give both the same cluster secret")
	errOtherServer  = errors.New("another raft server answers at that address: the node's raft directory was replaced")
	errOtherCluster = errors.New("the peer belongs to another cluster")
	errNotRegent    = errors.New("the process that listens there isn't a regent node")
)

// settingsError reports whether err will stay until an operator changes settings.
func settingsError(err error) bool {
	return slices.ContainsFunc([]error{
		tlsconf.ErrSecretDiffers, tlsconf.ErrPlain, tlsconf.ErrUntrusted, tlsconf.ErrRefused,
		errNeedsTLS, errOtherCluster, errNotRegent,
	}, func(target error) bool { return errors.Is(err, target) })
}

// bufferedConn reads through the buffer that the greeting was read with.
type bufferedConn struct {
	net.Conn
	r *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// dialPeer connects and greets. The connection has no deadline afterwards.
func dialPeer(ctx context.Context, n network, cfg *tls.Config, addr, kind, target string) (net.Conn, error) {
	conn, err := n.Dial(ctx, addr)
	if err != nil {
		return nil, fmt.Errorf("dial %s: %w", addr, err)
	}
	// When ctx ends, a deadline in the past interrupts any blocked call.
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	greeted, err := greetAsClient(ctx, conn, cfg, kind, target)
	if err == nil && stop() {
		return greeted, nil
	}
	_ = conn.Close()
	if ctxErr := ctx.Err(); ctxErr != nil {
		err = ctxErr
	}
	return nil, fmt.Errorf("greet %s: %w", addr, err)
}

func greetAsClient(ctx context.Context, conn net.Conn, cfg *tls.Config, kind, target string) (net.Conn, error) {
	if cfg != nil {
		secured, err := tlsconf.Client(ctx, conn, cfg)
		if err != nil {
			return nil, err
		}
		conn = secured
	}
	if _, err := io.WriteString(conn, greetingPrefix+kind+" "+target+"\n"); err != nil {
		return nil, tlsconf.Explain(err, cfg)
	}
	r := bufio.NewReader(conn)
	line, err := readLine(r)
	if err != nil {
		return nil, tlsconf.Explain(err, cfg)
	}
	if line == greetingOK {
		return bufferedConn{conn, r}, nil
	}
	reason, _ := strings.CutPrefix(line, greetingNo)
	return nil, refusalError(reason)
}

func refusalError(reason string) error {
	known := map[string]error{reasonTLS: errNeedsTLS, reasonServer: errOtherServer, reasonCluster: errOtherCluster}
	return cmp.Or(known[reason], errNotRegent)
}

func readLine(r *bufio.Reader) (string, error) {
	var line []byte
	for len(line) < greetingMax {
		b, err := r.ReadByte()
		if err != nil {
			return "", err
		}
		if b == '\n' {
			return string(line), nil
		}
		line = append(line, b)
	}
	return "", errNotRegent
}

// greetAsServer reads the greeting and returns the kind of connection. check returns "" if the target is this node, and
// otherwise the reason for "no".
func greetAsServer(ctx context.Context, conn net.Conn, cfg *tls.Config, check func(kind, target string) string) (net.Conn, string, error) {
	r := bufio.NewReader(conn)
	first, err := r.Peek(1)
	if err != nil {
		return nil, "", fmt.Errorf("greeting: %w", err)
	}
	isTLS := tlsconf.FirstByteIsTLS(first[0])
	conn = bufferedConn{conn, r}
	switch {
	case cfg == nil && isTLS:
		refuse(conn, reasonPlain)
		return nil, "", errNeedsTLS
	case cfg != nil && !isTLS:
		refuse(conn, reasonTLS)
		return nil, "", tlsconf.ErrPlain
	case cfg != nil:
		secured, err := tlsconf.Server(ctx, conn, cfg)
		if err != nil {
			return nil, "", err
		}
		r = bufio.NewReader(secured)
		conn = bufferedConn{secured, r}
	}
	line, err := readLine(r)
	if err != nil {
		return nil, "", fmt.Errorf("greeting: %w", tlsconf.Explain(err, cfg))
	}
	rest, ok := strings.CutPrefix(line, greetingPrefix)
	kind, target, ok2 := strings.Cut(rest, " ")
	if !ok || !ok2 {
		refuse(conn, reasonUnknown)
		return nil, "", errNotRegent
	}
	if reason := check(kind, target); reason != "" {
		refuse(conn, reason)
		return nil, "", refusalError(reason)
	}
	if _, err := io.WriteString(conn, greetingOK+"\n"); err != nil {
		return nil, "", fmt.Errorf("greeting: %w", err)
	}
	return conn, kind, nil
}

// refuse answers "no", and then drains the connection until the peer closes it. Closing with unread data would reset
// the connection, and the answer would be lost.
func refuse(conn net.Conn, reason string) {
	if _, err := io.WriteString(conn, greetingNo+reason+"\n"); err != nil {
		return
	}
	_ = conn.SetDeadline(time.Now().Add(time.Second))
	_, _ = io.CopyN(io.Discard, conn, 1<<16)
}
