package raftstore

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/hashicorp/raft"
)

// callFrame asks the other node to execute a procedure. One call is under way on a
// connection at a time.
type callFrame struct {
	Procedure procedureNumber
	TimeoutMs int64
	Body      []byte
}

// replyFrame is the reply to a call. Version is the version of the image on which the reply is based.
type replyFrame struct {
	Err     error
	Version int64
	Body    []byte
}

// A lane is a class of calls with connections of its own. If heartbeats shared their connections with a burst of clients' changes,
// they would find all of them busy, and would time out while they wait for a handshake.
type lane uint8

const (
	nodeLane      lane = iota // the other work of the nodes, such as a change of an ISR
	clientLane                // the changes that clients ask for
	heartbeatLane             // heartbeats and pings, whose silence gets a node fenced or replaced
	laneCount
)

type callTarget struct {
	address raft.ServerAddress
	lane    lane
}

// callPool has the connections of one lane to one node. nodeConnections.mu guards it.
//
// A pool opens one connection at a time. A controller closes the oldest handshakes when too many are under way, so none would
// finish if each waiting call dialed for itself. A dial belongs to no call: its connection becomes idle, and the waiting calls take
// whichever connection is free first. So a slow handshake is finished even if the call that caused it has given up.
type callPool struct {
	idle      []*callConn
	changed   chan struct{} // closed and replaced when a connection becomes idle, or a dial ends
	isDialing bool
	dials     int   // how many have begun
	failed    int   // the number of the last dial that has failed, counted from 1
	failure   error // of that dial
}

type callConn struct {
	net.Conn
	in *bufio.Reader
	// readable gets the result of a read that began when the connection became idle. That read ends with the connection, or with the
	// first byte of the next reply.
	readable chan error
}

// errNotSent is wrapped by errors that mean that the other node has certainly done nothing.
var errNotSent = errors.New("not sent")

// route returns the address at which a node is reached: its own, or that of its parked connections if only those work.
func (l *nodeConnections) route(to raft.ServerAddress) raft.ServerAddress {
	if name, _ := splitAddress(to); l.isFailing(name) && l.parking.has(name) {
		return nodeAddress(raft.ServerID(name), "")
	}
	return to
}

// call runs a procedure on the node with the given address. ctx must have a deadline.
func (l *nodeConnections) call(ctx context.Context, to raft.ServerAddress, procedure procedureNumber, body []byte) (replyFrame, error) {
	return l.callDirectly(ctx, callTarget{l.route(to), nodeLane}, procedure, body)
}

// callDirectly is call in any lane, and without another route.
func (l *nodeConnections) callDirectly(ctx context.Context, to callTarget, procedure procedureNumber, body []byte) (replyFrame, error) {
	var reply replyFrame
	deadline, ok := ctx.Deadline()
	if !ok {
		return reply, fmt.Errorf("%w: a call without a deadline", errNotSent)
	}
	c, err := l.takeConn(ctx, to)
	if err != nil {
		return reply, fmt.Errorf("%w: %w", errNotSent, err)
	}
	stop := context.AfterFunc(ctx, func() { c.Close() })
	c.SetDeadline(deadline)
	err = writeMessage(c, &callFrame{Procedure: procedure, TimeoutMs: max(1, time.Until(deadline).Milliseconds()), Body: body})
	if err == nil {
		err = <-c.readable
	}
	if err == nil {
		err = readMessage(c.in, maxFrameBytes, &reply)
	}
	if !stop() || err != nil {
		c.Close()
		return reply, errors.Join(err, ctx.Err())
	}
	l.putIdle(to, c)
	return reply, nil
}

func (l *nodeConnections) poolLocked(to callTarget) *callPool {
	if l.pools[to] == nil {
		l.pools[to] = &callPool{changed: make(chan struct{})}
	}
	return l.pools[to]
}

// takeConn returns an idle connection that is still open, and waits for one if there is none. It fails with the first dial that
// has begun after the call. An earlier dial may have failed for a reason that is over.
func (l *nodeConnections) takeConn(ctx context.Context, to callTarget) (*callConn, error) {
	l.mu.Lock()
	p := l.poolLocked(to)
	earlierDials := p.dials
	l.mu.Unlock()
	for {
		c, changed, err := l.takeIdleOrDial(to, earlierDials)
		switch {
		case err != nil:
			return nil, err
		case c == nil:
			select {
			case <-changed:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case c.isReusable():
			return c, nil
		default:
			c.Close()
		}
	}
}

// takeIdleOrDial takes an idle connection. If there is none, it sees to it that a dial is under way, and returns the channel to wait on.
func (l *nodeConnections) takeIdleOrDial(to callTarget, earlierDials int) (c *callConn, changed <-chan struct{}, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.poolLocked(to)
	switch last := len(p.idle) - 1; {
	case last >= 0:
		c, p.idle = p.idle[last], p.idle[:last]
		return c, nil, nil
	case l.ended:
		return nil, nil, net.ErrClosed
	case p.failed > earlierDials:
		return nil, nil, p.failure
	case !p.isDialing:
		p.isDialing = true
		p.dials++
		go l.dialForPool(to) // the end of the store ends the attempt
	}
	return nil, p.changed, nil
}

func (l *nodeConnections) dialForPool(to callTarget) {
	conn, err := l.connect(callLink, to.address)
	var c *callConn
	if err == nil {
		c = &callConn{Conn: conn, in: bufio.NewReader(conn)}
		c.watch()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.poolLocked(to)
	p.isDialing = false
	if err != nil {
		p.failed, p.failure = p.dials, err
	} else {
		l.keepLocked(p, c)
	}
	p.wakeWaiters()
}

func (l *nodeConnections) putIdle(to callTarget, c *callConn) {
	c.watch()
	l.mu.Lock()
	defer l.mu.Unlock()
	p := l.poolLocked(to)
	l.keepLocked(p, c)
	p.wakeWaiters()
}

// keepLocked keeps as many connections as the commands of a lane can use at once, so that a burst closes and opens none.
func (l *nodeConnections) keepLocked(p *callPool, c *callConn) {
	if l.ended || len(p.idle) >= maxCommandsUnderWay {
		c.Close()
		return
	}
	p.idle = append(p.idle, c)
}

func (p *callPool) wakeWaiters() {
	close(p.changed)
	p.changed = make(chan struct{})
}

// isReusable reports whether an idle connection can be used: its session lasts, and the other end has neither closed it nor sent
// anything.
func (c *callConn) isReusable() bool {
	session, ok := c.Conn.(interface{ Expiring() bool })
	return !(ok && session.Expiring()) && len(c.readable) == 0
}

// watch reads from an idle connection in the background, so that isReusable need not wait.
func (c *callConn) watch() {
	c.SetDeadline(time.Time{})
	readable := make(chan error, 1)
	c.readable = readable
	go func() {
		_, err := c.in.Peek(1)
		readable <- err
	}()
}
