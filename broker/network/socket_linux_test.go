//go:build !portable

package network

import (
	"net"
	"testing"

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
