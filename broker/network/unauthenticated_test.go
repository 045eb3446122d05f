package network

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// waiting puts a connection of an address into the lists.
func waiting(u *unauthenticatedClients, l *Listener, ip string) *Conn {
	c := &Conn{server: &Server{unauthenticated: u, connections: limitsOf(Settings{}, oneListener(l.name))}, listener: l,
		peer: netip.AddrPortFrom(netip.MustParseAddr(ip), 1)}
	c.net, _ = net.Pipe()
	c.room.L = &c.mu
	u.add(c)
	c.loginClock.start()
	return c
}

func TestAStalledClientGivesItsPlaceAndABurstIsNotRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		u := newUnauthenticatedClients(1, 64<<20)
		u.limits = unauthenticatedLimits{connections: 4, connectionsPerIP: 3}
		l := &Listener{name: "A", authenticates: true}
		first := waiting(u, l, "10.0.0.1")
		time.Sleep(stalledAge / 2)
		waiting(u, l, "10.0.0.1")
		waiting(u, l, "10.0.0.1")
		here, there := netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2")
		if u.admit(t.Context(), l, here) {
			t.Fatal("a fourth of an address, and none is stalled")
		}
		if !u.admit(t.Context(), l, there) {
			t.Fatal("another address")
		}
		other := waiting(u, l, "10.0.0.2")
		began := time.Now()
		if !u.admit(t.Context(), l, there) || !first.closed || other.closed {
			t.Fatal("the oldest was to go")
		}
		if took := time.Since(began); took < stalledAge/2 || took > stalledAge {
			t.Fatalf("it went after %v", took)
		}
		last := waiting(u, l, "10.0.0.2")
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		if u.admit(ctx, l, there) {
			t.Fatal("the broker has stopped")
		}
		u.remove(last)
		u.remove(last)
		if u.count() != 3 || !u.admit(t.Context(), l, there) || u.shed.Load() != 1 || u.refused.Load() != 1 {
			t.Fatal("a place was to be free", u.count(), u.shed.Load(), u.refused.Load())
		}
	})
}

func TestAClosedSocketWithUnreadBytesLosesNoResponse(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	client, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	server, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	raw, _ := server.(*net.TCPConn).SyscallConn()
	l := &Listener{name: "A", auth: plaintext{}}
	b := &Server{handler: noRequests{}, connections: limitsOf(Settings{}, oneListener("A")), conns: map[*Conn]struct{}{}}
	c := newConn(b, l, server, 1)
	b.conns[c] = struct{}{}
	b.connections.admit("A", c.address())
	client.Write(make([]byte, 10_000))
	raw.Read(func(fd uintptr) bool { // until all of it is here
		n, _, _ := unix.Recvfrom(int(fd), make([]byte, 10_000), unix.MSG_PEEK)
		return n == 10_000
	})
	server.Write([]byte("the response"))
	c.lingeringClose()
	client.Write(make([]byte, 100))
	buf := make([]byte, 100)
	if n, err := client.Read(buf); err != nil || string(buf[:n]) != "the response" {
		t.Fatal(n, err)
	}
	if n, err := client.Read(buf); n != 0 || err == nil {
		t.Fatal("our side stays open")
	}
	client.Close()
	testkit.Eventually(t, "the connection to close", func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.closed
	})
}

func TestAddressesOfOneNetworkShareTheirConnections(t *testing.T) {
	u := newUnauthenticatedClients(1, 64<<20)
	u.limits.connectionsPerIP = 2
	l := &Listener{name: "A", authenticates: true}
	for _, address := range []string{"[2001:db8::1]:1", "[2001:db8::2]:1"} {
		u.add(&Conn{listener: l, peer: netip.MustParseAddrPort(address)})
	}
	if u.admit(t.Context(), l, netip.MustParseAddr("2001:db8::3")) {
		t.Error("a third address of the network is let in")
	}
	if !u.admit(t.Context(), l, netip.MustParseAddr("2001:db8:0:1::1")) {
		t.Error("another network is kept out")
	}
}
