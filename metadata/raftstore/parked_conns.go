package raftstore

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// A node that is not a controller has no controller listener, so controllers cannot connect to it. Instead it opens
// connections to every controller and leaves them idle. We call these connections parked. When a controller needs a
// connection to the node, it takes a parked one and sends one byte. From then on both sides use the connection as if the
// controller had opened it.

const (
	parkedPerVoter = 4  // how many connections a node keeps parked at each controller
	maxParked      = 16 // most connections that a controller keeps per node
	parkInterval   = 200 * time.Millisecond
	parkTimeout    = 500 * time.Millisecond // how long to wait for a node to park another connection
	parkPoll       = 2 * time.Millisecond
)

// parkedConns holds the connections that other nodes have parked here.
type parkedConns struct {
	mu    sync.Mutex
	conns map[string][]net.Conn // by the node's name
}

// park keeps a connection for later.
func (p *parkedConns) park(name string, conn net.Conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.conns == nil {
		p.conns = map[string][]net.Conn{}
	}
	conns := append(p.conns[name], conn)
	if len(conns) > maxParked {
		conns[0].Close()
		conns = conns[1:]
	}
	p.conns[name] = conns
}

// take returns the newest parked connection of a node that can still be written to. If there is none, it waits for a
// moment, because the node may be about to open one.
func (p *parkedConns) take(ctx context.Context, name string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, parkTimeout)
	defer cancel()
	for {
		p.mu.Lock()
		conns := p.conns[name]
		if len(conns) == 0 {
			p.mu.Unlock()
			select {
			case <-ctx.Done():
				return nil, errors.New("node " + name + " has not opened a connection that this node can use")
			case <-time.After(parkPoll):
			}
			continue
		}
		conn := conns[len(conns)-1]
		p.conns[name] = conns[:len(conns)-1]
		p.mu.Unlock()
		conn.SetDeadline(time.Now().Add(time.Second))
		if _, err := conn.Write([]byte{1}); err == nil {
			conn.SetDeadline(time.Time{})
			return conn, nil
		}
		conn.Close()
	}
}

func (p *parkedConns) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conns := range p.conns {
		for _, conn := range conns {
			conn.Close()
		}
	}
	clear(p.conns)
}

// parkAtVoters keeps connections of this node parked at every controller until the store closes.
func (s *Store) parkAtVoters() {
	var mu sync.Mutex
	parked := map[string]int{} // by address
	taken := make(chan struct{}, 1)
	count := func(address string, change int) int {
		mu.Lock()
		defer mu.Unlock()
		parked[address] += change
		return parked[address]
	}
	for {
		more := false // more connections need to be opened
		for _, address := range s.voterAddresses() {
			if count(address, 0) >= parkedPerVoter {
				continue
			}
			more = true
			ctx, cancel := context.WithTimeout(s.links.ctx, s.opts.RequestTimeout)
			conn, _, err := s.links.dial(ctx, parkLink, raft.ServerAddress(address))
			cancel()
			if err != nil {
				more = false
				continue
			}
			if !s.links.track(conn) {
				conn.Close()
				return
			}
			count(address, 1)
			s.links.wg.Go(func() {
				_, err := conn.Read(make([]byte, 1))
				count(address, -1)
				if err != nil {
					s.links.untrack(conn)
					conn.Close()
					return
				}
				select {
				case taken <- struct{}{}:
				default:
				}
				s.links.serveIncoming(conn)
			})
		}
		if more {
			continue
		}
		select {
		case <-s.closing:
			return
		case <-taken:
		case <-time.After(parkInterval):
		}
	}
}

// voterAddresses returns the hosts and ports of the controllers that the configuration or the log names.
func (s *Store) voterAddresses() []string {
	known := map[string]bool{}
	var addresses []string
	add := func(hostPort string) {
		if hostPort != "" && !known[hostPort] {
			known[hostPort] = true
			addresses = append(addresses, hostPort)
		}
	}
	for _, v := range s.opts.Voters {
		add(v.Address)
	}
	if node := s.running.Load(); node != nil {
		for _, server := range node.GetConfiguration().Configuration().Servers {
			if server.Suffrage == raft.Voter {
				_, hostPort := splitAddress(server.Address)
				add(hostPort)
			}
		}
	}
	return addresses
}
