package network

import (
	"context"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
)

// runsHandler is a Handler with the APIs of parksRequests, and an Observer that counts holds.
type runsHandler struct {
	parksRequests
	handle func(*Request)
	holds  atomic.Int32
}

func (h *runsHandler) Connect(*Conn) ConnHandler  { return h }
func (h *runsHandler) Handle(r *Request)          { h.handle(r) }
func (*runsHandler) Finished(*Request, time.Time) {}
func (h *runsHandler) BeginHold()                 { h.holds.Add(1) }
func (h *runsHandler) EndHold()                   { h.holds.Add(-1) }

// sendTo starts a server inside a synctest bubble, and sends it one request.
func sendTo(t *testing.T, h *runsHandler) (*Server, net.Conn) {
	s := New(Options{Handler: h, Settings: Settings{MaxConnections: 10, ConnectionsMaxIdle: -1}})
	s.Serve()
	t.Cleanup(s.Wait)
	t.Cleanup(s.Close)
	conn := attach(t, s, "app")
	if _, err := conn.Write(request(protocol.KeyFetch, 1)); err != nil {
		t.Fatal(err)
	}
	synctest.Wait()
	return s, conn
}

func TestReasonDecidesWhenAWaitEnds(t *testing.T) {
	const deadline, event = 10 * time.Second, 2500 * time.Millisecond
	disconnect := func(_ *Server, conn net.Conn) { conn.Close() }
	fillPool := func(s *Server, _ net.Conn) { s.Memory.forceAcquire(s.Memory.Limit()) }
	disconnectLate := func(_ *Server, conn net.Conn) { time.AfterFunc(time.Minute, func() { conn.Close() }) }
	for name, tt := range map[string]struct {
		reason       Reason
		isParked     bool
		event        func(*Server, net.Conn)
		want         time.Duration
		wantsNoHolds bool
	}{
		"a change outlasts its client":              {reason: ForStore, event: disconnect, want: deadline},
		"a change keeps its memory":                 {reason: ForStore, event: fillPool, want: deadline},
		"ZooKeeper gets its time without a client":  {reason: ForZooKeeper, event: disconnect, want: deadline},
		"ZooKeeper gets more while a client waits":  {reason: ForZooKeeper, event: disconnectLate, want: 63 * time.Second},
		"a blocking proof ends with its client":     {reason: ForProof, event: disconnect, want: 3 * time.Second},
		"a blocking proof gives way":                {reason: ForProof, event: fillPool, want: 3 * time.Second},
		"a parked proof ends with its client":       {reason: ForProof, isParked: true, event: disconnect, want: event},
		"a parked proof gives way":                  {reason: ForProof, isParked: true, event: fillPool, want: 3 * time.Second},
		"a write outlasts its client":               {reason: ForReplicas, isParked: true, event: disconnect, want: deadline, wantsNoHolds: true},
		"a fetch ends with its client":              {reason: ForRecords, isParked: true, event: disconnect, want: event, wantsNoHolds: true},
		"a fetch gives way":                         {reason: ForRecords, isParked: true, event: fillPool, want: 2600 * time.Millisecond, wantsNoHolds: true},
		"a member stays although its client leaves": {reason: ForMembers, isParked: true, event: disconnect, want: deadline, wantsNoHolds: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				start, ended := time.Now(), make(chan struct{})
				h := &runsHandler{handle: func(r *Request) {
					end := func() {
						r.ReplyNothing()
						close(ended)
					}
					r.ReserveFetch(1<<20, false)
					if tt.isParked {
						r.Park(tt.reason, start.Add(deadline), end)
						return
					}
					r.Wait(tt.reason, start.Add(deadline), func(ctx context.Context) { <-ctx.Done() })
					end()
				}}
				s, conn := sendTo(t, h)
				if isHold := h.holds.Load() == 1; isHold == tt.wantsNoHolds {
					t.Errorf("%d holds have begun", h.holds.Load())
				}
				time.Sleep(event)
				tt.event(s, conn)
				<-ended
				if took := time.Since(start); took != tt.want || h.holds.Load() != 0 {
					t.Errorf("the wait ends after %v, want %v; %d holds are left", took, tt.want, h.holds.Load())
				}
			})
		})
	}
}

// The requests of a connection share one alarm.
func TestEachParkedRequestEndsAtItsOwnDeadline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const produce = protocol.KeyProduce
		h, _, _ := sendParked(t, produce, produce, produce, produce)
		started, start, ended := h.takeStarted(t, 4), time.Now(), make(chan time.Duration, 8)
		park := func(i int, d time.Duration) {
			started[i].Park(ForReplicas, start.Add(d), func() { ended <- time.Since(start) })
		}
		park(0, 9*time.Second)
		park(1, time.Second)
		park(1, 7*time.Second)
		park(2, 2*time.Second)
		park(3, 3*time.Second)
		started[2].ReplyNothing()
		time.Sleep(time.Minute)
		for _, want := range []time.Duration{3 * time.Second, 7 * time.Second, 9 * time.Second} {
			if got := <-ended; got != want {
				t.Errorf("a wait ends after %v, want %v", got, want)
			}
		}
		if len(ended) > 0 {
			t.Error("a wait has ended twice")
		}
	})
}

// A client chooses its timeout, and could keep the memory of its closed connections in use for weeks.
func TestClosedConnectionLeavesNoAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, _, conn := sendParked(t, protocol.KeyProduce)
		r := h.takeStarted(t, 1)[0]
		c := r.Conn
		r.Park(ForReplicas, time.Now().Add(time.Hour), func() {})
		conn.Close()
		synctest.Wait()
		r.ReplyNothing()
		if !c.alarmAt.IsZero() {
			t.Error("the alarm is still set")
		}
	})
}

func TestRequestWithoutAResponseClosesItsConnectionAtLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		_, _, conn := sendParked(t, protocol.KeyEndTxn)
		conn.SetDeadline(start.Add(time.Hour))
		if _, err := conn.Read(make([]byte, 1)); err != io.EOF || time.Since(start) != MaxCoordinatorWait {
			t.Errorf("%v after %v", err, time.Since(start))
		}
	})
}

func TestMemberKeepsItsMemoryOnlyWhileItsHandlerRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mayReturn := make(chan struct{})
		s, _ := sendTo(t, &runsHandler{handle: func(r *Request) {
			r.ReserveFetch(1<<20, false)
			r.Park(ForMembers, OwnDeadline, nil)
			<-mayReturn
		}})
		during := s.WorkBytes()
		close(mayReturn)
		synctest.Wait()
		if after := s.WorkBytes(); during != 1<<20 || after != 0 {
			t.Errorf("the request holds %d bytes during its handler, and %d after it", during, after)
		}
	})
}

func TestWorkClockLeavesOutEachWaitOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		worked := make(chan time.Duration, 1)
		sendTo(t, &runsHandler{handle: func(r *Request) {
			var began time.Time
			r.StartWorkClock(&began)
			time.Sleep(time.Millisecond)
			time.AfterFunc(time.Second, r.Conn.server.Testing().HoldMemory())
			r.ReserveFetch(1<<20, false)
			r.Wait(ForService, OwnDeadline, func(context.Context) {
				r.Wait(ForStore, time.Now().Add(time.Second), func(ctx context.Context) { <-ctx.Done() })
			})
			r.ReplyNothing()
			worked <- time.Since(began)
		}})
		if got := <-worked; got != time.Millisecond {
			t.Errorf("the work has taken %v", got)
		}
	})
}
