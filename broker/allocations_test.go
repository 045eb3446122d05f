package broker_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// exchange sends the same frame and reads its response, again and again, without allocating.
type exchange struct {
	conn  net.Conn
	frame []byte
	size  [4]byte
	body  []byte
}

func (x *exchange) once(tb testing.TB) []byte {
	if _, err := x.conn.Write(x.frame); err != nil {
		tb.Fatal(err)
	}
	if _, err := io.ReadFull(x.conn, x.size[:]); err != nil {
		tb.Fatal(err)
	}
	n := int(binary.BigEndian.Uint32(x.size[:]))
	if n > len(x.body) {
		x.body = make([]byte, n)
	}
	if _, err := io.ReadFull(x.conn, x.body[:n]); err != nil {
		tb.Fatal(err)
	}
	return x.body[:n]
}

// allocations returns how many objects the process allocates per exchange, averaged over many.
func (x *exchange) allocations(t *testing.T) float64 {
	t.Helper()
	x.conn.SetDeadline(time.Now().Add(time.Minute))
	for range 100 { // fill the pools
		x.once(t)
	}
	return testing.AllocsPerRun(1000, func() { x.once(t) })
}

// The allocations of a Produce or Fetch request must not depend on the number of its records, and must not grow with the
// requests before it. The figures are the limits per request.
func TestProduceAndFetchAllocateNothingPerRecord(t *testing.T) {
	if fixture.RaceDetector {
		t.Skip("pools forget under the race detector")
	}
	b := brokertest.Start(t)
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "allocations")
	for _, acks := range []int16{1, -1} {
		for _, records := range []int{1, 1000} {
			x := &exchange{conn: w.Conn, frame: w.Frame(fixture.ProduceOf("allocations", acks, fixture.RecordsOf(t, records)))}
			if got := x.allocations(t); got > allowedProduce {
				t.Errorf("a produce with acks=%d of %d records allocates %v times, want at most %d", acks, records, got, allowedProduce)
			}
		}
	}
	fixture.AutoCreateTopic(w, "fetched")
	w.Call(fixture.ProduceOf("fetched", -1, fixture.RecordsOf(t, 1)))
	for range 100 {
		w.Call(fixture.ProduceOf("fetched", -1, fixture.RecordsOf(t, 1000)))
	}
	for _, tt := range []struct {
		offset   int64
		maxBytes int32
	}{{0, 100}, {1, 30_000}, {1, 1 << 20}} {
		x := &exchange{conn: w.Conn, frame: w.Frame(fixture.FetchOf("fetched", tt.offset, tt.maxBytes))}
		if body := x.once(t); len(body) < int(tt.maxBytes)/2 {
			t.Fatalf("only %d bytes were fetched", len(body))
		}
		if got := x.allocations(t); got > allowedFetch {
			t.Errorf("a fetch of up to %d bytes allocates %v times, want at most %d", tt.maxBytes, got, allowedFetch)
		}
	}
}

// The limits per request, whatever its content is.
const (
	allowedProduce = 0
	allowedFetch   = 0
)

func BenchmarkRoundTrip(b *testing.B) {
	broker := brokertest.Start(b)
	conn, err := net.Dial("tcp", broker.Address())
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	w := &fixture.Wire{Conn: conn}
	topic := "bench"
	m := kmsg.NewPtrMetadataRequest()
	m.SetVersion(4)
	m.AllowAutoTopicCreation = true
	mt := kmsg.NewMetadataRequestTopic()
	mt.Topic = &topic
	m.Topics = append(m.Topics, mt)
	(&exchange{conn: conn, frame: w.Frame(m)}).once(b)
	for _, acks := range []int16{1, -1} {
		for _, records := range []int{1, 1000} {
			b.Run(fmt.Sprintf("produce/acks=%d/records=%d", acks, records), func(b *testing.B) {
				x := &exchange{conn: conn, frame: w.Frame(fixture.ProduceOf(topic, acks, fixture.RecordsOf(b, records)))}
				b.SetBytes(int64(len(x.frame)))
				b.ReportAllocs()
				for b.Loop() {
					x.once(b)
				}
			})
		}
	}
	for _, maxBytes := range []int32{100, 1 << 20} {
		b.Run(fmt.Sprintf("fetch/bytes=%d", maxBytes), func(b *testing.B) {
			x := &exchange{conn: conn, frame: w.Frame(fixture.FetchOf(topic, 0, maxBytes))}
			b.SetBytes(int64(len(x.once(b))))
			b.ReportAllocs()
			for b.Loop() {
				x.once(b)
			}
		})
	}
}
