package raftstore

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/hashicorp/raft"

	"github.com/barnabas-broker/barnabas/internal/base/pace"
)

// Nodes that are starved of CPU need seconds for a TLS handshake. If each attempt were given up after the same short time, the
// attempts would be all that they do. So the time doubles after each handshake that was too slow, and a connection whose caller has
// given up is finished for the next one; see callPool.
//
// A controller closes the oldest handshakes when too many are under way, as when all brokers start at once. If each broker tried
// again at once, none would ever finish. So a broker then waits for a multiple of the time that it has lost. A controller that is
// down costs no time, and is tried as often as before.

const (
	maxDropFactor = 32
	maxDropPause  = 4 * time.Second
)

// droppedHandshakes describes the last attempts at one address, which the other end has accepted and then closed.
type droppedHandshakes struct {
	count   int // in a row
	retryAt time.Time
}

// after returns the state after one more attempt, which has lasted from began to now.
func (d droppedHandshakes) after(began, now time.Time) droppedHandshakes {
	lost := now.Sub(began)
	pause := pace.Backoff{First: lost, Max: maxDropFactor * lost}.After(d.count + 1)
	return droppedHandshakes{count: d.count + 1, retryAt: now.Add(min(pause, maxDropPause))}
}

// connect opens a connection to a node. Only the end of the store cancels it.
func (l *nodeConnections) connect(kind uint8, to raft.ServerAddress) (net.Conn, error) {
	_, hostPort := splitAddress(to)
	l.mu.Lock()
	retryAt := l.dropped[hostPort].retryAt
	timeout := pace.Backoff{First: l.dialTimeout, Max: max(l.dialTimeout, helloTimeout)}.After(1 + l.slowHandshakes[to])
	l.mu.Unlock()
	if pause := time.Until(retryAt); pause > 0 {
		_ = pace.Sleep(l.ctx, pause) // the dial checks the context
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(l.ctx, timeout)
	defer cancel()
	conn, response, err := l.dial(ctx, kind, to)

	// A machine that does not accept the connection gets no more time: its name may soon have another address.
	failure, isOpError := errors.AsType[*net.OpError](err)
	wasAccepted := !isOpError || failure.Op != "dial"
	deadline, _ := ctx.Deadline()
	now := time.Now()
	hasNoResponse := err != nil && wasAccepted && response.Err == nil
	isLate := !now.Before(deadline)
	l.mu.Lock()
	defer l.mu.Unlock()
	if hasNoResponse && isLate {
		l.slowHandshakes[to]++
	} else {
		delete(l.slowHandshakes, to)
	}
	isController := l.address != "" // they are few, and an election must not wait
	if hasNoResponse && !isLate && !isController {
		l.dropped[hostPort] = l.dropped[hostPort].after(began, now)
	} else {
		delete(l.dropped, hostPort)
	}
	return conn, err
}
