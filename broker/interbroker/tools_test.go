package interbroker

import (
	"net"
	"net/netip"
	"testing"
	"testing/synctest"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/protocol"
)

// pipedTools serves tools through one given connection.
type pipedTools struct {
	Tools
	conn net.Conn
}

func (p pipedTools) Attach(auth.Principal, netip.Addr, auth.CertificateID) (net.Conn, error) {
	return p.conn, nil
}

// The server behind Tools counts a response until it is written, so the listener must not keep a copy.
func TestUnreadResponseOfAToolStaysWithItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 100_000
		inner, server := net.Pipe()
		outer, tool := net.Pipe()
		n := &Network{opts: NetworkOptions{Tools: pipedTools{conn: inner}}}
		request := protocol.AppendRequestHeader(nil, &protocol.RequestHeader{Key: protocol.KeyDescribeACLs})
		go n.serveToolRequest(&stream{expiringConn: expiringConn{Conn: outer}}, request)
		if _, err := readFrame(server, size, nil); err != nil {
			t.Fatal(err)
		}
		written := make(chan error, 1)
		go func() { written <- writeFrame(server, make([]byte, size)) }()
		synctest.Wait()
		if len(written) > 0 {
			t.Error("the listener has read the whole response")
		}
		if response, err := readFrame(tool, size, nil); err != nil || len(response) != size {
			t.Errorf("the tool gets %d bytes, %v", len(response), err)
		}
	})
}
