package raftstore

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// lines is a log that can be read while it is written.
type lines struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *lines) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *lines) with(text string) (found []string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range strings.Lines(l.buf.String()) {
		if strings.Contains(line, text) {
			found = append(found, line)
		}
	}
	return found
}

// The log has one line when a broker is gone, with what that cost, and one when it is back.
func TestControllerLogsBrokersThatGoAndComeBack(t *testing.T) {
	var log lines
	var seconds atomic.Int64
	opts := testOptions(t, t.TempDir())
	opts.Logger = slog.New(slog.NewTextHandler(&log, nil))
	opts.Controller = controller.Options{SessionTimeout: 9 * time.Second, Now: func() time.Time { return time.Unix(seconds.Load(), 0) }}
	s := open(t, opts)
	register(t, s)
	epoch, err := s.RegisterBroker(t.Context(),
		metadata.BrokerRegistration{ID: 2, Incarnation: protocol.NewUUID(), LogDirs: []protocol.UUID{{2}}, PreviousEpoch: -1, Fenced: true})
	if err != nil {
		t.Fatal(err)
	}
	heartbeat := func(h metadata.BrokerHeartbeat) {
		t.Helper()
		h.ID, h.Epoch, h.ImageVersion = 2, epoch, s.Image().Version()
		if _, err := s.Heartbeat(t.Context(), h); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(text string, count int, more string) {
		t.Helper()
		testkit.Eventually(t, text, func() bool { return len(log.with(text)) >= count })
		if found := log.with(text); len(found) != count || !strings.Contains(found[count-1], more) {
			t.Errorf("not %d lines with %q, the last with %q: %q", count, text, more, found)
		}
	}
	heartbeat(metadata.BrokerHeartbeat{})
	expect("Unfencing broker 2", 1, "partitionsWithoutLeader=0")
	out, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{
		{Name: "orders", Partitions: -1, ReplicationFactor: -1,
			Assignments: []metadata.ReplicaAssignment{{Partition: 0, Brokers: []int32{2, 1}}, {Partition: 1, Brokers: []int32{2, 1}}}},
		{Name: "single", Partitions: -1, ReplicationFactor: -1, Assignments: []metadata.ReplicaAssignment{{Partition: 0, Brokers: []int32{2}}}}}})
	if err != nil || out[0].Err != nil || out[1].Err != nil {
		t.Fatal(err, out)
	}

	seconds.Store(9)
	expect("Fencing broker 2 because its session has timed out", 1, "lastHeard=1970-01-01T00:00:00Z newLeaders=2 withoutLeader=1")
	heartbeat(metadata.BrokerHeartbeat{})
	expect("Unfencing broker 2", 2, "partitionsWithoutLeader=0")
	heartbeat(metadata.BrokerHeartbeat{WantShutDown: true})
	heartbeat(metadata.BrokerHeartbeat{WantShutDown: true})
	if warnings := log.with("level=WARN"); len(warnings) != 1 {
		t.Errorf("%q", warnings)
	}
}
