package network

import (
	"io"
	"maps"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
)

func wantMillis(t *testing.T, s *Server, key int16, want [Phases]float64) {
	t.Helper()
	synctest.Wait()
	if got := s.Metrics.APIs[key].Totals("").Millis; got != want {
		t.Errorf("the phases of %s are %v, want %v", protocol.APIName(key), got, want)
	}
}

func TestPhasesOfPipelinedRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, conn := sendParked(t, protocol.KeyProduce, protocol.KeyProduce)
		started := h.takeStarted(t, 2)
		time.Sleep(time.Millisecond)
		started[0].Park(ForReplicas, OwnDeadline, nil)
		started[1].Reply(kmsg.NewPtrProduceResponse())
		time.Sleep(30 * time.Millisecond)
		started[0].Reply(kmsg.NewPtrProduceResponse())
		time.Sleep(200 * time.Millisecond)
		go io.Copy(io.Discard, conn)
		wantMillis(t, s, protocol.KeyProduce, [Phases]float64{Local: 2, Remote: 30, ResponseQueue: 30, ResponseSend: 400})
	})
}

func TestThrottleIsNoPartOfTheNextRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, _ := sendParked(t, protocol.KeyFetch, protocol.KeyHeartbeat)
		first := h.takeStarted(t, 1)[0]
		time.Sleep(500 * time.Millisecond)
		first.Conn.Mute(time.Second)
		first.ReplyNothing()
		time.Sleep(time.Second)
		h.takeStarted(t, 1)[0].ReplyNothing()
		wantMillis(t, s, protocol.KeyFetch, [Phases]float64{Remote: 500})
		wantMillis(t, s, protocol.KeyHeartbeat, [Phases]float64{})
	})
}

// reservesMemory is a Handler whose requests wait for memory.
type reservesMemory struct{ parksRequests }

func (h reservesMemory) Connect(*Conn) ConnHandler { return h }

func (reservesMemory) Handle(r *Request) {
	r.ReserveFetch(1<<20, false)
	r.ReplyNothing()
}

func TestWaitForMemoryIsQueueTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Options{Handler: reservesMemory{}, Settings: Settings{MaxConnections: 10, ConnectionsMaxIdle: -1}})
		s.Serve()
		t.Cleanup(s.Wait)
		t.Cleanup(s.Close)
		release := s.Testing().HoldMemory()
		attach(t, s, "app").Write(request(protocol.KeyFetch, 1))
		time.Sleep(70 * time.Millisecond)
		release()
		wantMillis(t, s, protocol.KeyFetch, [Phases]float64{RequestQueue: 70})
	})
}

func TestNestedErrorCodesAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, _ := sendParked(t, protocol.KeyOffsetCommit)
		partitions := []kmsg.OffsetCommitResponseTopicPartition{{ErrorCode: 3}, {}, {ErrorCode: -1}, {ErrorCode: 3}}
		h.takeStarted(t, 1)[0].Reply(&kmsg.OffsetCommitResponse{Topics: []kmsg.OffsetCommitResponseTopic{{Partitions: partitions}}})
		got := s.Metrics.APIs[protocol.KeyOffsetCommit].Totals("").Codes
		if !maps.Equal(got, map[protocol.ErrorCode]int64{-1: 1, 0: 1, 3: 2}) {
			t.Errorf("the codes are %v", got)
		}
	})
}

func TestTimesOfAYearDoNotOverflow(t *testing.T) {
	const consumers, year = 10_000, 365 * 24 * time.Hour
	m := new(Metrics)
	for range consumers {
		var f finishedRequests
		f.add(m, &Request{Outcome: Outcome{Total: year}})
		f.flushToMetrics(m)
	}
	if got := m.APIs[0].Micros.Load(); got != consumers*year.Microseconds() {
		t.Errorf("%d microseconds", got)
	}
}
