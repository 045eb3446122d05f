package network

import (
	"context"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowHandler is a Handler that takes several times maxStall for each request.
type slowHandler struct {
	correlations
	handled *atomic.Int64
}

func (h slowHandler) Connect(*Conn) ConnHandler { return h }

func (h slowHandler) Handle(r *Request) {
	time.Sleep(4 * maxStall)
	h.handled.Add(1)
	h.correlations.Handle(r)
}

// Together the requests are several times the size of the pool. If the broker closed a connection, its request would still be handled,
// and the producer would send it again. Every second producer closes at once, as one with acks=0 may.
func TestSlowHandlerCostsNoConnectionAndNoRequest(t *testing.T) {
	const producers = 30
	for _, body := range []int{900_000, 1_500_000} {
		synctest.Test(t, func(t *testing.T) {
			s, frame, h := startSmallServer(t), largeFrame(1, body), slowHandler{handled: new(atomic.Int64)}
			s.handler = h
			var fleet sync.WaitGroup
			for i := range producers {
				conn := attach(t, s, fmt.Sprint(i%3))
				fleet.Go(func() {
					defer conn.Close()
					_, err := conn.Write(frame)
					if err == nil && i%2 == 0 {
						_, err = io.ReadFull(conn, make([]byte, 8))
					}
					if err != nil {
						t.Errorf("%d bytes: producer %d has lost its connection: %v", body, i, err)
					}
				})
			}
			fleet.Wait()
			time.Sleep(5 * maxStall)
			if handled, closed := h.handled.Load(), s.Metrics.SlowRequests.Load(); handled != producers || closed > 0 {
				t.Errorf("%d bytes: %d requests were handled, and %d connections closed", body, handled, closed)
			}
		})
	}
}

// The reading goroutine blocks on an earlier response while the request holds the overflow slot.
func TestClientThatReadsNoResponsesLosesTheMemoryOfItsRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSmallServer(t)
		deaf := attach(t, s, "deaf")
		frame := largeFrame(0, largestBytes-100)
		deaf.Write(frame[:len(frame)/2])
		synctest.Wait()
		for _, c := range s.incoming[clientWork].connections() {
			c.mu.Lock()
			c.held = c.out.add(&Request{Conn: c, Encoded: make([]byte, maxUnsentMemory+1)})
			c.unsent = c.held
			c.mu.Unlock()
		}
		go deaf.Write(frame[len(frame)/2:])
		if waited := call(t, attach(t, s, "other"), largestBytes-100); waited > maxStall+2*time.Second {
			t.Errorf("the other request has waited for %v", waited)
		}
	})
}

// unprovenHandler is a Handler whose requests with the correlation id 1 wait for a proof that never comes.
type unprovenHandler struct{ correlations }

func (h unprovenHandler) Connect(*Conn) ConnHandler { return h }

func (h unprovenHandler) Handle(r *Request) {
	if r.CorrelationID == 1 {
		r.Wait(ForProof, time.Now().Add(5*maxStall), func(ctx context.Context) { <-ctx.Done() })
	}
	h.correlations.Handle(r)
}

func TestRequestThatWaitsForAProofGivesUpItsMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startSmallServer(t)
		s.handler = unprovenHandler{}
		attach(t, s, "unproven").Write(largeFrame(1, largestBytes-100))
		other, began := attach(t, s, "other"), time.Now()
		other.Write(largeFrame(2, largestBytes-100))
		if _, err := io.ReadFull(other, make([]byte, 8)); err != nil || time.Since(began) > maxStall+2*time.Second {
			t.Errorf("the other request has waited for %v: %v", time.Since(began), err)
		}
	})
}
