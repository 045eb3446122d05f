package raftstore

import (
	"bufio"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"reflect"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/hashicorp/raft"
)

// Network makes connections between the nodes of a cluster. The other end of each connection has been authenticated and
// authorized as a cluster node, as far as the listener requires that. A connection may have a method Expiring() bool,
// which reports whether it will be closed soon. An accepted connection may have a method Allowed() error, which returns an
// error once the other end may no longer act for the cluster; see [Store.Recheck].
type Network interface {
	// Dial connects to the node that listens at address, a host and a port.
	Dial(ctx context.Context, address string) (net.Conn, error)
	// Accept waits for the next connection that another node opens. It fails once the network
	// is closed.
	Accept() (net.Conn, error)
}

// Every connection begins with a hello message and its response. After that Raft uses it, or it carries remote procedure
// calls, or it is parked: kept idle for later use (see parked_conns.go).
const (
	linkVersion = 1

	raftLink = 1 // hashicorp/raft's NetworkTransport
	callLink = 2 // see callFrame
	parkLink = 3 // idle until the accepting node needs a connection; see parkedConns
)

const (
	maxHelloBytes = 8 << 10
	helloTimeout  = 10 * time.Second
	drainTimeout  = time.Second // how long close waits for calls that are being served
	maxIdleLinks  = 4           // idle connections of Raft that are kept for each node
	maxFrameBytes = maxCommandBytes + 1<<20
)

// hello is the first message on a connection, from the node that opens it.
type hello struct {
	Version   uint8
	Kind      uint8
	ClusterID string // empty if the sender does not know it yet
	From      string // the sender's name in Raft
	To        string // the name of the wanted node; empty accepts any node at the address
	History   string // see history.go; empty if the sender does not know it
	Address   string // the sender's host and port if it wants to vote; see Store.noteCallForOldDisk
}

// helloResponse is the response to a hello. After an error the connection is closed.
type helloResponse struct {
	Err       error
	Name      string // Raft name of the node that responds
	ClusterID string
	// InCluster is true if the node is part of a cluster, or was.
	InCluster bool
	// Inherited describes metadata from which the node could start a cluster. It is nil if there is none.
	Inherited *Inherited
	Origin    *Position // see Store.Origin
	// NewestLevel is the highest level that the node can read; see level.go.
	NewestLevel metadata.Level
	History     string // see history.go
	// IsStandalone is true while the node may found a cluster without waiting for another node.
	IsStandalone bool
}

// nodeAddress joins a node's name and its host and port. Raft uses the result as the node's address. A node whose disk was
// replaced gets a new name, so it cannot be mistaken for the node it was before.
func nodeAddress(id raft.ServerID, hostPort string) raft.ServerAddress {
	return raft.ServerAddress(string(id) + "@" + hostPort)
}

func splitAddress(a raft.ServerAddress) (name, hostPort string) {
	name, hostPort, ok := strings.Cut(string(a), "@")
	if !ok {
		return "", name
	}
	return name, hostPort
}

// nodeConnections manages this node's connections to other nodes.
type nodeConnections struct {
	network Network
	// greeting returns this node's description of itself. check returns an error if this node
	// rejects a hello.
	greeting    func() helloResponse
	check       func(hello) error
	learn       func(helloResponse)        // called for a response that rejects a hello; it may change the greeting
	met         func(name, history string) // called for each response to a hello
	address     string                     // for hello.Address
	called      func(from string)          // called for each Raft connection that another node opens
	lost        func(from string)          // called when a connection ends that another node has opened and used; must not block
	isFailing   func(name string) bool     // reports whether a voter does not respond at its own address
	serve       func(ctx context.Context, from string, c callFrame) replyFrame
	raftIn      chan net.Conn // passes accepted Raft connections to Raft's transport
	dialTimeout time.Duration // how long to wait for a node that does not accept a connection
	parking     parkedConns

	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	calls  sync.WaitGroup // incoming calls in progress

	// configured returns the address that the configuration has for a node, empty if it has none.
	configured func(name string) string

	access peerAccess

	mu    sync.Mutex
	open  map[net.Conn]struct{} // connections that this node serves; nodeConnections.close closes them
	pools map[callTarget]*callPool
	found map[string]string // by name: the address at which a node last responded
	ended bool
	// See slow_handshakes.go.
	slowHandshakes map[raft.ServerAddress]int   // how many in a row have timed out
	dropped        map[string]droppedHandshakes // by host and port
}

func newLinks(network Network) *nodeConnections {
	l := &nodeConnections{network: network, called: func(string) {}, lost: func(string) {}, raftIn: make(chan net.Conn),
		open: map[net.Conn]struct{}{}, pools: map[callTarget]*callPool{}, found: map[string]string{},
		isFailing: func(string) bool { return false }, slowHandshakes: map[raft.ServerAddress]int{}}
	l.met = func(string, string) {}
	l.dropped = map[string]droppedHandshakes{}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	return l
}

// start accepts connections until close.
func (l *nodeConnections) start() {
	l.wg.Go(func() {
		for {
			conn, err := l.network.Accept()
			if err != nil {
				return
			}
			if !l.track(conn) {
				conn.Close()
				return
			}
			l.wg.Go(func() { l.serveIncoming(conn) })
		}
	})
}

func (l *nodeConnections) track(conn net.Conn) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.ended {
		l.open[conn] = struct{}{}
	}
	return !l.ended
}

func (l *nodeConnections) untrack(conn net.Conn) {
	l.mu.Lock()
	delete(l.open, conn)
	l.mu.Unlock()
}

// close ends all connections except Raft's own. The owner of the Network closes the Network afterwards.
func (l *nodeConnections) close() {
	l.cancel()
	l.mu.Lock()
	l.ended = true
	l.mu.Unlock()
	drained := make(chan struct{})
	go func() {
		l.calls.Wait()
		close(drained)
	}()
	select {
	case <-drained:
	case <-time.After(drainTimeout):
	}
	l.mu.Lock()
	for conn := range l.open {
		conn.Close()
	}
	for _, p := range l.pools {
		for _, c := range p.idle {
			c.Close()
		}
		p.idle = nil
	}
	l.mu.Unlock()
	l.parking.close()
}

// serveIncoming serves a connection that another node has opened: it responds to the hello, and then gives the connection to Raft,
// parks it, or serves calls on it.
func (l *nodeConnections) serveIncoming(conn net.Conn) {
	defer l.untrack(conn)
	conn.SetDeadline(time.Now().Add(helloTimeout))
	var h hello
	if err := readMessage(conn, maxHelloBytes, &h); err != nil {
		conn.Close()
		return
	}
	w := l.greeting()
	w.Err = l.check(h)
	if err := writeMessage(conn, &w); err != nil || w.Err != nil {
		conn.Close()
		return
	}
	conn.SetDeadline(time.Time{})
	l.access.noteLogin(h.From, conn)
	if h.Kind == raftLink {
		l.called(h.From)
		select {
		case l.raftIn <- &watchedConn{Conn: conn, lost: func() { l.lost(h.From) }}:
		case <-l.ctx.Done():
			conn.Close()
		}
		return
	}
	if h.Kind == parkLink {
		l.parking.park(h.From, conn)
		return
	}
	defer conn.Close()
	in := bufio.NewReader(conn)
	for used := false; ; used = true {
		var c callFrame
		if readMessage(in, maxFrameBytes, &c) != nil || !l.serveOneCall(conn, h.From, c) {
			if used { // otherwise the node has only said hello
				l.lost(h.From)
			}
			return
		}
	}
}

// watchedConn is a connection that Raft serves. Raft closes it when the other node has.
type watchedConn struct {
	net.Conn
	lost func()
}

// Close implements net.Conn.
func (c *watchedConn) Close() error {
	c.lost()
	return c.Conn.Close()
}

// serveOneCall executes a call and sends the reply. It returns false if the connection cannot be used for further calls.
func (l *nodeConnections) serveOneCall(conn net.Conn, from string, c callFrame) bool {
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return false
	}
	l.calls.Add(1)
	l.mu.Unlock()
	defer l.calls.Done()
	ctx, cancel := context.WithTimeout(l.ctx, time.Duration(c.TimeoutMs)*time.Millisecond)
	defer cancel()
	reply := l.serve(ctx, from, c)
	return writeMessage(conn, &reply) == nil
}

// dial opens a connection and sends the hello message. If the other node rejects it, its reason is the error.
//
// The address in the metadata may be out of date. If most controllers have new addresses, they cannot elect the leader
// that would update the metadata. So dial also tries the address where the node last responded and the one in the
// configuration. A wrong address does no harm, because a node rejects a hello that is meant for another node.
func (l *nodeConnections) dial(ctx context.Context, kind uint8, to raft.ServerAddress) (conn net.Conn, w helloResponse, err error) {
	name, hostPort := splitAddress(to)
	addresses := l.addresses(name, hostPort)
	for i, address := range addresses {
		sentID := l.greeting().ClusterID
		conn, w, err = l.dialWithDeadlineShare(ctx, len(addresses)-i, kind, name, address)
		if err != nil && w.Err != nil {
			// The rejection is out of date if this node has another cluster id by now, from this response or from that to a parallel
			// dial. Without another try, a node that rejoins a recovered cluster would give up.
			l.learn(w)
			if l.greeting().ClusterID != sentID {
				conn, w, err = l.dialWithDeadlineShare(ctx, len(addresses)-i, kind, name, address)
			}
		}
		if err == nil {
			l.noteAddress(name, w.Name, address)
		}
		if err == nil || (w.Name != "" && w.Name == name) { // the intended node responded, so a rejection is final
			break
		}
	}
	return conn, w, err
}

// addresses returns the addresses at which to try a node: where it last responded, then the configured address, then the
// one in the metadata.
func (l *nodeConnections) addresses(name, hostPort string) []string {
	if name == "" || hostPort == "" {
		return []string{hostPort}
	}
	l.mu.Lock()
	list := []string{l.found[name]}
	l.mu.Unlock()
	for _, address := range []string{l.configured(name), hostPort} {
		if !slices.Contains(list, address) {
			list = append(list, address)
		}
	}
	return slices.DeleteFunc(list, func(address string) bool { return address == "" })
}

// noteAddress records the address at which a node has responded. asked is the node name that was dialed, or empty if
// any node was acceptable. Such an address may be shared by several nodes, so it never replaces an address that is already
// recorded.
func (l *nodeConnections) noteAddress(asked, name, address string) {
	if address == "" || strings.Contains(address, "/") { // a result of Options.Resolve is valid only for a moment
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if _, known := l.found[name]; asked != "" || !known {
		l.found[name] = address
	}
}

// dialWithDeadlineShare is like dialOnce, but if several addresses remain to be tried (shares > 1), it uses only an equal share of
// the time until ctx's deadline.
func (l *nodeConnections) dialWithDeadlineShare(ctx context.Context, shares int, kind uint8, name, hostPort string) (net.Conn, helloResponse, error) {
	if deadline, ok := ctx.Deadline(); ok && shares > 1 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(shares))
		defer cancel()
	}
	return l.dialOnce(ctx, kind, name, hostPort)
}

func (l *nodeConnections) dialOnce(ctx context.Context, kind uint8, name, hostPort string) (net.Conn, helloResponse, error) {
	if err := l.access.checkAllowed(name); err != nil {
		return nil, helloResponse{}, err
	}
	var conn net.Conn
	var err error
	if hostPort == "" {
		conn, err = l.parking.take(ctx, name)
	} else {
		conn, err = l.network.Dial(ctx, hostPort)
	}
	if err != nil {
		return nil, helloResponse{}, err
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(helloTimeout)
	}
	conn.SetDeadline(deadline)
	stop := context.AfterFunc(l.ctx, func() { conn.Close() })
	defer stop()
	us := l.greeting()
	h := hello{Version: linkVersion, Kind: kind, ClusterID: us.ClusterID, From: us.Name, To: name, History: us.History, Address: l.address}
	var w helloResponse
	if err = writeMessage(conn, &h); err == nil {
		err = readMessage(conn, maxHelloBytes, &w)
	}
	if err == nil {
		l.met(w.Name, w.History)
		err = rejectionOf(h, w)
	}
	if err != nil {
		conn.Close()
		return nil, w, err
	}
	conn.SetDeadline(time.Time{})
	return l.access.trackOutgoing(w.Name, conn), w, nil
}

// writeMessage writes a value, prefixed with its size as a uint32.
func writeMessage(w io.Writer, value any) error {
	b := appendValue(make([]byte, 4, 256), reflect.ValueOf(value).Elem())
	if len(b)-4 > maxFrameBytes {
		return errTooLarge
	}
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	_, err := w.Write(b)
	return err
}

// readMessage reads what writeMessage wrote. It grows the buffer as data arrives and does not trust the declared size.
func readMessage(r io.Reader, maxBytes int, value any) error {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return err
	}
	size := int(binary.BigEndian.Uint32(head[:]))
	if size > maxBytes {
		return fmt.Errorf("%w: %d bytes", errBadMessage, size)
	}
	var b []byte
	for len(b) < size {
		n, at := min(size-len(b), max(64<<10, len(b))), len(b)
		b = slices.Grow(b, n)[:at+n]
		if _, err := io.ReadFull(r, b[at:]); err != nil {
			return err
		}
	}
	return decodeValue(b, value)
}

// raftStream gives Raft's transport its connections. It implements raft.StreamLayer.
type raftStream struct {
	metrics *raftMetrics
	links   *nodeConnections
	address raft.ServerAddress
	closed  chan struct{}
	once    sync.Once
}

func (s *raftStream) Accept() (net.Conn, error) {
	select {
	case conn := <-s.links.raftIn:
		return conn, nil
	case <-s.closed:
		return nil, net.ErrClosed
	}
}

func (s *raftStream) Close() error {
	s.once.Do(func() { close(s.closed) })
	return nil
}

func (s *raftStream) Addr() net.Addr { return raftAddr(s.address) }

func (s *raftStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if to != s.address {
		conn, err := s.links.connect(raftLink, s.links.route(to))
		if err != nil {
			return nil, err
		}
		return countedConn{conn, s.metrics}, nil
	}
	// The node sends a message to itself; see Store.campaign.
	ctx, cancel := context.WithTimeout(s.links.ctx, timeout)
	defer cancel()
	ours, theirs := net.Pipe()
	select {
	case s.links.raftIn <- theirs:
		return ours, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

type raftAddr raft.ServerAddress

func (raftAddr) Network() string  { return "barnabas" }
func (a raftAddr) String() string { return string(a) }

// checkHello returns an error if this node rejects a hello.
func (s *Store) checkHello(h hello) error {
	us := s.selfDescription()
	switch {
	case h.Version != linkVersion:
		return protocol.Errorf(protocol.ErrUnsupportedVersion, "Node %s uses version %d of the inter-node protocol, but node %s uses version %d.",
			h.From, h.Version, us.Name, linkVersion)
	case h.ClusterID != "" && us.ClusterID != "" && h.ClusterID != us.ClusterID &&
		(!s.log.IsEmpty() || stripRecoverySuffix(h.ClusterID) != stripRecoverySuffix(us.ClusterID)):
		if stripRecoverySuffix(h.ClusterID) == stripRecoverySuffix(us.ClusterID) {
			if s.history.differs(h.History) { // --rejoin could discard one of the last copies of the metadata
				return s.otherHistoryError(h.From)
			}
			return protocol.Errorf(protocol.ErrInconsistentClusterID, "The metadata was recovered on another node, and node %s or node %s still has its own. "+
				rejoinAdvice, h.From, us.Name)
		}
		return protocol.Errorf(protocol.ErrInconsistentClusterID, "Node %s belongs to cluster %s, and node %s to cluster %s.",
			h.From, h.ClusterID, us.Name, us.ClusterID)
	case h.To != "" && h.To != us.Name:
		return protocol.Errorf(protocol.ErrBrokerNotAvailable, "The connection is meant for node %s, but this is node %s.", h.To, us.Name)
	case h.Kind != raftLink && h.Kind != callLink && h.Kind != parkLink:
		return protocol.Errorf(protocol.ErrInvalidRequest, "There are no connections of kind %d.", h.Kind)
	}
	return nil
}
