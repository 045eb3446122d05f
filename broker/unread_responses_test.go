package broker_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/netip"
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

// responseMemory is the memory for unsent records of the brokers in this file.
const responseMemory = 8 << 20

// startWithEncryptedRecords starts a broker with two encrypted topics: "small" has 40 batches of 100 KB, and "large" one
// of 1.5 MB.
func startWithEncryptedRecords(t *testing.T) *brokertest.Broker {
	b := fixture.StartWithKey(t, "barnabas.encryption=true", "message.max.bytes=2000000", "socket.request.max.bytes=2000000",
		fmt.Sprint("queued.max.request.bytes=", 2*responseMemory))
	w := fixture.Dial(t, b)
	fixture.AutoCreateTopic(w, "small")
	fixture.AutoCreateTopic(w, "large")
	for range 40 {
		w.ProduceBatch("small", fixture.OneRecord(t, "k", strings.Repeat("v", 100_000)))
	}
	w.ProduceBatch("large", fixture.OneRecord(t, "k", strings.Repeat("v", 1_500_000)))
	return b
}

// attachFrom connects a user from an address of its own. A pipe has no buffer, so what the client does not read stays
// in the broker.
func attachFrom(t *testing.T, b *brokertest.Broker, user string, host int) *fixture.Wire {
	address := netip.AddrFrom4([4]byte{10, 0, byte(host >> 8), byte(host)})
	conn, err := inspect.Broker(b).Sockets.Attach(network.Represented{Principal: auth.User(user), Address: address})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(2 * time.Minute))
	return &fixture.Wire{T: t, Conn: conn}
}

func fetchOfBytes(topic string, offset int64, most int32) *kmsg.FetchRequest {
	fetch := fixture.FetchRequest(topic, offset)
	fetch.SetVersion(11)
	fetch.ReplicaID, fetch.MinBytes, fetch.MaxBytes, fetch.MaxWaitMillis = -1, 1, most, 0
	fetch.Topics[0].Partitions[0].PartitionMaxBytes = most
	return fetch
}

// beginResponse sends a request and reads only the size of its response.
func beginResponse(w *fixture.Wire, req kmsg.Request) int64 {
	w.T.Helper()
	w.Send(req)
	var size [4]byte
	if _, err := io.ReadFull(w.Conn, size[:]); err != nil {
		w.T.Fatal(err)
	}
	return int64(binary.BigEndian.Uint32(size[:]))
}

func TestUnreadResponsesLeaveMemoryToOtherPrincipals(t *testing.T) {
	for name, c := range map[string]struct{ principals, want int }{
		"one principal":   {1, 1_000_000},
		"four principals": {4, 200_000},
	} {
		t.Run(name, func(t *testing.T) {
			b := startWithEncryptedRecords(t)
			for host := range 60 {
				beginResponse(attachFrom(t, b, fmt.Sprint("idle", host%c.principals), host), fetchOfBytes("small", 0, 4<<20))
			}
			server := inspect.Broker(b).Sockets.Testing()
			ofIdle := server.Converted()
			for topic, want := range map[string]int{"small": c.want, "large": 1_500_000} {
				// The broker frees the memory of a response a moment after its client has read it.
				testkit.Eventually(t, "the memory of the response to be released", func() bool { return server.Converted() <= ofIdle })
				w := attachFrom(t, b, "reader of "+topic, 100)
				got := w.Call(fetchOfBytes(topic, 0, 1<<20)).(*kmsg.FetchResponse).Topics[0].Partitions[0]
				if got.ErrorCode != 0 || len(got.RecordBatches) < want {
					t.Errorf("%s: error %d and %d bytes, want %d", topic, got.ErrorCode, len(got.RecordBatches), want)
				}
			}
		})
	}
}

func TestUnreadResponsesAreClosedOnlyWhenMemoryIsShort(t *testing.T) {
	b := startWithEncryptedRecords(t)
	server := inspect.Broker(b).Sockets.Testing()
	paused := attachFrom(t, b, "paused", 0)
	rest := beginResponse(paused, fetchOfBytes("small", 0, 200_000))
	server.Sweep(time.Minute)

	for host := range 20 {
		beginResponse(attachFrom(t, b, "idle", host), fetchOfBytes("small", 0, 4<<20))
	}
	fetchAsIdle := func() int {
		w := attachFrom(t, b, "idle", 100)
		defer w.Conn.Close()
		return len(w.Call(fetchOfBytes("small", 0, 1<<20)).(*kmsg.FetchResponse).Topics[0].Partitions[0].RecordBatches)
	}
	testkit.Eventually(t, "a large response after a sweep", func() bool {
		size := fetchAsIdle()
		server.Sweep(time.Minute)
		return size > 200_000
	}, testkit.Every(20*time.Millisecond))
	if _, err := io.CopyN(io.Discard, paused.Conn, rest); err != nil {
		t.Errorf("the reader that holds little was closed: %v", err)
	}
}

// The consumers together ask for several times the memory, and all responses are under way at once.
func TestManyConsumersOfOnePrincipalAllGetRecords(t *testing.T) {
	b := startWithEncryptedRecords(t)
	rests, sum := map[*fixture.Wire]int64{}, int64(0)
	for host := range 40 {
		w := attachFrom(t, b, "app", host)
		rests[w] = beginResponse(w, fetchOfBytes("small", 0, 1<<20))
		if rests[w] < 100_000 {
			t.Errorf("consumer %d gets %d bytes", host, rests[w])
		}
		sum += rests[w]
	}
	if sum < responseMemory/2 {
		t.Errorf("only %d bytes are under way", sum)
	}
	for w, rest := range rests {
		if _, err := io.CopyN(io.Discard, w.Conn, rest); err != nil {
			t.Fatal(err)
		}
	}
	testkit.Eventually(t, "all response memory to be released", func() bool { return inspect.Broker(b).Sockets.Testing().Converted() == 0 })
}

func TestFirstBatchesOfUnreadFetchesStayWithinTheLimit(t *testing.T) {
	b := startWithEncryptedRecords(t)
	for host := range 100 {
		beginResponse(attachFrom(t, b, "idle", host), fetchOfBytes("small", 0, 1<<20))
	}
	if held := inspect.Broker(b).Sockets.Testing().UnsentBytes(); held > responseMemory+200_000 {
		t.Errorf("unread responses hold %d bytes", held)
	}
}

func TestShareFetchAcquiresNothingWithoutMemory(t *testing.T) {
	r := fixture.StartShareReader(t, 5, 0)
	server := inspect.Broker(r.Broker).Sockets.Testing()
	testkit.Eventually(t, "records", func() bool { return len(r.Fetch(0)) > 0 }, testkit.Every(20*time.Millisecond))
	testkit.Eventually(t, "all response memory to be released", func() bool { return server.Converted() == 0 })
	r.Produce(5)
	server.UseUpConverted()
	if got := r.Fetch(1); len(got) > 0 {
		t.Errorf("acquired %+v", got)
	}
}

func TestFetchWithoutMemoryGetsOneBatchOf1032KiB(t *testing.T) {
	b := fixture.StartWithKey(t, "message.max.bytes=2000000")
	const largest = 1032<<10 - 41 // encryption adds the rest
	overhead := len(fixture.OneRecord(t, "k", strings.Repeat("v", largest))) - largest
	w := fixture.Dial(t, b)
	for _, size := range []int{largest, largest + 1} {
		w.ProduceBatch("jobs", fixture.OneRecord(t, "k", strings.Repeat("v", size-overhead)))
	}
	inspect.Broker(b).Sockets.Testing().UseUpConverted()
	for _, tt := range []struct {
		version int16
		offset  int64
		code    protocol.ErrorCode
		size    int
	}{
		{11, 0, protocol.None, largest},
		{11, 1, protocol.ErrKafkaStorageError, 0},
		{4, 0, protocol.None, largest},
		{3, 0, protocol.None, 0},
	} {
		fetch := fetchOfBytes("jobs", tt.offset, 10<<20)
		fetch.Version, fetch.MinBytes = tt.version, 0
		got := w.Call(fetch).(*kmsg.FetchResponse).Topics[0].Partitions[0]
		if got.ErrorCode != int16(tt.code) || len(got.RecordBatches) != tt.size {
			t.Errorf("v%d from offset %d: error %d and %d bytes", tt.version, tt.offset, got.ErrorCode, len(got.RecordBatches))
		}
	}
}

func TestEncryptedFetchExceedsItsMemoryBy41BytesForEachBatch(t *testing.T) {
	const granted = 40_000 // a connection gets a third of the memory for responses, which is half of that for requests
	b := fixture.StartWithKey(t, "socket.request.max.bytes=200000", fmt.Sprint("queued.max.request.bytes=", 6*granted))
	batch, w := fixture.OneRecord(t, "k", strings.Repeat("v", 930)), fixture.Dial(t, b)
	for range 50 {
		w.ProduceBatch("jobs", batch)
	}
	size := int64(len(batch))
	batches := beginResponse(attachFrom(t, b, "reader", 1), fetchOfBytes("jobs", 0, 1<<20)) / size
	if held := inspect.Broker(b).Sockets.Testing().Converted(); batches != granted/size || held != batches*(size+41) || held <= granted {
		t.Errorf("%d batches of %d bytes hold %d bytes", batches, size, held)
	}
}
