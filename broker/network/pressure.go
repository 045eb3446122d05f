package network

import (
	"net"
	"net/netip"
)

// Pressure describes how much a server's limits are affecting connections.
type Pressure struct {
	Refused     int64      // connections that a limit has refused since the start
	LastRefused netip.Addr // the address of the last refused connection
	// Unread counts the connections that the server has closed because memory for responses ran short while clients were not reading their
	// responses. It is a total since the start.
	Unread     int64
	LastUnread *Session // the session of the last such connection; nil if there is none
	// Waiting is true if a limit is keeping a listener from accepting its next connection. The fields below are set only
	// in that case.
	Waiting           bool
	Busiest           netip.Addr // the address with the most open connections
	BusiestOpen, Open int        // the number of open connections from the address Busiest, and in total
}

// Pressure returns the current effect of the connection limits. It is safe for concurrent use.
func (s *Server) Pressure() Pressure {
	p := Pressure{Refused: s.Metrics.RefusedConnections.Load(), Unread: s.closedUnread.Load(), LastUnread: s.lastUnread.Load()}
	if last := s.lastRefused.Load(); last != nil {
		p.LastRefused = *last
	}
	l := s.connections
	l.mu.Lock()
	defer l.mu.Unlock()
	if p.Waiting = l.waiting > 0; p.Waiting {
		p.Open = l.total
		for address, open := range l.perIP {
			if open > p.BusiestOpen {
				p.Busiest, p.BusiestOpen = address, open
			}
		}
	}
	return p
}

// noteRefused counts a connection that a limit has refused.
func (s *Server) noteRefused(nc net.Conn) {
	address := peerAddr(nc)
	s.lastRefused.Store(&address)
	s.Metrics.RefusedConnections.Add(1)
}
