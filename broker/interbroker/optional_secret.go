package interbroker

import (
	"bytes"
	"context"
	"io"
	"net"
)

// acceptOptionalSecret lets a peer prove [NetworkOptions.OptionalSecret] if it begins with TLS. A first request without TLS cannot
// begin with the same byte, because that byte would give it a size of hundreds of megabytes.
func (n *Network) acceptOptionalSecret(ctx context.Context, s *stream) error {
	first := make([]byte, 1)
	if _, err := io.ReadFull(s.raw, first); err != nil {
		return err
	}
	s.Conn = &peekedConn{Conn: s.raw, all: io.MultiReader(bytes.NewReader(first), s.raw)}
	if first[0] != tlsHandshake>>16 {
		return nil
	}
	secured, err := n.handshake(ctx, s.Conn, n.opts.OptionalSecret.Config())
	if err != nil {
		return n.opts.OptionalSecret.Explain(err)
	}
	s.Conn = secured
	return nil
}

// peekedConn is a connection that returns again the bytes that have been read from it.
type peekedConn struct {
	net.Conn
	all io.Reader
}

// Read implements net.Conn.
func (c *peekedConn) Read(b []byte) (int, error) { return c.all.Read(b) }
