package network

import (
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/protocol"
)

// reportsClose is like parksRequests, and reports the end of a connection's input.
type reportsClose struct {
	parksRequests
	closed chan struct{}
}

func (h reportsClose) Connect(*Conn) ConnHandler { return h }
func (h reportsClose) Close()                    { close(h.closed) }

// sendAndEnd sends a request for each key over TCP, and calls end. It returns when the server reads no more requests.
func sendAndEnd(t *testing.T, end func(*net.TCPConn) error, keys ...int16) (reportsClose, *Server, net.Conn) {
	h := reportsClose{newParksRequests(), make(chan struct{})}
	s, address := startServer(t, h)
	conn, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(time.Minute))
	if len(keys) > 1 && rawSocket(conn.(*net.TCPConn)) == nil {
		t.Skip("only Linux reports a disconnect without a read")
	}
	for i, key := range keys {
		conn.Write(request(key, int32(i)))
	}
	if err := end(conn.(*net.TCPConn)); err != nil {
		t.Fatal(err)
	}
	<-h.closed
	return h, s, conn
}

func TestHalfClosedSocketGetsTheResponseOfAParkedRequest(t *testing.T) {
	// A request that has waited behind another one for too long is dropped. That must not cost the first request its response.
	for _, keys := range [][]int16{{protocol.KeyProduce}, {protocol.KeyProduce, protocol.KeyMetadata}} {
		h, _, conn := sendAndEnd(t, (*net.TCPConn).CloseWrite, keys...)
		correlations{}.Handle(<-h.started)
		if got, err := io.ReadAll(conn); err != nil || !slices.Equal(got, []byte{0, 0, 0, 4, 0, 0, 0, 0}) {
			t.Errorf("after the requests %v, the client reads %v: %v", keys, got, err)
		}
	}
}

// The system of a client that has closed its socket responds to the first bytes with a reset.
func TestResetEndsTheWaitForTheOtherResponses(t *testing.T) {
	h, s, _ := sendAndEnd(t, (*net.TCPConn).Close, protocol.KeyProduce, protocol.KeyProduce)
	correlations{}.Handle(<-h.started)
	testkit.Eventually(t, "the connection to close", func() bool { return s.Testing().Connections() == 0 }, testkit.Within(MaxHalfClosedWait/2))
}
