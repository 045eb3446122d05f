package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// testStream is a replica stream between two managers, for a bubble of synctest. Each frame takes the time that delay returns.
type testStream struct {
	ctx      context.Context
	cancel   context.CancelFunc
	delay    func() time.Duration
	breaks   func() bool // asked for each frame
	up, down chan timedFrame

	framesDown, framesUp, largestFrame atomic.Int64
	bytesDown                          atomic.Int64
	isExpiring                         atomic.Bool
	stalledUntil                       atomic.Int64 // Unix time in ns until which the follower reads nothing
}

type timedFrame struct {
	at    time.Time
	bytes []byte
}

// testWindow is how many frames from the leader fit into a testStream.
const testWindow = 64

func openTestStream(sender *StreamSender, delay func() time.Duration, breaks func() bool) *testStream {
	s := &testStream{delay: delay, breaks: breaks, up: make(chan timedFrame, 1<<16), down: make(chan timedFrame, testWindow)}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	go func() {
		var reading sync.WaitGroup
		reading.Go(func() {
			defer s.cancel()
			for frame, err := s.take(s.up); err == nil; frame, err = s.take(s.up) {
				if err := sender.Receive(frame); err != nil {
					panic(err)
				}
			}
		})
		sender.Run(s.ctx, s.push)
		s.cancel()
		reading.Wait()
		sender.Close()
	}()
	return s
}

// flatten returns the bytes of a frame without its size.
func flatten(frame *StreamFrame) (bytes []byte, err error) {
	done := 4
	for i := range frame.Records {
		if records := &frame.Records[i]; records.Region.Size() > 0 {
			if err == nil {
				bytes, err = records.Region.AppendStored(append(bytes, frame.Bytes[done:records.At]...))
			}
			records.Region.Release()
			done = records.At
		}
	}
	return append(bytes, frame.Bytes[done:]...), err
}

func (s *testStream) push(frame *StreamFrame) error {
	bytes, err := flatten(frame)
	if err != nil {
		return err
	}
	if size := int(binary.BigEndian.Uint32(frame.Bytes)); size != len(bytes) {
		panic("a frame has a wrong size")
	}
	s.framesDown.Add(1)
	s.bytesDown.Add(4 + int64(len(bytes)))
	s.largestFrame.Store(max(s.largestFrame.Load(), int64(len(bytes))))
	select {
	case s.down <- timedFrame{time.Now().Add(s.delay()), bytes}:
		return nil
	case <-s.ctx.Done():
		return errConnection
	}
}

// sleepUntil returns at the given time, or with errConnection if the stream is closed. Keep its early returns: without them,
// the race detector of Go 1.26.8 has crashed.
func (s *testStream) sleepUntil(at time.Time) error {
	if s.ctx.Err() != nil {
		return errConnection
	}
	if !at.After(time.Now()) {
		return nil
	}
	select {
	case <-time.After(time.Until(at)):
		return nil
	case <-s.ctx.Done():
		return errConnection
	}
}

func (s *testStream) take(frames <-chan timedFrame) ([]byte, error) {
	select {
	case frame := <-frames:
		if s.breaks() {
			return nil, errConnection
		}
		return frame.bytes, s.sleepUntil(frame.at)
	case <-s.ctx.Done():
		return nil, errConnection
	}
}

func (s *testStream) Receive() ([]byte, error) {
	frame, err := s.take(s.down)
	if err == nil {
		err = s.sleepUntil(time.Unix(0, s.stalledUntil.Load()))
	}
	return frame, err
}

func (s *testStream) Send(frames []byte) error {
	s.framesUp.Add(1)
	for at := time.Now().Add(s.delay()); len(frames) > 0; {
		end := 4 + binary.BigEndian.Uint32(frames)
		s.up <- timedFrame{at, slices.Clone(frames[4:end])}
		frames = frames[end:]
	}
	return nil
}

func (s *testStream) IsExpiring() bool { return s.isExpiring.Load() }
func (s *testStream) Close() error     { s.cancel(); return nil }

const testRoundTrip = 20 * time.Millisecond

// distantCluster is broker 1, which leads all partitions of the test topic, and its followers 2 and 3 a round trip away. The test
// is the controller, and no broker may propose a change of an ISR.
type distantCluster struct {
	t          *testing.T
	brokers    [4]*Manager
	partitions int32
	minInSync  int
	files      slowCheckpoints // of the followers

	fetchers       atomic.Int32
	rejectsStreams atomic.Bool
	fetches        atomic.Int64
	attempts       atomic.Int64 // to open a stream

	mu      sync.Mutex
	streams [4][]*testStream // by follower; the newest is last
}

// slowCheckpoints counts the writes of the checkpoints of log start offsets, and lets each take some time.
type slowCheckpoints struct {
	log.FS
	writes atomic.Int64
	delay  atomic.Int64 // a time.Duration
}

func (fs *slowCheckpoints) Rename(from, to string) error {
	// Each write of the checkpoint begins with its copy beside the journal, which does not count as another one.
	if strings.HasSuffix(to, log.LogStartCheckpointName) && !strings.Contains(to, log.JournalDirName) {
		fs.writes.Add(1)
		time.Sleep(time.Duration(fs.delay.Load()))
	}
	return fs.FS.Rename(from, to)
}

func newDistantCluster(t *testing.T, partitions int32, minInSync int) *distantCluster {
	c := &distantCluster{t: t, partitions: partitions, minInSync: minInSync, files: slowCheckpoints{FS: log.OS{}}}
	c.fetchers.Store(1)
	for id := int32(1); id <= 3; id++ {
		opts := log.ManagerOptions{Dirs: []string{t.TempDir()}, NodeID: id, NoBackground: true}
		if id != 1 {
			opts.FS = &c.files
		}
		logs, err := log.OpenManager(t.Context(), opts)
		if err != nil {
			t.Fatal(err)
		}
		c.brokers[id] = NewManager(Options{
			BrokerID: id, Logs: logs, Controller: c, ReplicaLagMax: time.Second,
			Fetchers:    func() int { return int(c.fetchers.Load()) },
			UsesStreams: func() bool { return true },
			Connect:     func(context.Context, int32) (LeaderConnection, error) { return &distantConnection{cluster: c}, nil },
			OpenStream:  func(context.Context, Source, int64) (StreamConnection, error) { return c.openStream(id) },
		})
		t.Cleanup(func() {
			c.brokers[id].Close()
			time.Sleep(time.Second) // for the leader's ends of its streams
			logs.Close(context.Background())
		})
	}
	return c
}

// AlterPartition implements Controller.
func (c *distantCluster) AlterPartition(_ context.Context, r metadata.AlterPartition) ([]metadata.AlterPartitionResult, error) {
	if c.t.Context().Err() == nil {
		c.t.Errorf("the leader proposes %+v", r.Partitions)
	}
	return nil, errors.ErrUnsupported
}

func (c *distantCluster) openStream(follower int32) (StreamConnection, error) {
	c.attempts.Add(1)
	time.Sleep(6 * testRoundTrip) // for TCP, TLS and a login
	if c.rejectsStreams.Load() {
		return nil, errors.ErrUnsupported
	}
	s := openTestStream(c.brokers[1].NewStreamSender(follower, -1), func() time.Duration { return testRoundTrip / 2 }, func() bool { return false })
	c.mu.Lock()
	defer c.mu.Unlock()
	c.streams[follower] = append(c.streams[follower], s)
	return s, nil
}

func (c *distantCluster) streamOf(follower int32) *testStream {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.streams[follower][len(c.streams[follower])-1]
}

// elect gives the brokers the commands for a leader epoch.
func (c *distantCluster) elect(leaderEpoch int32, brokers ...int32) {
	for _, id := range brokers {
		var commands []Command
		for n := range c.partitions {
			commands = append(commands, command(1, id, leaderEpoch, leaderEpoch, 1, 2, 3))
			commands[n].Partition = n
		}
		settings := TopicSettings{Log: log.DefaultConfig(), MinInSyncReplicas: c.minInSync}
		if errs := c.brokers[id].Apply(commands, func(string) TopicSettings { return settings }); errs != nil {
			c.t.Fatal(errs)
		}
	}
}

// start elects the leader, and waits until the followers have settled.
func (c *distantCluster) start() *distantCluster {
	c.elect(0, 1, 2, 3)
	time.Sleep(2 * time.Second)
	return c
}

func (c *distantCluster) wantStreamed(partitions int) {
	c.t.Helper()
	for _, id := range []int32{2, 3} {
		if got := c.brokers[id].StreamedPartitions(); got != partitions {
			c.t.Fatalf("broker %d streams %d partitions, want %d", id, got, partitions)
		}
	}
}

func (c *distantCluster) logOf(broker, partition int32) *log.Log {
	l, err := c.brokers[broker].Get(testTopic.Topic, partition).Log()
	if err != nil {
		c.t.Fatal(err)
	}
	return l
}

// write appends a record with acks=all. The channel gets the time that the writer has waited.
func (c *distantCluster) write(partition int32, value string) <-chan time.Duration {
	p, began, took := c.brokers[1].Get(testTopic.Topic, partition), time.Now(), make(chan time.Duration, 1)
	info := appendTo(c.t, p, value)
	p.When(Acknowledgement{LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1, Replicated: true}, func(err error) {
		if err != nil && c.t.Context().Err() == nil {
			c.t.Error(err)
		}
		took <- time.Since(began)
	})
	return took
}

// distantConnection serves fetches without a session.
type distantConnection struct {
	LeaderConnection
	cluster *distantCluster
}

func (c *distantConnection) Close() error { return nil }

func (c *distantConnection) Fetch(_ context.Context, r *kmsg.FetchRequest) (*kmsg.FetchResponse, error) {
	c.cluster.fetches.Add(1)
	time.Sleep(testRoundTrip / 2)
	response, topic := kmsg.NewPtrFetchResponse(), kmsg.NewFetchResponseTopic()
	topic.TopicID = protocol.UUID{1}
	for _, asked := range r.Topics {
		for i := range asked.Partitions {
			p := c.cluster.brokers[1].Get(testTopic.Topic, asked.Partitions[i].Partition)
			topic.Partitions = append(topic.Partitions, serveFetch(p, r, &asked.Partitions[i]))
		}
	}
	response.Topics = append(response.Topics, topic)
	time.Sleep(testRoundTrip / 2)
	return response, nil
}
