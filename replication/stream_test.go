package replication

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// The load lasts longer than replica.lag.time.max.ms, and some records are always under way. No follower leaves the ISR for that.
func TestRecordTakesOneRoundTripAndOneMessageEachWay(t *testing.T) {
	for _, partitions := range []int32{1, 12} {
		synctest.Test(t, func(t *testing.T) {
			const records = 1000
			c := newDistantCluster(t, partitions, 2).start()
			c.wantStreamed(int(partitions))
			fetches, s := c.fetches.Load(), c.streamOf(2)
			down, up := s.framesDown.Load(), s.framesUp.Load()
			var writes []<-chan time.Duration
			for n := range int32(records) {
				writes = append(writes, c.write(n%partitions, "a record"))
				time.Sleep(2*time.Millisecond + time.Microsecond) // so that no append falls together with an acknowledgement
			}
			for n, write := range writes {
				if took := <-write; took != testRoundTrip {
					t.Fatalf("record %d was acknowledged after %v", n, took)
				}
			}
			down, up = s.framesDown.Load()-down, s.framesUp.Load()-up
			if down != records || up > records || c.fetches.Load() != fetches {
				t.Errorf("%d records took %d frames, %d back, and %d fetches", records, down, up, c.fetches.Load()-fetches)
			}
		})
	}
}

func TestQuietStreamHasOnlyPings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 12, 2).start()
		<-c.write(0, "a record")
		time.Sleep(time.Second)
		fetches, s := c.fetches.Load(), c.streamOf(2)
		down, up := s.framesDown.Load(), s.framesUp.Load()
		time.Sleep(1000 * time.Second)
		down, up = s.framesDown.Load()-down, s.framesUp.Load()-up
		if down < 99 || down > 100 || up != down || c.fetches.Load() != fetches {
			t.Errorf("1,000 seconds took %d frames, %d back, and %d fetches", down, up, c.fetches.Load()-fetches)
		}
	})
}

func TestHighWatermarkGoesAloneOnlyWhenNeeded(t *testing.T) {
	for _, tt := range []struct {
		name        string
		minInSync   int
		hasConsumer bool
		want        time.Duration // from the append until the follower knows that the record is committed
	}{
		{"after a short time", 2, false, highWatermarkDelay + testRoundTrip/2},
		{"at once for a consumer of the follower", 2, true, testRoundTrip * 3 / 2},
		{"at once if the next leader could not raise it", 3, false, testRoundTrip * 3 / 2},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newDistantCluster(t, 1, tt.minInSync).start()
				if tt.hasConsumer {
					Wait([]*Partition{c.brokers[2].Get(testTopic.Topic, 0)}, log.UpToHighWatermark, 1, func() {})
				}
				c.write(0, "a record")
				time.Sleep(tt.want - time.Millisecond)
				before := c.logOf(2, 0).HighWatermark()
				time.Sleep(2 * time.Millisecond)
				if after := c.logOf(2, 0).HighWatermark(); before != 0 || after != 1 {
					t.Errorf("the high watermark is %d just before %v, and %d just after", before, tt.want, after)
				}
			})
		})
	}
}

func TestStalledFollowerHoldsUpNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const records = 4 * testWindow
		c := newDistantCluster(t, 2, 2).start()
		stalled, large := c.streamOf(2), strings.Repeat("x", 20<<10)
		stalled.stalledUntil.Store(time.Now().Add(500 * time.Millisecond).UnixNano())
		before := stalled.framesDown.Load()
		for range records {
			c.write(0, large)
			time.Sleep(time.Millisecond)
		}
		c.write(1, "a small record")
		time.Sleep(testRoundTrip)
		if end, built := c.logOf(3, 0).LogEndOffset(), stalled.framesDown.Load()-before; end != records || built > testWindow+2 {
			t.Errorf("the other follower has %d of %d records; %d frames were built for the stalled one", end, records, built)
		}

		// The partitions take turns, in frames of a bounded size.
		var endOfLarge int64
		arrived := make(chan struct{})
		Wait([]*Partition{c.brokers[1].Get(testTopic.Topic, 1)}, log.UpToHighWatermark, 1, func() {
			endOfLarge = c.logOf(1, 0).HighWatermark()
			close(arrived)
		})
		<-arrived
		if endOfLarge > records/2 {
			t.Errorf("the small record has waited for %d large ones", endOfLarge)
		}
		<-c.write(0, large)
		if size := stalled.largestFrame.Load(); size > 2*streamFrameBytes {
			t.Errorf("a frame has %d bytes", size)
		}
		if !bytes.Equal(allBytes(t, c.logOf(1, 0)), allBytes(t, c.logOf(2, 0))) {
			t.Error("the replicas differ")
		}
	})
}

// The followers get the command first. Their subscriptions wait at the leader, and no fetch is needed.
func TestNewLeaderEpochStaysOnStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 3, 2).start()
		<-c.write(0, "a record")
		fetches := c.fetches.Load()
		c.partitions++
		c.elect(1, 2, 3)
		time.Sleep(100 * time.Millisecond)
		c.elect(1, 1)
		for partition := range c.partitions {
			if took := <-c.write(partition, "a record"); took != testRoundTrip {
				t.Errorf("partition %d: acknowledged after %v", partition, took)
			}
		}
		if c.fetches.Load() != fetches {
			t.Errorf("%d fetches", c.fetches.Load()-fetches)
		}
	})
}

// The follower has a record that the leader lacks. A fetcher truncates it, and the partition returns to the stream.
func TestDivergingLogLeavesStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 1, 2).start()
		<-c.write(0, "a record")
		extra, err := protocol.AppendBatch(nil, protocol.BatchOptions{BaseOffset: 1}, protocol.Record{Timestamp: 1, Value: []byte("extra")})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := c.logOf(2, 0).AppendAsFollower(extra, 0); err != nil {
			t.Fatal(err)
		}
		c.elect(1, 1)
		write := c.write(0, "another record")
		c.elect(1, 2, 3)
		<-write
		if !bytes.Equal(allBytes(t, c.logOf(1, 0)), allBytes(t, c.logOf(2, 0))) {
			t.Error("the replicas differ")
		}
		time.Sleep(2 * streamRetry)
		c.wantStreamed(1)
	})
}

func TestFetchGoesOnWithoutStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 2, 2).start()
		c.rejectsStreams.Store(true)
		write := c.write(0, "a record that is under way")
		c.streamOf(2).Close()
		c.streamOf(3).Close()
		<-write
		before := c.attempts.Load()
		time.Sleep(time.Minute)
		<-c.write(1, "a record")
		c.wantStreamed(0)
		if attempts := c.attempts.Load() - before; attempts > 2*12 {
			t.Errorf("%d attempts to open a stream in a minute", attempts)
		}
		c.rejectsStreams.Store(false)
		time.Sleep(2 * time.Minute)
		c.wantStreamed(2)
		if held := c.brokers[1].senders.subscriptions.Load(); held != 2*2 {
			t.Errorf("%d subscriptions", held)
		}
	})
}

// The login of a new connection takes six round trips. Writers do not wait for it.
func TestExpiringStreamIsReplacedWithoutPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newDistantCluster(t, 3, 2).start()
		fetches, expiring := c.fetches.Load(), c.streamOf(2)
		expiring.isExpiring.Store(true)
		for n := range int32(300) {
			if took := <-c.write(n%3, "a record"); took > 2*testRoundTrip {
				t.Errorf("record %d was acknowledged after %v", n, took)
			}
		}
		if expiring.ctx.Err() == nil || c.fetches.Load() != fetches {
			t.Errorf("the old stream has ended by %v, and there were %d fetches", expiring.ctx.Err(), c.fetches.Load()-fetches)
		}
	})
}

// Retention at the leader passes one partition after the other, and each new log start offset goes out in a frame of its own.
func TestNewLogStartsHoldUpNoRecords(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const partitions = 40
		c := newDistantCluster(t, partitions, 2).start()
		for n := range int32(partitions) {
			<-c.write(n, "a record")
		}
		c.files.delay.Store(int64(100 * time.Millisecond))
		before := c.files.writes.Load()
		for n := range int32(partitions) {
			if _, err := c.logOf(1, n).RaiseLocalStartOffset(1); err != nil {
				t.Fatal(err)
			}
			c.brokers[1].Get(testTopic.Topic, n).Wake()
			time.Sleep(time.Millisecond)
		}
		if took := <-c.write(0, "a record"); took != testRoundTrip {
			t.Errorf("acknowledged after %v", took)
		}
		if low, _ := c.brokers[1].Get(testTopic.Topic, 0).LowWatermark(); low != 0 {
			t.Errorf("the low watermark is %d before the followers have it on their disks", low)
		}
		time.Sleep(time.Second)
		for n := range int32(partitions) {
			if low, err := c.brokers[1].Get(testTopic.Topic, n).LowWatermark(); low != 1 || err != nil {
				t.Errorf("partition %d has the low watermark %d, %v", n, low, err)
			}
		}
		if writes := c.files.writes.Load() - before; writes > 2*2 {
			t.Errorf("the two followers have written their checkpoints %d times", writes)
		}
	})
}

// oneRemoteRecord is metadata which says that the object store has the first record of each partition.
type oneRemoteRecord struct{ log.Remote }

func (oneRemoteRecord) Offsets(*log.Log) log.RemoteOffsets {
	return log.RemoteOffsets{Exists: true, End: 1, Next: 1}
}

// The leader has dropped its local copy, and says that the object store has the records. This broker has not seen them there.
func TestFollowerOfTieredPartitionKeepsRecordsWithoutProof(t *testing.T) {
	m, tiered := testManager(t, 2), log.DefaultConfig()
	tiered.RemoteStorage = true
	m.Apply([]Command{command(1, 2, 0, 0, 1, 2)}, func(string) TopicSettings { return TopicSettings{Log: tiered} })
	p := m.Get(testTopic.Topic, 0)
	batch, err := protocol.AppendBatch(nil, protocol.BatchOptions{}, protocol.Record{Timestamp: 1, Value: []byte("a record")})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.appendFromLeader(0, batch, 1, 0); err != nil {
		t.Fatal(err)
	}
	l, _ := p.Log()
	m.opts.Logs.SetRemote(oneRemoteRecord{})
	var starts logStartChanges
	starts.add(p, 1)
	starts.apply()
	if start := l.LocalStartOffset(); start != 0 {
		t.Errorf("the local log starts at %d", start)
	}

	// A new leader has no local record either. It knows the epochs of the remote log, so the follower does not begin again.
	followed := followedPartition{Partition: p, leaderEpoch: 1, compared: -1}
	if followed.cannotBeCompared(&kmsg.FetchResponseTopicPartition{LogStartOffset: 1}) {
		t.Error("the follower gives up its log")
	}
}

// num.replica.fetchers changes under load.
func TestPartitionsAreSpreadOverConnections(t *testing.T) {
	for _, rejectsStreams := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := newDistantCluster(t, 12, 2)
			c.rejectsStreams.Store(rejectsStreams)
			c.start()
			for _, fetchers := range []int{4, 3, 1} {
				c.fetchers.Store(int32(fetchers))
				for n := range int32(100) {
					<-c.write(n%12, "a record")
					time.Sleep(100 * time.Millisecond)
				}
				fs, counts := c.brokers[2].fetchers, map[copier]int{}
				fs.mu.Lock()
				for _, a := range fs.following {
					counts[a.copier]++
				}
				fs.mu.Unlock()
				for copier, count := range counts {
					if _, isFetcher := copier.(*fetcher); count != 12/fetchers || isFetcher != rejectsStreams {
						t.Errorf("with %d fetchers, a %T has %d partitions", fetchers, copier, count)
					}
				}
			}
		})
	}
}

func TestSenderRejectsWrongMessages(t *testing.T) {
	subscribe := protocol.FollowerMessage{Kind: protocol.StreamSubscribe, Subscription: 1, TopicID: protocol.UUID{1}, LastEpoch: -1, MaxBytes: 1}
	withoutEpoch, early := subscribe, subscribe
	withoutEpoch.LeaderEpoch = -1
	early.LeaderEpoch = 1
	acknowledge := func(offset int64) protocol.FollowerMessage {
		return protocol.FollowerMessage{Kind: protocol.StreamAcknowledge, Subscription: 1, Offset: offset}
	}
	for name, messages := range map[string][]protocol.FollowerMessage{
		"an unknown kind":                 {{Kind: 9}},
		"a number that is in use":         {subscribe, subscribe},
		"no leader epoch":                 {withoutEpoch},
		"an unknown subscription":         {acknowledge(0)},
		"a cancelled subscription":        {subscribe, {Kind: protocol.StreamCancel, Subscription: 1}, acknowledge(0)},
		"a subscription that waits":       {early, acknowledge(0)},
		"records that have not been sent": {subscribe, acknowledge(2)},
	} {
		t.Run(name, func(t *testing.T) {
			m := testManager(t, 1)
			p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
			appendTo(t, p, "the first batch")
			appendTo(t, p, "the second batch")
			s := m.NewStreamSender(2, -1)
			for i := range messages {
				if err := s.Receive(messages[i].AppendTo(nil)); (err != nil) != (i == len(messages)-1) {
					t.Errorf("message %d: %v", i, err)
				}
				s.NextFrame()
			}
			s.Close()
			if l, _ := p.Log(); l.HighWatermark() != 0 || m.senders.subscriptions.Load() != 0 {
				t.Errorf("high watermark %d, %d subscriptions", l.HighWatermark(), m.senders.subscriptions.Load())
			}
		})
	}
}

func TestSubscriptionsAreBounded(t *testing.T) {
	m := testManager(t, 1)
	m.senders.subscriptions.Store(maxSubscriptions - 1)
	s := m.NewStreamSender(2, -1)
	defer s.Close()
	for number, want := range []error{nil, errTooManySubscriptions} {
		subscribe := protocol.FollowerMessage{Kind: protocol.StreamSubscribe, Subscription: uint32(number), MaxBytes: 1}
		if err := s.Receive(subscribe.AppendTo(nil)); !errors.Is(err, want) {
			t.Errorf("subscription %d: %v", number, err)
		}
	}
}

// The follower subscribes to one partition again and again, also with a number that it has had.
func TestStreamHasOneSubscriptionForPartition(t *testing.T) {
	m := testManager(t, 1)
	p := mustApply(t, m, command(1, 1, 0, 0, 1, 2))
	appendTo(t, p, "a record")
	s := m.NewStreamSender(2, -1)
	defer s.Close()
	receive := func(kind protocol.FollowerMessageKind, number uint32, offset int64) {
		message := protocol.FollowerMessage{Kind: kind, Subscription: number, TopicID: p.TopicID, MaxBytes: 1, Offset: offset}
		if err := s.Receive(message.AppendTo(nil)); err != nil {
			t.Fatal(err)
		}
	}
	for number := range uint32(100) {
		receive(protocol.StreamSubscribe, number, 1)
	}
	s.NextFrame()
	if entries := len(s.feed.entries); entries != 1 {
		t.Errorf("the partition is in the feed %d times", entries)
	}
	receive(protocol.StreamCancel, 99, 0)
	receive(protocol.StreamSubscribe, 99, 0)
	if frame := s.NextFrame(); len(frame.Records) > 0 {
		t.Error("a subscription below the high watermark is served")
	}
}

func streamEventAt(kind eventKind, second int, broker int32, stream, offset, logEnd int64) event {
	e := fetchAt(second, broker, offset, logEnd)
	e.kind, e.subscription = kind, subscriptionID{stream: stream}
	return e
}

func TestLeaderTakesOnlyAcknowledgementsOfPresentSubscription(t *testing.T) {
	subscribe := func(stream, offset int64) event { return streamEventAt(subscribed, 1, 2, stream, offset, 9) }
	acknowledge := func(stream, offset int64) event { return streamEventAt(acknowledged, 1, 2, stream, offset, 9) }
	ofOldProcess := subscribe(1, 5)
	ofOldProcess.brokerEpoch = -1
	runLeaderCases(t, []leaderCase{
		{"an acknowledgement proves what a fetch would", testLeader(9, 0, 1, 1, 2), []leaderStep{
			{subscribe(1, 2), 2, nil},
			{acknowledge(1, 5), 5, nil},
		}},
		{"a newer subscription replaces it", testLeader(9, 0, 1, 1, 2), []leaderStep{
			{subscribe(1, 2), 2, nil},
			{subscribe(2, 2), 2, nil},
			{acknowledge(1, 5), 2, nil},
			{acknowledge(2, 4), 4, nil},
		}},
		{"a fetch ends it", testLeader(9, 0, 1, 1, 2), []leaderStep{
			{subscribe(1, 2), 2, nil},
			{fetchAt(1, 2, 4, 9), 4, nil},
			{acknowledge(1, 3), 4, nil},
			{acknowledge(1, 5), 4, nil},
		}},
		{"a late subscription lowers nothing", testLeader(9, 0, 1, 1, 2, 3), []leaderStep{
			{subscribe(2, 5), 0, nil},
			{subscribe(1, 2), 0, nil},
			{fetchAt(1, 3, 9, 9), 5, nil},
			{acknowledge(2, 9), 9, nil},
		}},
		{"an earlier process cannot subscribe", testLeader(9, 0, 1, 1, 2), []leaderStep{{ofOldProcess, 0, nil}}},
		{"no follower joins by a stream", testLeader(9, 0, 1, 1, 2, 3), []leaderStep{
			{subscribe(1, 2), 0, nil},
			{isrDecidedAt(1, 1, 3), 0, nil},
			{acknowledge(1, 9), 0, nil},
			{subscribe(2, 9), 0, nil},
			{fetchAt(2, 2, 9, 9), 0, []int32{1, 3, 2}},
		}},
		{"a follower that stays behind leaves the ISR", testLeader(9, 0, 1, 1, 2), []leaderStep{
			{subscribe(1, 2), 2, nil},
			{streamEventAt(acknowledged, 29, 2, 1, 8, 99), 8, nil},
			{tickAt(32), 8, []int32{1}},
		}},
		{"only the end of its own stream counts against a follower", testLeader(9, 0, 1, 1, 2), []leaderStep{
			{subscribe(2, 2), 2, nil},
			{streamEventAt(disconnected, 1, 2, 0, 0, 9), 2, nil},
			{streamEventAt(disconnected, 1, 2, 1, 0, 9), 2, nil},
			{tickAt(5), 2, nil},
			{streamEventAt(disconnected, 5, 2, 2, 0, 9), 2, nil},
			{tickAt(7), 2, []int32{1}},
		}},
	})
}

func TestMirrorTruncationEndsSubscriptions(t *testing.T) {
	l := testLeader(9, 0, 1, 1, 2)
	l.step(streamEventAt(subscribed, 1, 2, 1, 2, 9))
	l.restartAt(2, 2, at(1))
	if highWatermark, _ := l.step(streamEventAt(acknowledged, 2, 2, 1, 5, 5)); highWatermark != 2 {
		t.Errorf("records from before the cut have raised the high watermark to %d", highWatermark)
	}
}
