//go:build !portable

package network

import (
	"io"
	"net"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// rawSocket returns the socket under a connection, so that the server can make its own system calls on it. That has two benefits: an idle
// connection can wait for bytes without a buffer, and sendfile can send records without copying them into this process.
func rawSocket(tcp *net.TCPConn) syscall.RawConn {
	raw, _ := tcp.SyscallConn()
	return raw
}

func readSocket(fd int, b []byte) (int, error) { return unix.Read(fd, b) }

// sendMore sends b, and notifies the kernel that more data follows at once.
func sendMore(fd int, b []byte) (int, error) {
	return unix.SendmsgN(fd, b, nil, nil, unix.MSG_MORE|unix.MSG_NOSIGNAL)
}

func sendFile(to, from int, pos *int64, size int) (int, error) {
	return unix.Sendfile(to, from, pos, size)
}

// listenConfig sets the options of a listener's socket. Connections inherit them, so that they need not be set for each
// one.
func listenConfig(o *ListenerOptions) *net.ListenConfig {
	return &net.ListenConfig{KeepAlive: -1, Control: func(_, _ string, raw syscall.RawConn) error {
		return raw.Control(func(fd uintptr) {
			// The listener also works without these options.
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_KEEPALIVE, 1)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPIDLE, keepAliveSeconds)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPINTVL, keepAliveSeconds)
			_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_KEEPCNT, keepAliveProbes)
			if o.ReceiveBufferBytes > 0 {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF, o.ReceiveBufferBytes)
			}
		})
	}}
}

// setBacklog changes how many connections may wait to be accepted.
func setBacklog(l *net.TCPListener, backlog int) {
	if raw, err := l.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.Listen(int(fd), backlog) }) // a failure keeps the previous backlog
	}
}

// peek waits for the first byte of a connection and returns it, but leaves it in the socket.
func (c *Conn) peek() (byte, error) {
	if c.raw == nil { // the network of a simulation has no sockets
		return c.peekByReading()
	}
	var first [1]byte
	var n int
	var failed error
	err := c.raw.Read(func(fd uintptr) bool {
		for {
			n, _, failed = unix.Recvfrom(int(fd), first[:], unix.MSG_PEEK)
			if failed != unix.EINTR {
				return failed != unix.EAGAIN
			}
		}
	})
	switch {
	case err != nil:
		return 0, err
	case failed != nil:
		return 0, failed
	case n == 0:
		return 0, io.EOF
	}
	return first[0], nil
}

// discardArrived reads and drops the bytes that have arrived, without waiting for more. The argument is how many bytes the
// client may still send, and the first result is what remains of that allowance. The second result is true if the allowance
// is used up or the client has closed the connection.
func (c *Conn) discardArrived(most int) (left int, over bool) {
	raw, err := c.tcp.SyscallConn()
	if err != nil {
		return most, true
	}
	left = most
	var buf [2048]byte
	err = raw.Control(func(fd uintptr) {
		for !over {
			got, err := unix.Read(int(fd), buf[:])
			switch {
			case err == unix.EINTR:
			case err == unix.EAGAIN:
				return
			case err != nil || got == 0:
				over = true
			default:
				left -= got
				over = left <= 0
			}
		}
	})
	return left, over || err != nil
}

// isClosedByPeer reports whether the peer has closed or reset the connection, even if the socket still holds unread bytes.
func isClosedByPeer(tcp *net.TCPConn) bool { return hasEvent(tcp, unix.POLLRDHUP) }

// isReset reports whether the connection has failed, so that nothing can be sent either.
func isReset(tcp *net.TCPConn) bool { return hasEvent(tcp, unix.POLLHUP) }

// isReadable reports whether a read would return without waiting for the peer.
func isReadable(tcp *net.TCPConn) bool { return hasEvent(tcp, unix.POLLIN) }

// isWritable reports whether a write would begin without waiting for the peer.
func isWritable(tcp *net.TCPConn) bool { return hasEvent(tcp, unix.POLLOUT) }

// hasEvent reports whether poll(2) shows the given event for the socket. It also returns true if the socket has failed or is closed. It
// does not wait.
func hasEvent(tcp *net.TCPConn, event int16) bool {
	polled := []unix.PollFd{{Events: event}}
	err := rawSocket(tcp).Control(func(fd uintptr) {
		polled[0].Fd = int32(fd)
		_, _ = unix.Poll(polled, 0) // a failure sets no event
	})
	return err != nil || polled[0].Revents != 0
}

// receiveBufferBytes returns how much memory the kernel allows for the socket's unread bytes now, or 0 if the socket is closed.
func receiveBufferBytes(tcp *net.TCPConn) int64 {
	var bytes int
	_ = rawSocket(tcp).Control(func(fd uintptr) { bytes, _ = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVBUF) })
	return int64(bytes)
}

// unreadBytes returns how many bytes wait in the socket, or 0 if it is closed.
func unreadBytes(tcp *net.TCPConn) int64 {
	var bytes uint32
	_ = rawSocket(tcp).Control(func(fd uintptr) { bytes, _ = unix.IoctlGetUint32(int(fd), unix.SIOCINQ) })
	return int64(bytes)
}

// hasRoundTripBelow reports whether the shortest round-trip time that the kernel has measured to the peer is below the given limit.
func hasRoundTripBelow(tcp *net.TCPConn, most time.Duration) (isBelow bool) {
	_ = rawSocket(tcp).Control(func(fd uintptr) {
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		isBelow = err == nil && info.Min_rtt > 0 && time.Duration(info.Min_rtt)*time.Microsecond < most
	})
	return isBelow
}

// freezeReceiveBuffer keeps the kernel from growing the socket's buffer. Before Linux 5.14 it has no effect.
func freezeReceiveBuffer(tcp *net.TCPConn) {
	_ = rawSocket(tcp).Control(func(fd uintptr) {
		if locks, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK); err == nil {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_BUF_LOCK, locks|unix.SOCK_RCVBUF_LOCK)
		}
	})
}
