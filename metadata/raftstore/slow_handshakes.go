package raftstore

import (
	"bufio"
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// Nodes that are starved of CPU need seconds for a TLS handshake. If each attempt were given up after the same short time, the
// attempts would be all that they do. So the time doubles after each handshake that was too slow, and a connection whose caller has
// given up is finished for the next one.

// connect opens a connection to a node. Only the end of the store cancels it.
func (l *nodeConnections) connect(kind uint8, to raft.ServerAddress) (net.Conn, error) {
	l.mu.Lock()
	timeout := pace.Backoff{First: l.dialTimeout, Max: max(l.dialTimeout, helloTimeout)}.After(1 + l.slowHandshakes[to])
	l.mu.Unlock()
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, _, err := l.dial(ctx, kind, to)

	// A machine that does not accept the connection gets no more time: its name may soon have another address.
	failure, isOpError := errors.AsType[*net.OpError](err)
	wasAccepted := !isOpError || failure.Op != "dial"
	deadline, _ := ctx.Deadline()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil && wasAccepted && !time.Now().Before(deadline) {
		l.slowHandshakes[to]++
	} else {
		delete(l.slowHandshakes, to)
	}
	return conn, err
}

// newCallConn opens a connection for calls. If ctx ends first, the connection becomes an idle one, and until then further calls
// wait for it. newCallConn returns nil without an error after such a wait.
func (l *nodeConnections) newCallConn(ctx context.Context, to raft.ServerAddress) (*callConn, error) {
	l.mu.Lock()
	abandoned := l.abandoned[to]
	l.mu.Unlock()
	if abandoned != nil {
		select {
		case <-abandoned:
			return nil, nil
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}

	type result struct {
		conn *callConn
		err  error
	}
	results, gaveUp, over := make(chan result), make(chan struct{}), make(chan struct{})
	go func() { // the end of the store ends the attempt
		defer close(over)
		var r result
		var conn net.Conn
		if conn, r.err = l.connect(callLink, to); r.err == nil {
			r.conn = &callConn{Conn: conn, in: bufio.NewReader(conn)}
		}
		select {
		case results <- r:
			return
		case <-gaveUp:
		}
		if r.err == nil {
			l.putIdle(to, r.conn)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.abandoned[to] == over {
			delete(l.abandoned, to)
		}
	}()
	select {
	case r := <-results:
		return r.conn, r.err
	case <-ctx.Done():
	}
	l.mu.Lock()
	l.abandoned[to] = over
	l.mu.Unlock()
	close(gaveUp)
	return nil, ctx.Err()
}
