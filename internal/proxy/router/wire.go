package router

import (
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
)

const (
	tlsHandshake    = 0x16 // the first byte with sslnegotiation=direct
	cancelCode      = 80877102
	maxFirstMessage = 5 + 1<<14 // a TLS record; PostgreSQL accepts no startup message that long
)

var errNotPostgres = errors.New("the client does not speak PostgreSQL's protocol")

// readFirst reads a client's first message: a startup message, a request for encryption, a cancel request, or a TLS record.
func readFirst(client io.Reader) ([]byte, error) {
	head := make([]byte, 8)
	if _, err := io.ReadFull(client, head); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(head)
	if head[0] == tlsHandshake {
		size = 5 + uint32(binary.BigEndian.Uint16(head[3:]))
	}
	if size < 8 || size > maxFirstMessage {
		return nil, errNotPostgres
	}
	message := append(head, make([]byte, size-8)...)
	_, err := io.ReadFull(client, message[8:])
	return message, err
}

func isCancel(first []byte) bool {
	return first[0] != tlsHandshake && binary.BigEndian.Uint32(first[4:]) == cancelCode
}

// The SQLSTATEs of the router's own errors.
const (
	cannotConnectNow   = "57P03"
	tooManyConnections = "53300"
)

// sendError answers a client's first message with an error. A client that has asked for TLS may not show its text.
func sendError(client net.Conn, code, text string) {
	e := pgproto3.ErrorResponse{Severity: "FATAL", SeverityUnlocalized: "FATAL", Code: code, Message: "regent router: " + text}
	if message, err := e.Encode(nil); err == nil && client.SetWriteDeadline(time.Now().Add(time.Second)) == nil {
		_, _ = client.Write(message) // the connection is closed either way
	}
}

// An idle session has two small buffers. A large one is borrowed while data arrives faster than it is passed on.
const smallBuffer, largeBuffer = 2 << 10, 64 << 10

var largeBuffers = sync.Pool{New: func() any { return new([largeBuffer]byte) }}

// pump passes what it reads to send, until the connection ends or send returns false. io.Copy would splice, which takes
// two more descriptors for each direction, and saves no CPU time on short messages.
func pump(from io.Reader, send func([]byte) bool) {
	pass := func(buffer []byte) (more, ok bool) {
		n, err := from.Read(buffer)
		return n == len(buffer), (n == 0 || send(buffer[:n])) && err == nil
	}
	small := make([]byte, smallBuffer)
	for more, ok := false, true; ok; {
		if !more {
			more, ok = pass(small)
			continue
		}
		large := largeBuffers.Get().(*[largeBuffer]byte)
		more, ok = pass(large[:])
		largeBuffers.Put(large)
	}
}
