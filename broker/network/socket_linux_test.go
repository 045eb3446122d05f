//go:build !portable

package network

import (
	"net"
	"testing"

	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/testkit"
)

func socketPair(t *testing.T) (client net.Conn, server *net.TCPConn) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if client, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	accepted, err := l.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return client, accepted.(*net.TCPConn)
}

// A goroutine of a busy broker may not run for seconds after the bytes for it have arrived.
func TestArrivedBytesDoNotCountAsAWaitForTheClient(t *testing.T) {
	client, server := socketPair(t)
	c := &Conn{tcp: server}
	c.isReading.Store(true)
	if !c.isWaitingForClient() {
		t.Error("a read of an empty socket does not wait for the client")
	}
	client.Write([]byte{1})
	testkit.Eventually(t, "the byte to end the wait", func() bool { return !c.isWaitingForClient() })
	c.writing = true
	if c.isWaitingForClient() {
		t.Error("a write to an empty socket waits for the client")
	}
	go server.Write(make([]byte, 32<<20))
	testkit.Eventually(t, "the full socket to count as a wait", c.isWaitingForClient)
}

func TestReceiveBuffersOfNearProducersShareALimit(t *testing.T) {
	const producers = 12
	s, address := startServerWith(t, Options{Handler: correlations{}, Memory: mempool.New(smallLimit)})
	var conns []net.Conn
	for range producers {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		conns = append(conns, conn)
		for range 4 {
			call(t, conn, 900_000)
		}
	}
	var allowed int64
	s.mu.Lock()
	for c := range s.conns {
		allowed += receiveBufferBytes(c.tcp)
	}
	s.mu.Unlock()
	if most := 2 * s.receive.limitBytes; allowed > most {
		t.Errorf("the kernel allows %d bytes, want at most %d", allowed, most)
	}
	for _, conn := range conns {
		conn.Close()
	}
	testkit.Eventually(t, "the shares to be released", func() bool { return s.receive.bulk.Load() == 0 && s.receive.near.Load() == 0 })
}

func TestPoolsLeaveRoomForFullReceiveBuffers(t *testing.T) {
	const sent = 20_000
	client, server := socketPair(t)
	c := &Conn{tcp: server}
	c.server = &Server{conns: map[*Conn]struct{}{c: {}}}
	all := &c.server.receive
	all.limitBytes, all.excess = sent/4, mempool.Fixed(0)
	all.bulk.Add(1)
	c.receive.isBulk.Store(true)
	client.Write(make([]byte, sent))
	testkit.Eventually(t, "the unread bytes to be counted", func() bool {
		c.server.sweepReceiveBuffers()
		return all.excess.Held() == sent-all.limitBytes
	})
}

func TestReceiveBufferIsNeverCut(t *testing.T) {
	_, server := socketPair(t)
	server.SetReadBuffer(2 * minReceiveBuffer)
	before := receiveBufferBytes(server)
	c := &Conn{tcp: server, server: new(Server), listener: new(Listener)}
	c.markBulkSender()
	if after := receiveBufferBytes(server); after < before {
		t.Errorf("the buffer has gone from %d to %d bytes", before, after)
	}
}
