package network

import "net"

// peekByReading is peek for a connection whose first byte cannot be left in a socket. The next read returns that byte again.
func (c *Conn) peekByReading() (byte, error) {
	first := make([]byte, 1)
	if n, err := c.net.Read(first); n == 0 {
		return 0, err
	}
	c.mu.Lock()
	c.net = &peekedConn{Conn: c.net, peeked: first}
	c.mu.Unlock()
	return first[0], nil
}

// peekedConn is a connection of which some bytes have been read ahead.
type peekedConn struct {
	net.Conn
	peeked []byte
}

// Read returns the bytes that were read ahead, then new ones.
func (p *peekedConn) Read(b []byte) (int, error) {
	if len(p.peeked) > 0 {
		n := copy(b, p.peeked)
		p.peeked = p.peeked[n:]
		return n, nil
	}
	return p.Conn.Read(b)
}
