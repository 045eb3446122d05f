package integration

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/auth"
	"github.com/barnabas-broker/barnabas/broker/internal/fixture"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/brokertest"
	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/internal/testkit/inspect"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// A fetch that waits keeps the records that it has copied. A response that the client does not read also keeps those that
// were converted.
func TestWaitingFetchesOfAConnectionTakeBoundedMemory(t *testing.T) {
	liveBytes := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	for name, c := range map[string]struct {
		version                        int16
		fetches, partitions, valueSize int
	}{
		"one fetch that copies":     {11, 1, 6000, 7000},
		"many fetches that copy":    {11, 200, 30, 7000},
		"many fetches that convert": {3, 200, 1, 200_000},
	} {
		t.Run(name, func(t *testing.T) {
			b := brokertest.Start(t)
			w := fixture.Dial(t, b)
			fixture.AutoCreateTopic(w, "t")
			w.ProduceBatch("t", fixture.OneRecord(t, "k", strings.Repeat("v", c.valueSize)))
			fetch := fixture.FetchRequest("t", 0)
			fetch.SetVersion(c.version)
			fetch.MaxWaitMillis, fetch.MinBytes, fetch.MaxBytes = 1<<30, 1<<30, 1<<30
			fetch.Topics[0].Partitions = slices.Repeat(fetch.Topics[0].Partitions, c.partitions)
			frames := bytes.Repeat(w.Frame(fetch), c.fetches)
			before, metrics := liveBytes(), &inspect.Broker(b).Metrics
			go w.Conn.Write(frames) // the broker may stop reading
			testkit.Eventually(t, "the fetches to start", func() bool {
				return metrics.Fetches.Load() >= int64(c.partitions) // later fetches do not start while the first one waits
			})
			if grown := liveBytes() - before; grown > 20<<20 {
				t.Errorf("%d KB of requests take %d MB", len(frames)>>10, grown>>20)
			}
			w.Conn.Close()
		})
	}
}

// The clients of this test are connected by pipes, which have no buffers. What a client does not read stays in the broker.
func TestConvertedRecordsTakeBoundedMemory(t *testing.T) {
	const limit, batches, valueSize = 2 << 20, 18, 50_000
	const oneBatch = valueSize + 100
	b := brokertest.Start(t, "socket.request.max.bytes=200000", fmt.Sprint("queued.max.request.bytes=", 2*limit))
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "t")
	for range batches {
		w.ProduceBatch("t", fixture.OneRecord(t, "k", strings.Repeat("v", valueSize)))
	}
	attach := func(user string) *fixture.Wire {
		conn, err := inspect.Broker(b).Sockets.Attach(network.Represented{Principal: auth.User(user), Address: netip.MustParseAddr("127.0.0.1")})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(time.Minute))
		return &fixture.Wire{T: t, Conn: conn}
	}
	fetchFrom := func(version int16, offset int64, maxWaitMs int32) *kmsg.FetchRequest {
		fetch := fixture.FetchRequest("t", offset)
		fetch.SetVersion(version)
		fetch.ReplicaID, fetch.MinBytes, fetch.MaxBytes, fetch.MaxWaitMillis = -1, 1, 1<<20, maxWaitMs
		return fetch
	}
	records := func(w *fixture.Wire, fetch *kmsg.FetchRequest) int {
		got := w.Call(fetch).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != 0 || got.HighWatermark != batches {
			t.Fatalf("v%d: error %d, high watermark %d", fetch.Version, got.ErrorCode, got.HighWatermark)
		}
		return len(got.RecordBatches)
	}
	var stalled []*fixture.Wire
	unread := 0
	stall := func(user string) { // reads only the size of the response
		w := attach(user)
		w.Send(fetchFrom(3, 0, 0))
		var size [4]byte
		if _, err := io.ReadFull(w.Conn, size[:]); err != nil {
			t.Fatal(err)
		}
		stalled, unread = append(stalled, w), unread+int(binary.BigEndian.Uint32(size[:]))
	}
	converted := inspect.Broker(b).Sockets.Testing().Converted

	for range 10 {
		stall("greedy")
	}
	if unread > limit/2+oneBatch {
		t.Fatalf("one client holds %d bytes, want at most half of %d", unread, limit)
	}
	// Another client gets fewer records than it asks for, but whole messages.
	for version := range int16(4) {
		message := valueSize + 1 + 26 + 8*int(version/2)
		if size := records(attach(fmt.Sprint("other", version)), fetchFrom(version, 0, 0)); size == 0 || size%message != 0 {
			t.Errorf("v%d: %d bytes, want some messages of %d bytes", version, size, message)
		}
	}
	testkit.Eventually(t, "the memory of read responses to be released", func() bool { return converted() <= int64(unread) })
	for i := range 40 {
		stall(fmt.Sprint(i))
	}
	if unread > limit+oneBatch {
		t.Fatalf("all clients hold %d bytes, want at most %d", unread, limit)
	}
	// Without memory, an old fetch returns without records and long before its deadline. New clients need no memory.
	if size := records(w, fetchFrom(3, 0, 1<<30)); size != 0 {
		t.Errorf("%d bytes were converted beyond the limit", size)
	}
	if size := records(w, fetchFrom(11, 0, 0)); size < batches*valueSize {
		t.Errorf("a new client got %d bytes", size)
	}
	for _, w := range stalled {
		w.Conn.Close()
	}
	testkit.Eventually(t, "the conversion memory to be released", func() bool { return converted() == 0 })
	if size := records(w, fetchFrom(3, batches-2, 0)); size < 2*valueSize {
		t.Errorf("%d bytes after the memory was released", size)
	}

	// A fetch that waits for more records holds none.
	waiting, before := fetchFrom(3, batches-2, 1<<30), inspect.Broker(b).Metrics.FetchConversion.Load()
	waiting.MinBytes = 1 << 20
	w.Send(waiting)
	testkit.Eventually(t, "a conversion that releases its memory",
		func() bool { return inspect.Broker(b).Metrics.FetchConversion.Load() > before && converted() == 0 })
}

// A record without key and value takes about 8 bytes in a batch, and 34 as a message.
func TestRecordsThatGrowByConversionStayWithinTheirMemory(t *testing.T) {
	const limit, batches, perBatch, messageSize = 600_000, 24, 1000, 34
	b := brokertest.Start(t, "socket.request.max.bytes=200000", fmt.Sprint("queued.max.request.bytes=", 2*limit))
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "t")
	now := time.Now().UnixMilli()
	for range batches {
		batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, slices.Repeat([]protocol.Record{{Timestamp: now}}, perBatch)...)
		if err != nil {
			t.Fatal(err)
		}
		w.ProduceBatch("t", batch)
	}
	for _, version := range []int16{2, 3} {
		for offset := int64(0); offset < batches*perBatch; {
			fetch := fixture.FetchRequest("t", offset)
			fetch.SetVersion(version)
			fetch.ReplicaID, fetch.MinBytes, fetch.MaxBytes, fetch.MaxWaitMillis = -1, 1, 1<<20, 1<<30
			got := w.Call(fetch).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches
			if most := limit/3 + perBatch*messageSize; len(got) == 0 || len(got) > most || len(got)%messageSize != 0 {
				t.Fatalf("v%d, offset %d: %d bytes, want whole messages of at most %d bytes together", version, offset, len(got), most)
			}
			for message := range slices.Chunk(got, messageSize) {
				if at := int64(binary.BigEndian.Uint64(message)); at != offset {
					t.Fatalf("v%d: offset %d, want %d", version, at, offset)
				}
				offset++
			}
			testkit.Eventually(t, "the conversion memory to be released", func() bool { return inspect.Broker(b).Sockets.Testing().Converted() == 0 })
		}
	}
}
