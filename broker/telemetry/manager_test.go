package telemetry

import (
	"bytes"
	"encoding/binary"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/internal/testkit/fuzzcost"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/protocol/compress"
)

// testManager is a Manager with a clock and a receiver of the test.
type testManager struct {
	*Manager
	clock time.Time
	got   [][]byte
}

func newTestManager(t *testing.T) *testManager {
	t.Helper()
	te, err := New(config.Telemetry{MaxBytes: 1000}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	w := &testManager{Manager: te, clock: time.UnixMilli(1_700_000_000_000)}
	te.now = func() time.Time { return w.clock }
	te.receiver = w
	return w
}

func (w *testManager) receive(_ protocol.UUID, _ Client, _ bool, metrics []byte) error {
	w.got = append(w.got, bytes.Clone(metrics))
	return nil
}
func (w *testManager) close() {}

func (w *testManager) subscribe(name string, s config.ClientSubscription) {
	w.subscriptions[name] = s
	w.version++
}

func codeOf(err error) (code protocol.ErrorCode) {
	errors.As(err, &code)
	return code
}

func wantCode(t *testing.T, what string, err error, want protocol.ErrorCode) {
	t.Helper()
	if got := codeOf(err); got != want {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestPushIsRejectedAsByApache(t *testing.T) {
	w := newTestManager(t)
	w.subscribe("all", config.ClientSubscription{Metrics: []string{"*"}, IntervalMs: 1000})
	client := Client{Connection: 1, ID: "c"}
	s, err := w.Subscription(protocol.UUID{}, client)
	if err != nil || s.ClientInstanceID.IsZero() || s.Interval != time.Second || !slices.Equal(s.Metrics, []string{"*"}) {
		t.Fatalf("%+v %v", s, err)
	}
	id := s.ClientInstanceID
	push := Push{ClientInstanceID: id, SubscriptionID: s.ID, Metrics: []byte("x")}
	_, err = w.Subscription(id, client)
	wantCode(t, "a get before the interval is over", err, protocol.ErrThrottlingQuotaExceeded)
	w.clock = w.clock.Add(10 * time.Millisecond)
	wantCode(t, "the first push may come early", w.Push(push, client), protocol.None)
	wantCode(t, "the second may not", w.Push(push, client), protocol.ErrThrottlingQuotaExceeded)

	w.clock = w.clock.Add(time.Second)
	wrong := push
	wrong.SubscriptionID++
	wantCode(t, "another subscription id", w.Push(wrong, client), protocol.ErrUnknownSubscriptionID)
	if _, err := w.Subscription(id, client); err != nil {
		t.Errorf("a get right after an unknown subscription: %v", err)
	}
	w.clock = w.clock.Add(time.Second)
	wrong = push
	wrong.Codec = 5
	wantCode(t, "an unknown codec", w.Push(wrong, client), protocol.ErrUnsupportedCompressionType)
	w.clock = w.clock.Add(time.Second)
	wrong = push
	wrong.Metrics = make([]byte, 1001)
	wantCode(t, "too large", w.Push(wrong, client), protocol.ErrTelemetryTooLarge)
	w.clock = w.clock.Add(time.Second)
	wrong.Codec, wrong.Metrics = compress.Zstd, []byte("not zstd")
	wantCode(t, "not what the codec says", w.Push(wrong, client), protocol.ErrInvalidRecord)
	for _, id := range []protocol.UUID{{}, {15: 1}} {
		wrong.ClientInstanceID = id
		wantCode(t, "a reserved client instance id", w.Push(wrong, client), protocol.ErrInvalidRequest)
	}
	last := push
	last.Terminating = true
	wantCode(t, "a terminating push, before the interval is over", w.Push(last, client), protocol.None)
	w.clock = w.clock.Add(time.Second)
	wantCode(t, "a push after it", w.Push(push, client), protocol.ErrInvalidRequest)
	if len(w.got) != 2 {
		t.Errorf("%d payloads", len(w.got))
	}
}

func TestPushLimitsDecompressedSize(t *testing.T) {
	w := newTestManager(t)
	client := Client{Connection: 1}
	send := func(codec int8, plain []byte) error {
		s, err := w.Subscription(protocol.UUID{}, client)
		if err != nil {
			t.Fatal(err)
		}
		small, err := compress.AppendCompress(nil, codec, compress.DefaultLevel, plain)
		if err != nil {
			t.Fatal(err)
		}
		w.clock = w.clock.Add(time.Millisecond)
		return w.Push(Push{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.ID, Codec: codec, Metrics: small}, client)
	}
	for codec := compress.None; codec <= compress.Zstd; codec++ {
		if err := send(codec, bytes.Repeat([]byte{byte(codec)}, 1000)); err != nil {
			t.Errorf("codec %d: %v", codec, err)
		}
		if got := w.got[len(w.got)-1]; len(got) != 1000 || got[999] != byte(codec) {
			t.Errorf("codec %d: %d bytes arrived", codec, len(got))
		}
		if codec != compress.None {
			wantCode(t, "more than telemetry.max.bytes when decompressed", send(codec, make([]byte, 10_000)), protocol.ErrTelemetryTooLarge)
		}
	}
}

func TestSubscriptionsMatchClients(t *testing.T) {
	w := newTestManager(t)
	match := func(list ...string) map[string]*regexp.Regexp {
		m, err := config.ParseClientMatch(list)
		if err != nil {
			t.Fatal(err)
		}
		return m
	}
	w.subscribe("java", config.ClientSubscription{Metrics: []string{"a.", "b."}, IntervalMs: 5000,
		Match: match("client_software_name=apache-.*", "client_source_address=10[.].*")})
	w.subscribe("slow", config.ClientSubscription{Metrics: []string{"b.", "c."}, IntervalMs: 3_600_000})
	s, _ := w.Subscription(protocol.UUID{1}, Client{SoftwareName: "apache-kafka-java", Address: "10.0.0.1"})
	if s.Interval != 5*time.Second || strings.Join(s.Metrics, " ") != "a. b. c." {
		t.Errorf("%+v", s)
	}
	s, _ = w.Subscription(protocol.UUID{2}, Client{SoftwareName: "apache-kafka-java", Address: "11.0.0.1"})
	if s.Interval != defaultPushInterval || strings.Join(s.Metrics, " ") != "b. c." {
		t.Errorf("%+v", s)
	}
	// A changed subscription is served at once, under another id.
	before := s.ID
	w.clock = w.clock.Add(time.Second)
	w.subscribe("slow", config.ClientSubscription{Metrics: []string{"d."}, IntervalMs: 1000})
	s, err := w.Subscription(protocol.UUID{2}, Client{})
	if err != nil || s.ID == before || strings.Join(s.Metrics, " ") != "d." {
		t.Errorf("%+v %v", s, err)
	}
}

// Clients send the id with each push. It must change with what they are asked for, and be the same on every broker.
func TestSubscriptionIDFollowsTheSubscription(t *testing.T) {
	ids := map[int32]string{}
	for _, tt := range []struct {
		name     string
		client   protocol.UUID
		metrics  []string
		interval time.Duration
	}{
		{"nothing", protocol.UUID{1}, nil, time.Second},
		{"metrics", protocol.UUID{1}, []string{"a.", "b."}, time.Second},
		{"other metrics", protocol.UUID{1}, []string{"a.b."}, time.Second},
		{"another interval", protocol.UUID{1}, []string{"a.", "b."}, time.Minute},
		{"another client", protocol.UUID{2}, []string{"a.", "b."}, time.Second},
	} {
		id := subscriptionID(tt.metrics, tt.interval, tt.client)
		if ids[id] != "" {
			t.Errorf("%s and %s have the id %d", tt.name, ids[id], id)
		}
		ids[id] = tt.name
	}
	one, other := newTestManager(t), newTestManager(t)
	one.subscribe("x", config.ClientSubscription{Metrics: []string{"b.", "a."}, IntervalMs: 1000})
	other.subscribe("x", config.ClientSubscription{Metrics: []string{"a."}, IntervalMs: 1000})
	other.subscribe("y", config.ClientSubscription{Metrics: []string{"b.", "a."}, IntervalMs: 2000})
	a, _ := one.Subscription(protocol.UUID{7}, Client{})
	b, _ := other.Subscription(protocol.UUID{7}, Client{})
	if a.ID != b.ID || !slices.Equal(a.Metrics, b.Metrics) {
		t.Errorf("%+v and %+v", a, b)
	}
}

func TestNumberOfClientInstancesIsLimited(t *testing.T) {
	w := newTestManager(t)
	for i := range maxClientInstances + 100 {
		var id protocol.UUID
		binary.BigEndian.PutUint64(id[:], uint64(i+1))
		w.Subscription(id, Client{Connection: uint64(i)})
	}
	if w.instances.Len() != maxClientInstances {
		t.Errorf("%d clients", w.instances.Len())
	}
	for i := range maxClientInstances + 100 {
		w.Forget(uint64(i))
	}
	if w.instances.Len() != 0 || len(w.connections) != 0 {
		t.Errorf("%d clients and %d connections are left", w.instances.Len(), len(w.connections))
	}
}

func TestSilentClientInstancesExpire(t *testing.T) {
	w := newTestManager(t)
	client := Client{Connection: 1}
	s, _ := w.Subscription(protocol.UUID{}, client)
	w.Push(Push{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.ID, Terminating: true}, client)
	push := Push{ClientInstanceID: s.ClientInstanceID, SubscriptionID: s.ID}
	w.clock = w.clock.Add(3*defaultPushInterval - time.Second)
	wantCode(t, "remembered", w.Push(push, client), protocol.ErrInvalidRequest)
	w.clock = w.clock.Add(3 * defaultPushInterval)
	wantCode(t, "forgotten", w.Push(push, client), protocol.None)
}

func TestFileReceiverWritesWholeMessages(t *testing.T) {
	path := filepath.Join(t.TempDir(), "metrics")
	for range 2 { // an existing file is continued
		r, err := openReceiver(path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{1, 200, 100_000} {
			if err := r.receive(protocol.UUID{}, Client{}, false, bytes.Repeat([]byte{byte(size)}, size)); err != nil {
				t.Fatal(err)
			}
		}
		r.close()
	}
	all, _ := os.ReadFile(path)
	var sizes []int
	for len(all) > 0 {
		size, n := binary.Uvarint(all)
		if n <= 0 || int(size) > len(all)-n {
			t.Fatalf("the file breaks off after %v", sizes)
		}
		sizes = append(sizes, int(size))
		all = all[n+int(size):]
	}
	if !slices.Equal(sizes, []int{1, 200, 100_000, 1, 200, 100_000}) {
		t.Error(sizes)
	}
	if _, err := openReceiver(filepath.Join(path, "below"), nil); err == nil {
		t.Error("a file below a file could be opened")
	}
}

func FuzzWalkMetricNames(f *testing.F) {
	f.Add([]byte{0x0a, 7, 0x12, 5, 0x12, 3, 0x0a, 1, 'm'})
	f.Add([]byte{0x0a, 9, 0x12, 5, 0x12, 3, 0x0a, 1, 'm'})
	f.Fuzz(func(t *testing.T, wire []byte) {
		defer fuzzcost.Bound(t, len(wire), 64)()
		size := 0
		walkMetricNames(wire, func(name []byte) { size += len(name) })
		if size > len(wire) {
			t.Fatalf("%d bytes of names in %d", size, len(wire))
		}
	})
}

func TestWalkMetricNames(t *testing.T) {
	var names []string
	err := walkMetricNames([]byte{0x0a, 12, 0x12, 10, 0x12, 3, 0x0a, 1, 'm', 0x12, 3, 0x0a, 1, 'n'}, func(name []byte) { names = append(names, string(name)) })
	if err != nil || strings.Join(names, " ") != "m n" {
		t.Error(names, err)
	}
	if err := walkMetricNames([]byte{0x0a, 100}, nil); !errors.Is(err, errNotOTLP) {
		t.Error(err)
	}
}

// A client needs no permission to make thousands of instances, and they outlive its connection.
func TestInstancesKeepNoLongNames(t *testing.T) {
	m, long := newTestManager(t), strings.Repeat("n", 30_000)
	s, err := m.Subscription(protocol.UUID{}, Client{ID: long, SoftwareName: long, SoftwareVersion: long})
	if err != nil {
		t.Fatal(err)
	}
	instance, _ := m.instances.Peek(s.ClientInstanceID)
	kept := instance.client
	if n := len(kept.ID + kept.SoftwareName + kept.SoftwareVersion); n > 4000 {
		t.Errorf("an instance has %d bytes of names", n)
	}
}
