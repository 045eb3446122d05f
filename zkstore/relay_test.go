//go:build peers

package zkstore_test

import (
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/barnabas-broker/barnabas/zkstore"
)

// opMulti is ZooKeeper's opcode for a transaction.
const opMulti = 14

// zkRequest is a request to ZooKeeper with its size.
type zkRequest []byte

func (r zkRequest) op() int32            { return int32(binary.BigEndian.Uint32(r[8:])) }
func (r zkRequest) has(text string) bool { return bytes.Contains(r, []byte(text)) }

// renewsLease reports whether a request is a transaction that begins with a check of /cluster/id.
func (r zkRequest) renewsLease() bool {
	const opCheck = 13
	return r.op() == opMulti && binary.BigEndian.Uint32(r[12:]) == opCheck && r.has("/cluster/id")
}

// continuesSession reports whether the first request of a connection has a session id.
func (r zkRequest) continuesSession() bool { return binary.BigEndian.Uint64(r[20:]) != 0 }

// relay stands between one store and ZooKeeper.
type relay struct {
	listener net.Listener
	isDown   atomic.Bool  // it refuses connections
	isSilent atomic.Bool  // it passes no request on
	accepted atomic.Int32 // counts the connections
	// If isRestored is true, the relay closes each connection that continues a session. A server that was restored from an older copy
	// does so, because the client has seen newer transactions.
	isRestored atomic.Bool
	// filter gets each request but the first of a connection, and the renewals of the lease. If it returns true, the relay sends
	// the request. Otherwise the function may send it later.
	filter atomic.Pointer[func(r zkRequest, send func()) bool]

	mu    sync.Mutex
	conns []net.Conn
}

func newRelay(t *testing.T) *relay {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return newRelayAt(t, listener)
}

func newRelayAt(t *testing.T, listener net.Listener) *relay {
	r := &relay{listener: listener}
	t.Cleanup(func() {
		listener.Close()
		r.cut()
	})
	go func() {
		for {
			in, err := listener.Accept()
			if err != nil {
				return
			}
			r.accepted.Add(1)
			go r.serve(in)
		}
	}()
	return r
}

func (r *relay) setFilter(f func(zkRequest, func()) bool) { r.filter.Store(&f) }

func (r *relay) serve(in net.Conn) {
	defer in.Close()
	out, err := net.Dial("tcp", server.Addr)
	if err != nil {
		return
	}
	defer out.Close()
	r.mu.Lock()
	r.conns = append(r.conns, in, out)
	r.mu.Unlock()
	go func() {
		io.Copy(in, out)
		in.Close()
	}()
	for isFirst := true; !r.isDown.Load(); isFirst = false {
		request := make(zkRequest, 4)
		if _, err := io.ReadFull(in, request); err != nil {
			return
		}
		request = append(request, make([]byte, binary.BigEndian.Uint32(request))...)
		if _, err := io.ReadFull(in, request[4:]); err != nil {
			return
		}
		if isFirst && r.isRestored.Load() && request.continuesSession() {
			return
		}
		if r.isSilent.Load() {
			continue
		}
		send := func() { out.Write(request) }
		filter := r.filter.Load()
		if isFirst || filter == nil || request.renewsLease() || (*filter)(request, send) {
			send()
		}
	}
}

// cut closes the present connections.
func (r *relay) cut() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, c := range r.conns {
		c.Close()
	}
	r.conns = nil
}

// newRelayedCluster returns a cluster whose brokers each have a relay, by broker id.
func newRelayedCluster(t *testing.T, brokers int32, options ...func(*zkstore.Options)) (*cluster, map[int32]*relay) {
	relays := map[int32]*relay{}
	for id := range brokers {
		relays[id+1] = newRelay(t)
	}
	options = append(options, func(o *zkstore.Options) {
		_, chroot, _ := strings.Cut(o.Connect, "/")
		o.Connect = relays[o.NodeID].listener.Addr().String() + "/" + chroot
	})
	return newCluster(t, brokers, options...), relays
}
