//go:build !linux || portable

package network

import (
	"errors"
	"net"
	"os"
	"syscall"
	"time"
)

// rawSocket returns nil: on systems other than Linux the server only uses Go's net package. There an idle connection
// holds a small buffer, and records are copied from the file to the socket.
func rawSocket(*net.TCPConn) syscall.RawConn { return nil }

// These functions are for raw sockets. They are never called here.

func readSocket(int, []byte) (int, error)         { return 0, errors.ErrUnsupported }
func sendMore(int, []byte) (int, error)           { return 0, errors.ErrUnsupported }
func sendFile(int, int, *int64, int) (int, error) { return 0, errors.ErrUnsupported }

// listenConfig makes Go's net package set keep-alive on each connection. The receive buffer has the system's default size.
func listenConfig(*ListenerOptions) *net.ListenConfig {
	return &net.ListenConfig{KeepAliveConfig: net.KeepAliveConfig{
		Enable: true, Idle: keepAliveSeconds * time.Second, Interval: keepAliveSeconds * time.Second, Count: keepAliveProbes,
	}}
}

// setBacklog does nothing: the system decides how many connections may wait to be accepted.
func setBacklog(*net.TCPListener, int) {}

// peek waits for the first byte of a connection and returns it. The next read returns it again.
func (c *Conn) peek() (byte, error) { return c.peekByReading() }

// discardArrived reads and drops the bytes that have arrived, and waits a millisecond for more. The argument is how many
// bytes the client may still send, and the first result is what remains of that allowance. The second result is true if the
// allowance is used up or the client has closed the connection.
func (c *Conn) discardArrived(most int) (left int, over bool) {
	c.tcp.SetReadDeadline(time.Now().Add(time.Millisecond))
	var buf [2048]byte
	for left = most; left > 0; {
		got, err := c.tcp.Read(buf[:])
		left -= got
		if err != nil {
			return left, !errors.Is(err, os.ErrDeadlineExceeded)
		}
	}
	return left, true
}

// isClosedByPeer and isReset return false: Go's net package only notices a disconnect when it reads or writes.

func isClosedByPeer(*net.TCPConn) bool { return false }
func isReset(*net.TCPConn) bool        { return false }

// isReadable and isWritable return false: a connection that is in a read or a write counts as waiting for its client.

func isReadable(*net.TCPConn) bool { return false }
func isWritable(*net.TCPConn) bool { return false }

// These functions do nothing, so receive buffers are left to the system.

func receiveBufferBytes(*net.TCPConn) int64              { return 0 }
func unreadBytes(*net.TCPConn) int64                     { return 0 }
func hasRoundTripBelow(*net.TCPConn, time.Duration) bool { return false }
func freezeReceiveBuffer(*net.TCPConn)                   {}
