//go:build !portable

package platform

import (
	"encoding/binary"
	"errors"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// socketID is struct inet_diag_sockid of sock_diag(7). Ports and addresses are in network byte order.
type socketID struct {
	OwnPort, PeerPort       [2]byte
	OwnAddress, PeerAddress [16]byte
	Interface               uint32
	Cookie                  uint64
}

// socketQuery is a netlink message with struct inet_diag_req_v2.
type socketQuery struct {
	Header                          unix.NlMsghdr
	Family, Protocol, Extensions, _ uint8
	States                          uint32
	ID                              socketID
}

// socketInfo is struct inet_diag_msg.
type socketInfo struct {
	Family, State, Timer, Retransmits          uint8
	ID                                         socketID
	Expires, ReadQueue, WriteQueue, UID, Inode uint32
}

// PeerUser returns the id of the user who has opened the other end of a TCP connection. The error is [ErrNoLocalPeer] if that end is not on
// this machine, and [ErrPeerClosed] if the system no longer knows its user.
func PeerUser(own, peer netip.AddrPort) (uid int, err error) {
	info, err := findSocket(peer, own)
	switch {
	case errors.Is(err, unix.ENOENT):
		return 0, ErrNoLocalPeer
	case err != nil:
		return 0, err
	case info.State == unix.BPF_TCP_LISTEN:
		// Without a connected socket, the kernel returns one that listens on the peer's port. Its user has not opened the connection.
		return 0, ErrNoLocalPeer
	case info.Inode == 0 && info.UID == 0:
		// The kernel reports the user 0 for what remains of a closed socket. Each user could otherwise pass for root, by sending
		// a request and closing the socket before the server asks.
		return 0, ErrPeerClosed
	}
	return int(info.UID), nil
}

// TellsPeerUser reports whether [PeerUser] works. A kernel without inet_diag, or a sandbox, would report every peer as missing.
func TellsPeerUser() bool {
	l, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		return false
	}
	defer l.Close() //nolint:errcheck // it has accepted nothing
	info, err := findSocket(l.Addr().(*net.TCPAddr).AddrPort(), netip.AddrPortFrom(netip.IPv4Unspecified(), 0))
	return err == nil && int(info.UID) == os.Geteuid()
}

// findSocket asks for one socket by its addresses. Unlike a search of /proc/net/tcp, that costs the same with any number of sockets.
func findSocket(own, peer netip.AddrPort) (info socketInfo, err error) {
	q := socketQuery{Family: unix.AF_INET6, Protocol: unix.IPPROTO_TCP, States: ^uint32(0), ID: socketID{Cookie: ^uint64(0)}}
	q.Header = unix.NlMsghdr{Len: uint32(binary.Size(q)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST}
	if own.Addr().Unmap().Is4() { // this also finds an IPv6 socket with a mapped address, as Java's are
		q.Family = unix.AF_INET
	}
	binary.BigEndian.PutUint16(q.ID.OwnPort[:], own.Port())
	binary.BigEndian.PutUint16(q.ID.PeerPort[:], peer.Port())
	copy(q.ID.OwnAddress[:], own.Addr().Unmap().AsSlice())
	copy(q.ID.PeerAddress[:], peer.Addr().Unmap().AsSlice())
	request, _ := binary.Append(nil, binary.NativeEndian, q) // all fields have a fixed size

	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return info, os.NewSyscallError("socket", err)
	}
	defer unix.Close(fd) //nolint:errcheck // it holds no data
	if err := unix.Sendto(fd, request, 0, &unix.SockaddrNetlink{Family: unix.AF_NETLINK}); err != nil {
		return info, os.NewSyscallError("sendto", err)
	}
	response := make([]byte, 4<<10)
	n, _, err := unix.Recvfrom(fd, response, unix.MSG_DONTWAIT) // the kernel has responded within sendto
	if err != nil {
		return info, os.NewSyscallError("recvfrom", err)
	}
	messages, err := syscall.ParseNetlinkMessage(response[:n])
	if err != nil || len(messages) == 0 || len(messages[0].Data) < 4 {
		return info, errors.New("the response of sock_diag is malformed")
	}
	if messages[0].Header.Type == unix.NLMSG_ERROR {
		return info, os.NewSyscallError("sock_diag", syscall.Errno(-int32(binary.NativeEndian.Uint32(messages[0].Data))))
	}
	_, err = binary.Decode(messages[0].Data, binary.NativeEndian, &info)
	return info, err
}
