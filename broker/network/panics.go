package network

import (
	"errors"
	"time"

	"github.com/barnabas-broker/barnabas/protocol/fault"
)

// ReportFault counts and logs an error that was a panic in a decoder, see [fault.Recover]. It ignores other errors.
func (s *Server) ReportFault(err error, attributes ...any) {
	var f *fault.Error
	if !errors.As(err, &f) {
		return
	}
	s.Metrics.Panics.Add(1)
	if skipped, ok := s.options.Repeats.Allow("", "panic", f.Function, time.Now()); ok {
		s.logger.With(attributes...).Error("internal error (panic)", "err", f, "stack", f.Stack, "repeated", skipped)
	}
}

// reportFault calls [Server.ReportFault] with the connection's details, for a panic caused by a client's input.
func (c *Conn) reportFault(err error) {
	c.server.ReportFault(err, "peer", c.peer.String(), "listener", c.listener.name, "connection", c.id)
}
