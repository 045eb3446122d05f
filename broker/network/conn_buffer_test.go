package network

import (
	"encoding/binary"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
)

// largeFrame is a request of key 0 with a body of so many bytes.
func largeFrame(correlationID int32, body int) []byte {
	b := append(request(0, correlationID), make([]byte, body)...)
	binary.BigEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

func readResponse(t *testing.T, conn net.Conn, correlationID int32) {
	t.Helper()
	var response [8]byte
	if _, err := io.ReadFull(conn, response[:]); err != nil || int32(binary.BigEndian.Uint32(response[4:])) != correlationID {
		t.Fatalf("% x %v, want the response to %d", response, err, correlationID)
	}
}

// A large request for which there is no memory is not read. Small requests are still served, and the client that waits
// does not count as slow.
func TestLargeRequestsWaitForMemory(t *testing.T) {
	s, address := startServer(t, correlations{})
	s.Configure(Settings{MaxConnections: 10, MaxConnectionsPerIP: 10, MaxConnectionCreationRate: 1000, ConnectionsMaxIdle: -1})
	dial := func() net.Conn {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(time.Minute))
		return conn
	}
	pool := &s.incoming[clientWork]
	// One request leaves room only for small ones, and another has the overflow slot.
	occupy := func() (release func()) {
		shared := &incomingRequest{client: new(incomingShare)}
		inSlot := &incomingRequest{client: new(incomingShare), fullBytes: pool.memory.Max()}
		pool.grow(shared, pool.memory.Limit()-4<<20)
		pool.grow(inSlot, 1)
		return func() {
			pool.release(shared)
			pool.release(inSlot)
		}
	}
	awaitWaiting := func() {
		testkit.Eventually(t, "a request that waits for memory", func() bool {
			pool.mu.Lock()
			defer pool.mu.Unlock()
			return pool.waiting != 0
		})
	}
	release := occupy()
	large, small := dial(), dial()
	go func() {
		large.Write(request(0, 0))
		for id := range int32(3) {
			large.Write(largeFrame(1+id, 3<<20))
		}
	}()
	readResponse(t, large, 0) // a response that is ready does not wait
	awaitWaiting()
	s.Testing().Sweep(time.Hour)
	small.Write(largeFrame(0, largeRequest/2))
	readResponse(t, small, 0)
	awaitWaiting()
	release()
	for id := range int32(3) {
		readResponse(t, large, 1+id)
	}
	release = occupy()
	large.Write(largeFrame(4, 3<<20)[:largeRequest/8])
	awaitWaiting()
	large.Close()
	release()
	testkit.Eventually(t, "the connection to close and release its memory", func() bool {
		return s.Testing().Connections() <= 1 && pool.memory.Held() <= 0
	})
}
