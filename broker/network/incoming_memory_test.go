package network

import (
	"encoding/binary"
	"fmt"
	"io"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/protocol"
)

// smallLimit is the memory limit of the node in these tests. They run on the clock of synctest and on pipes, so the
// bytes that a client has written are exactly those that the server has read.
const smallLimit = 70_000_000

// poolBytes is what the other pools leave for incoming requests.
const poolBytes = 8 << 20

// largestBytes is about 6 MiB.
var largestBytes = int(mempool.New(smallLimit).MaxBatchBytes())

// maxBuffers is the number of buffers of a server with much memory.
const maxBuffers = 1024

// startSmallServer starts a server without listeners. The principal "node" is another broker.
func startSmallServer(t *testing.T) *Server {
	return startServerWithPool(t, poolBytes)
}

func startServerWithPool(t *testing.T, incomingBytes int64) *Server {
	s := New(Options{Handler: correlations{}, Settings: Settings{MaxConnections: math.MaxInt32, ConnectionsMaxIdle: -1},
		Memory: mempool.New(smallLimit), IsBetweenNodes: func(s *Session, _ int16) bool { return s.Principal.Name == "node" }})
	s.incoming[clientWork].memory = mempool.Fixed(incomingBytes)
	s.Testing().SetBuffers(maxBuffers)
	s.Serve()
	t.Cleanup(func() {
		s.Close()
		s.Wait()
		for id := range s.incoming {
			if held := s.incoming[id].memory.Held(); held != 0 {
				t.Errorf("pool %d holds %d bytes after the end", id, held)
			}
		}
		if len(s.clients.of) > 0 {
			t.Errorf("%d clients are left", len(s.clients.of))
		}
	})
	return s
}

func attach(t *testing.T, s *Server, user string) net.Conn {
	conn, err := s.Attach(Represented{Principal: auth.User(user), Address: netip.MustParseAddr("127.0.0.1")})
	if err != nil {
		t.Fatal(err)
	}
	return conn
}

// stall sends all but the last byte of a request. The bytes count in held from when the server has read them until it closes
// the connection.
func stall(conn net.Conn, frame []byte, held *atomic.Int64) {
	sent := 0
	for sent < len(frame)-1 {
		n, err := conn.Write(frame[sent:min(sent+16<<10, len(frame)-1)])
		sent += n
		held.Add(int64(n))
		if err != nil {
			break
		}
	}
	io.Copy(io.Discard, conn)
	held.Add(int64(-sent))
}

// call sends a request at once, and returns how long its response took on the clock of the test.
func call(t *testing.T, conn net.Conn, body int) time.Duration {
	t.Helper()
	began := time.Now()
	go conn.Write(largeFrame(7, body))
	readResponse(t, conn, 7)
	return time.Since(began)
}

func TestStalledRequestsTakeBoundedMemory(t *testing.T) {
	const connections = 40
	for _, tt := range []struct{ body, clients, most int }{
		{500_000, connections, poolBytes},
		{500_000, 1, poolBytes / 4 * 3},
		{1_500_000, connections, poolBytes},
		{1_500_000, 1, poolBytes / 2},
	} {
		t.Run(fmt.Sprintf("%d bytes from %d clients", tt.body, tt.clients), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, frame := startSmallServer(t), largeFrame(0, tt.body)
				var held atomic.Int64
				for i := range connections {
					go stall(attach(t, s, fmt.Sprint(i%tt.clients)), frame, &held)
				}
				time.Sleep(time.Second / 2) // look between two sweeps
				for second := range 50 {
					synctest.Wait()
					if held, most := held.Load(), int64(tt.most+connections*bufferSize); held > most {
						t.Fatalf("second %d: the server holds %d bytes, want at most %d", second, held, most)
					}
					time.Sleep(time.Second)
				}
			})
		})
	}
}

// Without ACLs and a cluster secret, any client counts as a node.
func TestStalledRequestsOfNodesTakeBoundedMemoryAndDoNotBlockFollowers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const connections = 40
		s := startSmallServer(t)
		var held atomic.Int64
		for range connections {
			go stall(attach(t, s, "node"), largeFrame(0, 500_000), &held)
		}
		synctest.Wait()
		if most := s.options.Memory.MaxOf(mempool.Nodes) + connections*bufferSize; held.Load() > most {
			t.Errorf("the server holds %d bytes, want at most %d", held.Load(), most)
		}
		fetch, began := largeFrame(0, 500_000), time.Now()
		binary.BigEndian.PutUint16(fetch[4:], uint16(protocol.KeyFetch))
		if _, err := attach(t, s, "node").Write(fetch); err != nil || time.Since(began) > 0 {
			t.Errorf("the fetch of a follower: %v after %v", err, time.Since(began))
		}
	})
}

func TestStalledRequestsDoNotBlockOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, medium, large := startSmallServer(t), largeFrame(0, 500_000), largeFrame(0, 1_500_000)
		stallAll := func(user string, frames ...[]byte) {
			for _, frame := range frames {
				go stall(attach(t, s, user), frame, new(atomic.Int64))
			}
			synctest.Wait()
		}
		other := attach(t, s, "other")
		for range 10 {
			stallAll("first", medium, large)
		}
		if waited := call(t, other, 500_000) + call(t, other, 1_500_000); waited > 0 {
			t.Errorf("one client has kept another waiting for %v", waited)
		}
		for range 10 {
			stallAll("second", medium, large)
		}
		node := attach(t, s, "node")
		if waited := call(t, node, 500_000) + call(t, node, 1_500_000) + call(t, other, bufferSize/2); waited > 0 {
			t.Errorf("a broker or a small request has waited for %v", waited)
		}
		// The pool is full, but clients get the overflow slots in turn. Each of the two stalling clients may have one turn first.
		for _, body := range []int{500_000, 1_500_000, 500_000} {
			if waited := call(t, other, body); waited > 2*(maxStall+2*time.Second) {
				t.Errorf("a request of %d bytes has waited for %v", body, waited)
			}
		}
	})
}

func TestRequestWaitsForMemoryOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pool := &incomingPool{memory: mempool.Fixed(poolBytes)}
		begin := func(fullBytes, bytes int64) *incomingRequest {
			r := &incomingRequest{client: new(incomingShare), fullBytes: fullBytes}
			go pool.grow(r, bytes)
			synctest.Wait()
			return r
		}
		inSlot, filler := begin(poolBytes, 1), begin(0, poolBytes-largeRequest)
		waiter := begin(2*largeRequest, bufferSize)
		pool.release(filler)
		begin(0, poolBytes-2*largeRequest) // takes the room again
		time.AfterFunc(maxStall, func() { pool.release(inSlot) })
		if waited := pool.grow(waiter, waiter.fullBytes); waited > 0 {
			t.Errorf("the request has waited again, for %v", waited)
		}
	})
}

func TestSlowProducerGetsThrough(t *testing.T) {
	for _, body := range []int{500_000, 1_500_000, largestBytes - 100} {
		synctest.Test(t, func(t *testing.T) {
			s, frame := startServerWithPool(t, mempool.New(smallLimit).MaxOf(mempool.Incoming)), largeFrame(1, body)
			slow := attach(t, s, "slow")
			for i := range 10 { // a tenth of the request every 10 seconds, while other clients want its memory
				if _, err := slow.Write(frame[i*len(frame)/10 : (i+1)*len(frame)/10]); err != nil {
					t.Fatalf("%d bytes, part %d: %v", body, i, err)
				}
				if i == 1 {
					for j := range 8 {
						go stall(attach(t, s, fmt.Sprint(j)), frame[:min(len(frame), 4*bufferSize)], new(atomic.Int64))
						time.Sleep(time.Second)
					}
				}
				time.Sleep(10 * time.Second)
			}
			readResponse(t, slow, 1)
		})
	}
}

// Together these requests are several times the size of the pool. Some begin at the very end of a buffer.
func TestPipelinesOfLargeRequestsAreAllServed(t *testing.T) {
	for _, buffers := range []int64{maxBuffers, 0} {
		synctest.Test(t, func(t *testing.T) {
			s := startSmallServer(t)
			s.Testing().SetBuffers(buffers)
			bodies := []int{smallBufferSize - 14 - 4, 10_000, 0, bufferSize, 300_000, largeRequest - 14, largeRequest, 100}
			var frames []byte
			for id, body := range bodies {
				frames = append(frames, largeFrame(int32(id), body)...)
			}
			var clients sync.WaitGroup
			for i := range 8 {
				conn := attach(t, s, fmt.Sprint(i%3))
				go conn.Write(frames)
				clients.Go(func() {
					if _, err := io.ReadFull(conn, make([]byte, 8*len(bodies))); err != nil {
						t.Error(err)
					}
				})
			}
			clients.Wait()
			if closed := s.Metrics.SlowRequests.Load(); closed > 0 {
				t.Errorf("%d connections were closed", closed)
			}
		})
	}
}

func TestStalledRequestInTheSlotDelaysOnlyVeryLargeOnesForFiveSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSmallServer(t)
		time.Sleep(time.Second / 2) // begin between two sweeps
		go stall(attach(t, s, "stalled"), largeFrame(0, largestBytes-100)[:4*bufferSize], new(atomic.Int64))
		synctest.Wait()
		if waited := call(t, attach(t, s, "other"), 1_500_000); waited > 0 {
			t.Errorf("a request that fits has waited for %v", waited)
		}
		if waited := call(t, attach(t, s, "other"), largestBytes-100); waited <= 5*time.Second || waited > 6*time.Second {
			t.Errorf("the other request has waited for %v", waited)
		}
	})
}

func TestConnectionsShare64MiBOfBuffers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSmallServer(t)
		for range 1030 {
			// The client begins a second request, and reads no response.
			if _, err := attach(t, s, "idle").Write(append(request(0, 0), 0)); err != nil {
				t.Fatal(err)
			}
		}
		synctest.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		shared, own := 0, 0
		for c := range s.conns {
			if c.buffer != nil {
				shared += len(c.buf)
			} else {
				own += len(c.buf)
			}
		}
		if shared != 64<<20 || own != 6*4<<10 {
			t.Errorf("the connections hold %d bytes of shared buffers, and %d bytes of their own", shared, own)
		}
	})
}

// sendSteadily sends a request in 20 parts over the given time, and reads the response.
func sendSteadily(t *testing.T, conn net.Conn, frame []byte, over time.Duration) {
	for part := range slices.Chunk(frame, len(frame)/20+1) {
		time.Sleep(over / 20)
		conn.Write(part)
	}
	if _, err := io.ReadFull(conn, make([]byte, 8)); err != nil {
		t.Errorf("a steady sender has lost its connection: %v", err)
	}
}

func TestDistantProducersDoNotStallNearOnes(t *testing.T) {
	inOneGiB := mempool.New(1 << 30 / 10 * 9).MaxOf(mempool.Incoming)
	for _, tt := range []struct {
		name                    string
		pool                    int64
		sites, principals, body int
		takes                   time.Duration
	}{
		{"free node", inOneGiB, 100, 100, 600_000, 5 * time.Second},
		{"full node", poolBytes, 30, 30, 600_000, 5 * time.Second},
		{"full node and one principal", poolBytes, 30, 1, 600_000, 5 * time.Second},
		{"full node and the largest requests", poolBytes, 3, 3, largestBytes, 40 * time.Second},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s, frame, began := startServerWithPool(t, tt.pool), largeFrame(0, tt.body), time.Now()
				var sites sync.WaitGroup
				for i := range tt.sites {
					conn := attach(t, s, fmt.Sprint(i%tt.principals))
					sites.Go(func() {
						sendSteadily(t, conn, frame, tt.takes)
						sendSteadily(t, conn, frame, tt.takes)
					})
				}
				near := attach(t, s, "0")
				for range 20 {
					time.Sleep(tt.takes / 11)
					if waited := call(t, near, 100_000); waited > 0 {
						t.Errorf("the near producer has waited for %v", waited)
					}
				}
				sites.Wait()
				if took := time.Since(began); tt.pool == inOneGiB && took > 2*tt.takes {
					t.Errorf("the sites took %v", took)
				}
			})
		})
	}
}

func TestRequestPaysForTheBytesThatHaveArrived(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, sent := startSmallServer(t), 0
		conn := attach(t, s, "app")
		for part := range slices.Chunk(largeFrame(0, largestBytes)[:largestBytes], 100_000) {
			conn.Write(part)
			sent += len(part)
			synctest.Wait()
			if held := int(s.incoming[clientWork].memory.Held()); held < sent || held > 4*sent {
				t.Fatalf("%d bytes count as %d", sent, held)
			}
		}
	})
}

func TestHalfReadRequestsFinishWhenThePoolShrinks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		budget := mempool.New(smallLimit)
		s := New(Options{Handler: correlations{}, Settings: Settings{MaxConnections: math.MaxInt32, ConnectionsMaxIdle: -1}, Memory: budget})
		s.Serve()
		defer s.Wait()
		defer s.Close()
		var senders sync.WaitGroup
		for i := range 12 {
			conn := attach(t, s, fmt.Sprint(i%3))
			senders.Go(func() { sendSteadily(t, conn, largeFrame(0, (1+i)*200_000), 10*time.Second) })
		}
		go stall(attach(t, s, "stalled"), largeFrame(0, 3<<20), new(atomic.Int64))
		time.Sleep(2 * time.Second)
		budget.Account(mempool.Groups).Add(smallLimit)
		senders.Wait()
		synctest.Wait()
		if held := s.incoming[clientWork].memory.Held(); held > 0 {
			t.Errorf("the stalled request keeps %d bytes", held)
		}
	})
}
