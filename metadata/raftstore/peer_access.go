package raftstore

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A node proves that it may act for the cluster when it connects to another node. But the leader dials the other controllers
// to send them the metadata, and the side that dials does not learn the identity of the side that accepts. So each node
// remembers the login with which every other node last connected to it, and sends nothing to a node whose login is no longer
// authorized. A node that accepts a Raft connection also opens one connection in the opposite direction, so that a new
// leader learns the logins of all its followers.

// peerAccess tracks the logins of the other nodes, and the connections that this node has opened to them.
type peerAccess struct {
	mu     sync.Mutex
	logins map[string]incomingConn // by the node's name; a node that has not connected yet has none
	opened map[*outgoingConn]struct{}
	shown  map[string]time.Time // by node name: when this node last connected there to show its own login
}

// incomingConn is a connection that another node has opened. Its Allowed method returns an error once that node's login is no
// longer authorized.
type incomingConn interface{ Allowed() error }

// outgoingConn is a connection to another node that is closed when that node is no longer authorized.
type outgoingConn struct {
	net.Conn
	name   string
	access *peerAccess
}

// noteLogin remembers the login of a node that has connected.
func (r *peerAccess) noteLogin(name string, conn net.Conn) {
	login, ok := conn.(incomingConn)
	if !ok {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.logins == nil {
		r.logins = map[string]incomingConn{}
	}
	r.logins[name] = login
}

var errNotAllowed = errors.New("it is no longer authorized to act as a cluster node")

// checkAllowed returns an error if a node may no longer act for the cluster.
func (r *peerAccess) checkAllowed(name string) error {
	r.mu.Lock()
	login := r.logins[name]
	r.mu.Unlock()
	if login == nil {
		return nil
	}
	if err := login.Allowed(); err != nil {
		return fmt.Errorf("no connection to node %s: %w: %w", name, errNotAllowed, err)
	}
	return nil
}

// trackOutgoing wraps and registers a connection that this node has opened, so that recheck can close it.
func (r *peerAccess) trackOutgoing(name string, conn net.Conn) net.Conn {
	w := &outgoingConn{Conn: conn, name: name, access: r}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.opened == nil {
		r.opened = map[*outgoingConn]struct{}{}
	}
	r.opened[w] = struct{}{}
	return w
}

// Close implements net.Conn.
func (w *outgoingConn) Close() error {
	w.access.mu.Lock()
	delete(w.access.opened, w)
	w.access.mu.Unlock()
	return w.Conn.Close()
}

// Expiring reports whether the connection will be closed soon; see [Network].
func (w *outgoingConn) Expiring() bool {
	session, ok := w.Conn.(interface{ Expiring() bool })
	return ok && session.Expiring()
}

// closeUnauthorized closes the connections to nodes that may no longer act for the cluster, and returns the names of these nodes.
func (r *peerAccess) closeUnauthorized() (denied map[string]error) {
	r.mu.Lock()
	names := map[string][]*outgoingConn{}
	for w := range r.opened {
		names[w.name] = append(names[w.name], w)
	}
	r.mu.Unlock()
	denied = map[string]error{}
	for name, conns := range names {
		err := r.checkAllowed(name)
		if err == nil {
			continue
		}
		denied[name] = err
		for _, w := range conns {
			w.Conn.Close() // its owner gets an error and calls Close
		}
	}
	return denied
}

// Recheck closes the connections to nodes that may no longer act for the cluster, for example after a change of ACLs. These
// nodes receive no more metadata. Recheck does not wait for them.
func (s *Store) Recheck() {
	if s.links == nil {
		return
	}
	for name, err := range s.links.access.closeUnauthorized() {
		s.opts.Logger.Warn("a node no longer receives metadata. If it was a controller, it still counts toward the quorum: remove it from the cluster",
			"node", name, "err", err)
	}
}

// showPause is the minimum time between two connections that connectBackWithLogin makes to the same node. It is needed because a node
// that has just started opens several connections at once.
const showPause = time.Second

// mayConnectBack reports whether connectBackWithLogin may connect to the named node now, which is at most once per showPause.
func (r *peerAccess) mayConnectBack(name string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.shown == nil {
		r.shown = map[string]time.Time{}
	}
	now := time.Now()
	if now.Sub(r.shown[name]) < showPause {
		return false
	}
	r.shown[name] = now
	return true
}

// connectBackWithLogin connects back to a node that has opened a Raft connection, so that the other node learns this node's login.
func (s *Store) connectBackWithLogin(name string) {
	node := s.running.Load()
	if node == nil || !s.links.access.mayConnectBack(name) {
		return
	}
	for _, server := range node.GetConfiguration().Configuration().Servers {
		if server.ID == raft.ServerID(name) && server.Address != "" {
			s.links.wg.Go(func() {
				ctx, cancel := context.WithTimeout(s.links.ctx, helloTimeout)
				defer cancel()
				_, _ = s.sendHello(ctx, string(server.Address)) // best effort
			})
		}
	}
}
