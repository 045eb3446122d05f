package replication

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// segment.bytes may be lowered below what the leader has in one segment, or in one batch.
func TestFollowerCopiesSegmentsLargerThanItsOwn(t *testing.T) {
	leads := testManager(t, 1)
	leads.opts.IsEligible = func(int32, int64) bool { return false } // it stays alone in sync
	p := mustApply(t, leads, command(1, 1, 0, 0, 1))
	for range 30 {
		appendTo(t, p, "a record")
	}
	appendTo(t, p, string(make([]byte, 500)))
	appendTo(t, p, "the last record")
	leader, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}

	c := &testCluster{t: t, rand: rand.New(rand.NewPCG(1, 1)), alive: [4]bool{false, true, true, false}}
	c.brokers[1] = &testBroker{manager: leads}
	logs, err := log.OpenManager(context.Background(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	follows := NewManager(Options{BrokerID: 2, Logs: logs, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return &testConnection{cluster: c, from: 2, to: 1}, nil
	}})
	defer follows.Close()
	follows.Apply([]Command{command(1, 2, 0, 0, 1)}, func(string) TopicSettings {
		config := log.DefaultConfig()
		config.SegmentSize = 300
		return TopicSettings{Log: config, MinInSyncReplicas: 1}
	})
	follower, err := follows.Get(testTopic.Topic, 0).Log()
	if err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the follower to catch up", func() bool { return follower.LogEndOffset() >= leader.LogEndOffset() })
}

// rateThrottle lets so many bytes pass in a second, one response at a time.
type rateThrottle struct {
	perSecond int64
	until     time.Time
	bytes     int64
}

func (t *rateThrottle) Wait(_ protocol.TopicPartition, now time.Time) time.Duration {
	return t.until.Sub(now)
}

func (t *rateThrottle) Record(_ protocol.TopicPartition, bytes int64, now time.Time) {
	t.bytes += bytes
	t.until = now.Add(time.Duration(bytes) * time.Second / time.Duration(t.perSecond))
}

// A follower that is behind copies at the rate of its throttle. One that has caught up does not wait.
func TestFollowerKeepsToItsThrottle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leads := testManager(t, 1)
		leads.opts.IsEligible = func(int32, int64) bool { return false } // it stays alone in sync
		p := mustApply(t, leads, command(1, 1, 0, 0, 1))
		for range 50 {
			appendTo(t, p, string(make([]byte, 500)))
		}
		c := &testCluster{t: t, rand: rand.New(rand.NewPCG(1, 1)), alive: [4]bool{false, true, true, false}}
		c.brokers[1] = &testBroker{manager: leads}
		logs, err := log.OpenManager(context.Background(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer logs.Close(context.Background())
		throttle := &rateThrottle{perSecond: 1000}
		follows := NewManager(Options{BrokerID: 2, Logs: logs, FetchPartitionMaxBytes: 2000, Throttle: throttle,
			Connect: func(context.Context, int32) (LeaderConnection, error) {
				return &testConnection{cluster: c, from: 2, to: 1}, nil
			}})
		defer follows.Close()
		began := time.Now()
		copied := mustApply(t, follows, command(1, 2, 0, 0, 1))
		l, err := copied.Log()
		if err != nil {
			t.Fatal(err)
		}
		timeToReach := func(end int64) time.Duration {
			testkit.Eventually(t, "the follower to catch up", func() bool { return l.LogEndOffset() >= end },
				testkit.Within(time.Hour), testkit.Every(time.Millisecond))
			return time.Since(began)
		}
		took := timeToReach(50)
		synctest.Wait() // until what came last has been counted
		if least := time.Duration(throttle.bytes-2000) * time.Second / 1000; took < least || took > least+10*time.Second {
			t.Errorf("%d bytes took %v", throttle.bytes, took)
		}
		appendTo(t, p, "one more")
		if more := timeToReach(51) - took; more > time.Second {
			t.Errorf("a replica that had everything was held up for %v", more)
		}
	})
}

// offsetsConnection serves ListOffsets for a leader whose log is from start to end. It says that it was asked, and waits.
type offsetsConnection struct {
	LeaderConnection
	start, end int64
	asked      chan<- struct{}
	wait       <-chan struct{}
}

func (c *offsetsConnection) ListOffsets(_ context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	response, topic, result := kmsg.NewPtrListOffsetsResponse(), kmsg.NewListOffsetsResponseTopic(), kmsg.NewListOffsetsResponseTopicPartition()
	result.Offset = c.end
	if r.Topics[0].Partitions[0].Timestamp == log.TimestampEarliest {
		result.Offset = c.start
		close(c.asked)
		<-c.wait
	}
	topic.Partitions = append(topic.Partitions, result)
	response.Topics = append(response.Topics, topic)
	return response, nil
}

func (c *offsetsConnection) Close() error { return nil }

// The leader has deleted what a follower lacks. The follower begins anew at the leader's start, though its log moves to another data
// directory at that moment.
func TestFollowerBeginsAnewWhileItsLogMoves(t *testing.T) {
	dirs := []string{t.TempDir(), t.TempDir()}
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: dirs, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	asked, swapping, handled := make(chan struct{}), make(chan struct{}), make(chan struct{})
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return &offsetsConnection{start: 10, end: 20, asked: asked, wait: swapping}, nil
	}})
	defer m.Close()
	p := mustApply(t, m, command(1, 2, 0, 0, 1))
	r, _, err := m.NextFetch(Source{Broker: 1})
	if err != nil || r == nil {
		t.Fatal(r, err)
	}
	response, topic, rejected := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
	rejected.ErrorCode = int16(protocol.ErrOffsetOutOfRange)
	topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, rejected)
	response.SessionID, response.Topics = 1, append(response.Topics, topic)
	go func() {
		defer close(handled)
		m.HandleFetchResponse(Source{Broker: 1}, response, nil)
	}()
	<-asked
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	to := dirs[0]
	if l.DataDir() == to {
		to = dirs[1]
	}
	if _, err := logs.CreateFuture(testTopic, to); err != nil {
		t.Fatal(err)
	}
	moved, err := p.Replace(func(taken func(*log.Log)) error {
		_, err := logs.SwapFuture(testTopic, func(l *log.Log) {
			taken(l)
			close(swapping)
			select {
			case <-handled:
			case <-time.After(50 * time.Millisecond): // it waits for the move
			}
		})
		return err
	})
	if err != nil || !moved {
		t.Fatal(moved, err)
	}
	<-handled
	if r, _, err = m.NextFetch(Source{Broker: 1}); err != nil || r == nil || len(r.Topics) == 0 || r.Topics[0].Partitions[0].FetchOffset != 10 {
		t.Errorf("the follower asks for %+v, %v", r, err)
	}
}

// Old message formats have no leader epochs, by which a follower could detect that its log diverges from that of a new leader. It keeps what it has,
// also above its high watermark, which comes late, and compares that with what the leader returns. Only what differs is removed.
func TestFollowerWithoutEpochsKeepsWhatItsLeaderHas(t *testing.T) {
	for _, tt := range []struct {
		name          string
		highWatermark int64 // of the new leader, which may be behind that of the follower
		segmentSize   int64 // of the follower
	}{
		{"the leader knows what is committed", 5, 1 << 20},
		{"the leader has yet to learn what is committed", 1, 1 << 20},
		{"the follower has short segments", 5, 80},
	} {
		t.Run(tt.name, func(t *testing.T) { compareWithLeader(t, tt.highWatermark, tt.segmentSize) })
	}
}

func compareWithLeader(t *testing.T, highWatermark, segmentSize int64) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	end := int64(7) // of the leader's log
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return rangeConnection{end: end}, nil
	}})
	defer m.Close()
	message := func(offset int64, value string) []byte {
		batch := testBatch(t, value)
		protocol.SetBatchOffset(batch, offset, 0)
		old, err := protocol.DownConvert(nil, batch, 1, offset)
		if err != nil {
			t.Fatal(err)
		}
		return old
	}
	apply := func(c Command) *Partition {
		t.Helper()
		if errs := m.Apply([]Command{c}, func(string) TopicSettings {
			config := log.DefaultConfig()
			config.SegmentSize = segmentSize
			return TopicSettings{Log: config, MinInSyncReplicas: 1}
		}); errs != nil {
			t.Fatal(errs)
		}
		return m.Get(testTopic.Topic, testTopic.Partition)
	}
	p := apply(command(1, 2, 0, 0, 1, 2, 3))
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	for offset := range int64(6) {
		if err := p.appendFetched(0, &kmsg.FetchResponseTopicPartition{HighWatermark: 1, RecordBatches: message(offset, "a")}); err != nil {
			t.Fatal(err)
		}
	}
	// exchange responds to a request of the follower, which is to ask for an offset, and checks where its log ends then.
	exchange := func(leader int32, asked int64, records []byte, logEnd int64) {
		t.Helper()
		r, _, err := m.NextFetch(Source{Broker: leader})
		if err != nil || r == nil || len(r.Topics) != 1 {
			t.Fatal(r, err)
		}
		if offset := r.Topics[0].Partitions[0].FetchOffset; offset != asked {
			t.Fatalf("the follower goes on from offset %d, not %d", offset, asked)
		}
		response, topic, result := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
		result.RecordBatches, result.HighWatermark = records, highWatermark
		topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, result)
		response.Topics = append(response.Topics, topic)
		m.HandleFetchResponse(Source{Broker: leader}, response, nil)
		if l.LogEndOffset() != logEnd {
			t.Fatalf("the follower's log ends at %d, not %d", l.LogEndOffset(), logEnd)
		}
	}
	apply(command(3, 2, 1, 1, 2, 3))
	exchange(3, 1, slices.Concat(message(1, "a"), message(2, "a")), 6)
	if want := min(highWatermark, 3); l.HighWatermark() != want { // the leader does not send it again
		t.Errorf("the follower has compared up to 3, and its high watermark is %d, not %d", l.HighWatermark(), want)
	}
	exchange(3, 3, nil, 6) // there was no room for the partition
	exchange(3, 3, slices.Concat(message(3, "a"), message(4, "b"), message(5, "b")), 6)
	exchange(3, 6, message(6, "b"), 7)
	var want []byte
	for offset, value := range []string{"a", "a", "a", "a", "b", "b", "b"} {
		want = append(want, message(int64(offset), value)...)
	}
	if !bytes.Equal(allBytes(t, l), want) {
		t.Error("the follower's log is not its leader's")
	}

	if highWatermark > 1 {
		return
	}
	end = 2 // the log of the next leader is shorter
	apply(command(1, 2, 2, 2, 1, 2))
	exchange(1, 1, message(1, "a"), 7)
	exchange(1, 2, nil, 2)
}

// The leader has deleted the records with which a follower without leader epochs would begin to compare. It goes on with the first that is left.
func TestFollowerWithoutEpochsPassesOverWhatItsLeaderHasDeleted(t *testing.T) {
	for _, start := range []int64{4, 6} {
		logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
		if err != nil {
			t.Fatal(err)
		}
		defer logs.Close(context.Background())
		m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Connect: func(context.Context, int32) (LeaderConnection, error) {
			return rangeConnection{start: start, end: 8}, nil
		}})
		defer m.Close()
		p := mustApply(t, m, command(1, 2, 0, 0, 1, 2, 3))
		for offset := range int64(6) {
			batch := testBatch(t, "a")
			protocol.SetBatchOffset(batch, offset, 0)
			old, err := protocol.DownConvert(nil, batch, 1, offset)
			if err != nil {
				t.Fatal(err)
			}
			if err := p.appendFetched(0, &kmsg.FetchResponseTopicPartition{HighWatermark: 1, RecordBatches: old}); err != nil {
				t.Fatal(err)
			}
		}
		mustApply(t, m, command(3, 2, 1, 1, 2, 3))
		asked := int64(-1)
		for range 5 {
			r, _, err := m.NextFetch(Source{Broker: 3})
			if err != nil || r == nil || len(r.Topics) != 1 {
				t.Fatal(r, err)
			}
			if asked = r.Topics[0].Partitions[0].FetchOffset; asked >= start {
				break
			}
			response, topic, rejected := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
			rejected.ErrorCode = int16(protocol.ErrOffsetOutOfRange)
			topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, rejected)
			response.Topics = append(response.Topics, topic)
			m.HandleFetchResponse(Source{Broker: 3}, response, nil)
		}
		if asked != start {
			t.Errorf("the leader's log begins at %d, and the follower asks for offset %d", start, asked)
		}
	}
}

// Retention deletes on each broker by itself. Without a report, the leader would send consumers to a follower that lacks their records.
func TestFollowerReportsItsLogStartOffset(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	now := start
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Now: func() time.Time { return now },
		Connect: func(context.Context, int32) (LeaderConnection, error) { return &offsetsConnection{}, nil }})
	defer m.Close()
	p := mustApply(t, m, command(1, 2, 0, 0, 1, 2))
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	exchange := func(records []byte) *kmsg.FetchRequest {
		t.Helper()
		now = now.Add(logStartsPeriod)
		r, _, err := m.NextFetch(Source{Broker: 1})
		if err != nil || r == nil {
			t.Fatal(r, err)
		}
		response := kmsg.NewPtrFetchResponse()
		response.SessionID = 1
		if len(records) > 0 {
			topic, result := kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
			result.HighWatermark, result.RecordBatches = 1, records
			topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, result)
			response.Topics = append(response.Topics, topic)
		}
		m.HandleFetchResponse(Source{Broker: 1}, response, nil)
		return r
	}
	exchange(testBatch(t, "a"))
	exchange(nil)
	if r := exchange(nil); len(r.Topics) != 0 {
		t.Fatalf("the follower names a quiet partition: %+v", r.Topics)
	}
	if _, err := l.RaiseLocalStartOffset(1); err != nil {
		t.Fatal(err)
	}
	if r := exchange(nil); len(r.Topics) != 1 || r.Topics[0].Partitions[0].LogStartOffset != 1 {
		t.Errorf("the follower says %+v when its log begins at 1", r.Topics)
	}
	if r := exchange(nil); len(r.Topics) != 0 {
		t.Errorf("the follower says it again: %+v", r.Topics)
	}
}

// A disk has failed. The leader is not asked for records that could not be kept: those of all partitions there would come again every second.
func TestFollowerWithoutDiskFetchesNothing(t *testing.T) {
	dir := t.TempDir()
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{dir, t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	now := start
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Now: func() time.Time { return now },
		Connect: func(context.Context, int32) (LeaderConnection, error) { return &offsetsConnection{}, nil }})
	defer m.Close()
	p := mustApply(t, m, command(1, 2, 0, 0, 1))
	if r, _, err := m.NextFetch(Source{Broker: 1}); err != nil || r == nil || len(r.Topics) != 1 {
		t.Fatal(r, err)
	}
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	logs.FailDir(l.DataDir(), syscall.EIO)
	response, topic, result := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
	result.HighWatermark, result.RecordBatches = 1, testBatch(t, "a")
	topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, result)
	response.SessionID, response.Topics = 1, append(response.Topics, topic)
	m.HandleFetchResponse(Source{Broker: 1}, response, nil)
	for range 5 {
		now = now.Add(2 * time.Second)
		r, _, err := m.NextFetch(Source{Broker: 1})
		if err != nil {
			t.Fatal(err)
		}
		if r == nil {
			continue
		}
		if len(r.Topics) != 0 {
			t.Fatalf("the follower asks for %+v", r.Topics)
		}
		m.HandleFetchResponse(Source{Broker: 1}, kmsg.NewPtrFetchResponse(), nil)
	}
}

// A leader takes a partition that is in the session of a follower for one that the follower can write. So it has to leave the session at once, also if
// there is nothing to write.
func TestQuietPartitionLeavesTheSessionWhenItsLogFails(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir(), t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Now: func() time.Time { return start },
		Connect: func(context.Context, int32) (LeaderConnection, error) { return &offsetsConnection{}, nil }})
	defer m.Close()
	p := mustApply(t, m, command(1, 2, 0, 0, 1, 2))
	l, err := p.Log()
	if err != nil {
		t.Fatal(err)
	}
	response := kmsg.NewPtrFetchResponse()
	response.SessionID = 1
	for named := 1; named >= 0; named-- {
		if r, _, err := m.NextFetch(Source{Broker: 1}); err != nil || r == nil || len(r.Topics) != named || len(r.ForgottenTopics) != 0 {
			t.Fatal(r, err)
		}
		m.HandleFetchResponse(Source{Broker: 1}, response, nil)
	}
	logs.FailDir(l.DataDir(), syscall.EIO)
	if r, _, err := m.NextFetch(Source{Broker: 1}); err != nil || r == nil || len(r.ForgottenTopics) != 1 {
		t.Errorf("the next request is %+v, %v", r, err)
	}
}

// rangeConnection is to a leader whose log is from start to end.
type rangeConnection struct {
	LeaderConnection
	start, end int64
}

func (c rangeConnection) ListOffsets(_ context.Context, r *kmsg.ListOffsetsRequest) (*kmsg.ListOffsetsResponse, error) {
	response, topic, result := kmsg.NewPtrListOffsetsResponse(), kmsg.NewListOffsetsResponseTopic(), kmsg.NewListOffsetsResponseTopicPartition()
	result.Offset = c.end
	if r.Topics[0].Partitions[0].Timestamp == log.TimestampEarliest {
		result.Offset = c.start
	}
	topic.Partitions = append(topic.Partitions, result)
	response.Topics = append(response.Topics, topic)
	return response, nil
}

func (rangeConnection) Close() error { return nil }

// A broker of Apache Kafka keeps no leader epochs of a topic in an old message format. It returns OFFSET_OUT_OF_RANGE to
// a fetch that names one, as the fetch of a follower does that has led the partition.
func TestFollowerOfALeaderWithoutEpochs(t *testing.T) {
	logs, err := log.OpenManager(t.Context(), log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: 2, NoBackground: true})
	if err != nil {
		t.Fatal(err)
	}
	defer logs.Close(context.Background())
	m := NewManager(Options{BrokerID: 2, Logs: logs, NoBackground: true, Connect: func(context.Context, int32) (LeaderConnection, error) {
		return rangeConnection{end: 5}, nil
	}})
	defer m.Close()
	p := mustApply(t, m, command(2, 2, 0, 0, 2))
	appendTo(t, p, "committed")
	mustApply(t, m, command(2, 2, 0, 1, 2, 3))
	appendTo(t, p, "not committed")
	mustApply(t, m, command(3, 2, 1, 2, 2, 3))
	for range 10 {
		r, _, err := m.NextFetch(Source{Broker: 3})
		if err != nil || r == nil || len(r.Topics) != 1 {
			t.Fatal(r, err)
		}
		asked := r.Topics[0].Partitions[0]
		if asked.LastFetchedEpoch < 0 {
			if asked.FetchOffset != 1 {
				t.Errorf("the follower goes on from offset %d", asked.FetchOffset)
			}
			return
		}
		response, topic, rejected := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic(), kmsg.NewFetchResponseTopicPartition()
		rejected.ErrorCode = int16(protocol.ErrOffsetOutOfRange)
		topic.TopicID, topic.Partitions = p.TopicID, append(topic.Partitions, rejected)
		response.Topics = append(response.Topics, topic)
		m.HandleFetchResponse(Source{Broker: 3}, response, nil)
	}
	t.Error("the follower asks by its leader epoch again and again")
}

// Only the leader's high watermark distinguishes old history from a backfill that writes now.
func TestOnlyAFollowerThatCatchesUpDropsExpiredProducers(t *testing.T) {
	const count = 10_000
	var batches []byte
	for i := range int64(count) {
		batches, _ = protocol.AppendBatch(batches, protocol.BatchOptions{BaseOffset: i, Producer: &protocol.Producer{ID: i}}, protocol.Record{Timestamp: 1})
	}
	for _, leaderHighWatermark := range []int64{0, count} {
		p := mustApply(t, testManager(t, 2), command(1, 2, 0, 0, 1))
		if _, err := p.appendFromLeader(0, batches, leaderHighWatermark, 0); err != nil {
			t.Fatal(err)
		}
		l, _ := p.Log()
		known := l.ActiveProducers()
		if isInSync := leaderHighWatermark == 0; (len(known) == count) != isInSync || known[len(known)-1].ProducerID != count-1 {
			t.Errorf("with the leader's high watermark at %d, the follower knows %d producers", leaderHighWatermark, len(known))
		}
	}
}
