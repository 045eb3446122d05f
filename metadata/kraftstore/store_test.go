package kraftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// controllers plays two controllers, a:1 and b:1, that create and delete topics.
type controllers struct {
	mu      sync.Mutex
	leader  string
	epoch   int32
	batches []heldBatch
	start   int64 // of the log; what comes before is in a snapshot only
	topics  map[string]protocol.UUID
	changed chan struct{} // closed and replaced with each change
	// failNext makes the active controller die after it has executed the next command, before it responds.
	failNext bool
	created  int
	conns    []*conn
	// unreachable is the address of a controller whose machine does not respond.
	unreachable string
	dialing     chan struct{} // gets an element when it is dialed
	// newLeader is how many fetches get no high watermark: a new controller does not know it yet.
	newLeader int
	// intercept replaces the responses to some requests. After an error the controller closes the connection.
	intercept func(kmsg.Request) (kmsg.Response, error)
	// lost are the replicas that brokers have assigned to a lost directory.
	lost []metadata.DirAssignment
}

func newControllers() *controllers {
	c := &controllers{leader: "a:1", epoch: 1, topics: map[string]protocol.UUID{}, changed: make(chan struct{}), dialing: make(chan struct{}, 100)}
	c.write(featureRecord("metadata.version", 33))
	return c
}

func (c *controllers) end() int64 {
	if len(c.batches) == 0 {
		return 0
	}
	return c.batches[len(c.batches)-1].end().offset
}

func (c *controllers) write(records ...[]byte) {
	batch, _, err := nextBatch(batchOf(c.end(), c.epoch, records...))
	if err != nil {
		panic(err)
	}
	c.batches = append(c.batches, batch)
	close(c.changed)
	c.changed = make(chan struct{})
}

// fail lets the other controller lead.
func (c *controllers) fail() {
	c.leader = map[string]string{"a:1": "b:1", "b:1": "a:1"}[c.leader]
	c.epoch++
	c.write(noOpRecord)
}

type conn struct {
	*controllers
	address string
	closed  chan struct{}
	once    sync.Once
}

func (c *controllers) dial(ctx context.Context, address string) (Conn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if address == c.unreachable {
		c.mu.Unlock()
		c.dialing <- struct{}{}
		<-ctx.Done()
		c.mu.Lock()
		return nil, ctx.Err()
	}
	made := &conn{controllers: c, address: address, closed: make(chan struct{})}
	c.conns = append(c.conns, made)
	return made, nil
}

// disconnect breaks all connections.
func (c *controllers) disconnect() {
	for _, conn := range c.conns {
		conn.Close()
	}
	c.conns = nil
}

func (c *conn) Close() error {
	c.once.Do(func() { close(c.closed) })
	return nil
}

func (c *conn) LowerVersion(kmsg.Request) error { return nil }

func (c *conn) Request(ctx context.Context, r kmsg.Request) (kmsg.Response, error) {
	select {
	case <-c.closed:
		return nil, io.ErrClosedPipe
	default:
	}
	if r, ok := r.(*kmsg.FetchRequest); ok {
		return c.fetch(ctx, r)
	}
	c.mu.Lock()
	replaced := c.intercept
	c.mu.Unlock()
	if replaced != nil {
		if resp, err := replaced(r); resp != nil || err != nil {
			return resp, err
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	var resp kmsg.Response
	switch r := r.(type) {
	case *kmsg.CreateTopicsRequest:
		resp = c.createTopic(r.Topics[0].Topic)
	case *kmsg.DeleteTopicsRequest:
		resp = c.deleteTopic(*r.Topics[0].Topic)
	case *kmsg.FetchSnapshotRequest:
		resp = c.snapshot(r.Topics[0].Partitions[0].Position)
	case *kmsg.AssignReplicasToDirsRequest:
		resp = c.assign(r)
	case *kmsg.BrokerHeartbeatRequest:
		resp = &kmsg.BrokerHeartbeatResponse{IsCaughtUp: true, IsFenced: true}
	default:
		return nil, fmt.Errorf("unexpected %T", r)
	}
	if c.failNext {
		c.failNext = false
		c.fail()
		return nil, io.ErrUnexpectedEOF
	}
	return resp, nil
}

func (c *conn) createTopic(name string) kmsg.Response {
	out := kmsg.NewCreateTopicsResponseTopic()
	out.Topic, out.NumPartitions, out.ReplicationFactor = name, 1, 1
	switch {
	case c.address != c.leader:
		out.ErrorCode = int16(protocol.ErrNotController)
	case c.topics[name] != protocol.UUID{}:
		out.ErrorCode = int16(protocol.ErrTopicAlreadyExists)
	default:
		id := protocol.NewUUID()
		c.topics[name], out.TopicID = id, id
		c.created++
		c.write(topicRecord(name, id), partitionRecord(id, 0, []int32{1}, []int32{1}, 1))
	}
	return &kmsg.CreateTopicsResponse{Topics: []kmsg.CreateTopicsResponseTopic{out}}
}

// snapshot returns a piece of the snapshot of the log before start. Here, the records themselves are one.
func (c *conn) snapshot(at int64) kmsg.Response {
	var all []byte
	for _, b := range c.batches {
		if b.header.BaseOffset < c.start {
			all = append(all, b.bytes...)
		}
	}
	p := kmsg.NewFetchSnapshotResponseTopicPartition()
	p.Size, p.Position, p.Bytes = int64(len(all)), at, all[at:min(int(at)+100, len(all))]
	return &kmsg.FetchSnapshotResponse{Topics: []kmsg.FetchSnapshotResponseTopic{{Partitions: []kmsg.FetchSnapshotResponseTopicPartition{p}}}}
}

// assign writes the directories of a broker's replicas to the log.
func (c *conn) assign(r *kmsg.AssignReplicasToDirsRequest) kmsg.Response {
	resp := &kmsg.AssignReplicasToDirsResponse{}
	for _, d := range r.Directories {
		out := kmsg.AssignReplicasToDirsResponseDirectory{ID: d.ID}
		for _, t := range d.Topics {
			topic := kmsg.AssignReplicasToDirsResponseDirectoryTopic{TopicID: t.TopicID}
			for _, p := range t.Partitions {
				c.lost = append(c.lost, metadata.DirAssignment{Directory: d.ID, TopicID: t.TopicID, Partition: p.Partition})
				c.write(directoryRecord(t.TopicID, p.Partition, d.ID))
				topic.Partitions = append(topic.Partitions, kmsg.AssignReplicasToDirsResponseDirectoryTopicPartition{Partition: p.Partition})
			}
			out.Topics = append(out.Topics, topic)
		}
		resp.Directories = append(resp.Directories, out)
	}
	return resp
}

func (c *conn) deleteTopic(name string) kmsg.Response {
	out := kmsg.NewDeleteTopicsResponseTopic()
	out.Topic = &name
	switch {
	case c.address != c.leader:
		out.ErrorCode = int16(protocol.ErrNotController)
	case c.topics[name] == protocol.UUID{}:
		out.ErrorCode = int16(protocol.ErrUnknownTopicOrPartition)
	default:
		c.write(removeTopicRecord(c.topics[name]))
		delete(c.topics, name)
	}
	return &kmsg.DeleteTopicsResponse{Topics: []kmsg.DeleteTopicsResponseTopic{out}}
}

func (c *conn) fetch(ctx context.Context, r *kmsg.FetchRequest) (kmsg.Response, error) {
	asked := r.Topics[0].Partitions[0]
	wait := time.After(time.Duration(r.MaxWaitMillis) * time.Millisecond)
	for {
		c.mu.Lock()
		out := kmsg.NewFetchResponseTopicPartition()
		out.HighWatermark = c.end()
		if c.newLeader > 0 {
			out.HighWatermark = -1
			if r.ReplicaState.ID < 0 { // the broker has asked because of a command
				c.newLeader--
			}
		}
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = int32(c.leader[0]), c.epoch
		switch {
		case asked.CurrentLeaderEpoch < c.epoch:
			out.ErrorCode = int16(protocol.ErrFencedLeaderEpoch)
		case c.address != c.leader:
			out.ErrorCode = int16(protocol.ErrNotLeaderOrFollower)
		case asked.FetchOffset < c.start:
			out.SnapshotID.EndOffset, out.SnapshotID.Epoch = c.start, c.epoch
		}
		for _, b := range c.batches {
			if out.ErrorCode == 0 && b.header.BaseOffset >= max(asked.FetchOffset, c.start) && out.SnapshotID.Epoch < 0 {
				out.RecordBatches = append(out.RecordBatches, b.bytes...)
			}
		}
		changed := c.changed
		c.mu.Unlock()
		done := out.ErrorCode != 0 || len(out.RecordBatches) > 0 || out.SnapshotID.Epoch >= 0
		if !done {
			select {
			case <-changed:
				continue
			case <-c.closed:
				return nil, io.ErrClosedPipe
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-wait:
			}
		}
		t := kmsg.NewFetchResponseTopic()
		t.Partitions = append(t.Partitions, out)
		return &kmsg.FetchResponse{Topics: []kmsg.FetchResponseTopic{t},
			Brokers: []kmsg.FetchResponseBroker{{NodeID: out.CurrentLeader.LeaderID, Host: string(rune(out.CurrentLeader.LeaderID)), Port: 1}}}, nil
	}
}

func openTest(t *testing.T, c *controllers, addresses ...string) *Store {
	t.Helper()
	if addresses == nil {
		addresses = []string{"b:1", "a:1"}
	}
	s, err := Open(t.Context(), Options{Dial: c.dial, Controllers: addresses, NodeID: 2, ClusterID: "test", StoppedEpoch: -1, Features: testFeatures})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { s.Close() })
	return s
}

// A controller may die after it has executed a command and before it responds. The next one then says that there is nothing
// to do, which is a success for the client.
func TestCommandIsExecutedOnceWhenTheControllerDies(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	topics := []metadata.NewTopic{{Name: "orders", Partitions: 1, ReplicationFactor: 1}}
	for round := range 3 {
		c.mu.Lock()
		c.failNext = true
		c.mu.Unlock()
		created, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: topics})
		if err != nil || len(created) != 1 || created[0].Err != nil || created[0].ID != s.Image().Topic("orders").ID || created[0].Partitions != 1 {
			t.Fatalf("round %d: %+v, %v", round, created, err)
		}
		if again, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: topics}); err != nil || !errors.Is(again[0].Err, protocol.ErrTopicAlreadyExists) {
			t.Fatalf("round %d: the second creation: %+v, %v", round, again, err)
		}
		c.mu.Lock()
		c.failNext = true
		c.mu.Unlock()
		deleted, err := s.DeleteTopics(t.Context(), []metadata.TopicRef{{Name: "orders"}})
		if err != nil || len(deleted) != 1 || deleted[0].Err != nil || deleted[0].Name != "orders" || s.Image().Topic("orders") != nil {
			t.Fatalf("round %d: %+v, %v", round, deleted, err)
		}
		if again, err := s.DeleteTopics(t.Context(), []metadata.TopicRef{{Name: "orders"}}); err != nil ||
			!errors.Is(again[0].Err, protocol.ErrUnknownTopicOrPartition) {
			t.Fatalf("round %d: the second deletion: %+v, %v", round, again, err)
		}
	}
	if c.created != 3 {
		t.Errorf("%d topics were created", c.created)
	}
}

// A command can be read when it returns, and every subscriber has been called before.
func TestCommandCanBeReadWhenItReturns(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	seen := map[string]bool{}
	var mu sync.Mutex
	defer s.Subscribe(func(d *metadata.Delta, _ *metadata.Image) {
		mu.Lock()
		defer mu.Unlock()
		for _, t := range d.TopicsCreated {
			seen[t.Name] = true
		}
	})()
	for i := range 20 {
		name := fmt.Sprint("topic-", i)
		if out, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name}}}); err != nil || out[0].Err != nil {
			t.Fatal(out, err)
		}
		mu.Lock()
		if s.Image().Topic(name) == nil || !seen[name] {
			t.Errorf("%s cannot be read", name)
		}
		mu.Unlock()
	}
	over, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := s.CreateTopics(over,
		metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "late"}}}); !errors.Is(err, protocol.ErrRequestTimedOut) || s.Image().Topic("late") != nil {
		t.Errorf("a command whose time is over: %v", err)
	}
}

// The store ends with an error when the cluster gets something that this program does not know.
func TestStoreFailsAtUnknownMetadata(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.write(featureRecord("metadata.version", 99))
	c.mu.Unlock()
	select {
	case err := <-s.Failed():
		if !strings.Contains(err.Error(), "metadata.version at level 99") {
			t.Error(err)
		}
	case <-time.After(time.Minute):
		t.Error("no error")
	}
	if _, err := Open(t.Context(), Options{Dial: c.dial, Controllers: []string{"a:1"}, ClusterID: "test",
		Features: testFeatures}); !errors.Is(err, protocol.ErrUnsupportedVersion) {
		t.Errorf("a new store: %v", err)
	}
}

// Controllers of Apache Kafka know no single replicas that fail, only directories.
func TestFailedReplicaIsAssignedToALostDirectory(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	if _, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders"}}}); err != nil {
		t.Fatal(err)
	}
	beat := metadata.BrokerHeartbeat{ID: 1, FailedReplicas: []protocol.TopicPartition{{Topic: "orders"}, {Topic: "deleted"}}}
	for range 3 { // it is reported once
		if _, err := s.Heartbeat(t.Context(), beat); err != nil {
			t.Fatal(err)
		}
	}
	topic := s.Image().Topic("orders")
	if want := (metadata.DirAssignment{Directory: metadata.DirectoryLost, TopicID: topic.ID}); len(c.lost) != 1 ||
		c.lost[0] != want || topic.Partitions[0].Directory(1) != metadata.DirectoryLost {
		t.Errorf("assigned %v, partition %+v", c.lost, topic.Partitions[0])
	}
}

// A failure that cannot be reported must not cost the broker its other replicas.
func TestBrokerStaysAliveWhenAFailureCannotBeReported(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	createTopic(t, s, "orders")
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		if _, ok := r.(*kmsg.AssignReplicasToDirsRequest); ok {
			return &kmsg.AssignReplicasToDirsResponse{ErrorCode: int16(protocol.ErrUnknownServerError)}, nil
		}
		return nil, nil
	}
	c.mu.Unlock()
	if beat, err := s.Heartbeat(t.Context(),
		metadata.BrokerHeartbeat{ID: 1, FailedReplicas: []protocol.TopicPartition{{Topic: "orders"}}}); err != nil || !beat.IsCaughtUp {
		t.Errorf("%+v, %v", beat, err)
	}
}

// A broker that is leaving decides by its image whether the others can do without it.
func TestImageIsCurrentAfterHeartbeatOfLeavingBroker(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.write(registerRecord(1))
	c.mu.Unlock()
	for range 20 {
		c.mu.Lock()
		c.write(noOpRecord)
		last := c.end() - 1
		c.mu.Unlock()
		if _, err := s.Heartbeat(t.Context(), metadata.BrokerHeartbeat{ID: 1, AsksToStop: true}); err != nil || s.applied.Load() < last {
			t.Fatalf("offset %d of %d is applied: %v", s.applied.Load(), last, err)
		}
	}
}

// A broker that was offline for so long that the log has been truncated gets a snapshot while it runs. What is not in it is
// gone.
func TestBrokerBehindTheLogGetsASnapshot(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	for _, name := range []string{"old", "kept"} {
		if _, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name}}}); err != nil {
			t.Fatal(err)
		}
	}
	deltas := make(chan *metadata.Delta, 10)
	defer s.Subscribe(func(d *metadata.Delta, _ *metadata.Image) { deltas <- d })()
	<-deltas // the whole image
	version := s.Image().Version()
	c.mu.Lock()
	id := protocol.NewUUID()
	c.write(removeTopicRecord(c.topics["old"]))
	c.write(topicRecord("new", id), partitionRecord(id, 0, []int32{1}, []int32{1}, 1))
	c.start = c.end()
	c.mu.Unlock()
	select {
	case d := <-deltas:
		if len(d.TopicsCreated) != 1 || len(d.TopicsDeleted) != 1 || d.After.Topic("kept") != d.After.TopicByID(c.topics["kept"]) || d.After.Version() <= version {
			t.Errorf("delta %+v", d)
		}
	case <-time.After(time.Minute):
		t.Fatal("no image is made of the snapshot")
	}
	if _, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "later"}}}); err != nil || s.Image().Topic("later") == nil {
		t.Errorf("after the snapshot: %v", err)
	}
}

func createTopic(t *testing.T, s *Store, name string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if out, err := s.CreateTopics(ctx, metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: name}}}); err != nil ||
		out[0].Err != nil || s.Image().Topic(name) == nil {
		t.Fatalf("create %s: %+v, %v, in the image: %v", name, out, err, s.Image().Topic(name) != nil)
	}
}

// The configuration may name only controllers that do not lead. They name the one that does.
func TestControllerIsFoundAgainAfterALostConnection(t *testing.T) {
	c := newControllers()
	s := openTest(t, c, "b:1")
	for range 3 {
		c.mu.Lock()
		c.disconnect()
		c.mu.Unlock()
		createTopic(t, s, fmt.Sprint("topic-", c.created))
	}
}

// A new controller does not know at first up to where the log is committed. Then a command has to wait before it returns.
func TestCommandCanBeReadUnderANewController(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.newLeader = 3
	c.mu.Unlock()
	createTopic(t, s, "orders")
}

// A command that is about to connect to a controller whose machine has just failed goes to the next one.
func TestCommandLeavesAControllerThatCannotBeReached(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.unreachable = "a:1"
	c.mu.Unlock()
	t.Run("group", func(t *testing.T) {
		t.Run("command", func(t *testing.T) {
			t.Parallel()
			createTopic(t, s, "orders")
		})
		t.Run("next controller", func(t *testing.T) {
			t.Parallel()
			<-c.dialing
			c.mu.Lock()
			defer c.mu.Unlock()
			c.unreachable = ""
			c.fail()
			c.disconnect()
		})
	})
}

// A controller may close the connection at every attempt, for example because a request is larger than it accepts.
func TestCommandWithoutAResponseTimesOut(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		if _, ok := r.(*kmsg.CreateTopicsRequest); ok {
			return nil, io.ErrUnexpectedEOF
		}
		return nil, nil
	}
	c.mu.Unlock()
	s.commandTimeout = 100 * time.Millisecond
	if _, err := s.CreateTopics(t.Context(), metadata.CreateTopics{Topics: []metadata.NewTopic{{Name: "orders"}}}); !errors.Is(err, protocol.ErrRequestTimedOut) {
		t.Error(err)
	}
}

// Client queries about the quorum count as commands: there may be many at once, and each needs a connection.
func TestQuestionsAboutTheQuorumAreBounded(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	asked, release := make(chan struct{}, 2*maxCommands), make(chan struct{})
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		if _, ok := r.(*kmsg.DescribeQuorumRequest); !ok {
			return nil, nil
		}
		asked <- struct{}{}
		<-release
		return &kmsg.DescribeQuorumResponse{ErrorCode: int16(protocol.ErrClusterAuthorizationFailed)}, nil
	}
	c.mu.Unlock()
	var asking sync.WaitGroup
	for range 2 * maxCommands {
		asking.Go(func() { s.Quorum() })
	}
	for range maxSenderCommands {
		<-asked
	}
	if len(s.turns.all) != maxSenderCommands {
		t.Errorf("%d commands are under way", len(s.turns.all))
	}
	close(release)
	asking.Wait()
}

// A request may name a topic several times, between others. The results have the order of the request, and the handler relies on it.
func TestElectionResultsAreInTheOrderAsked(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		asked, ok := r.(*kmsg.ElectLeadersRequest)
		if !ok {
			return nil, nil
		}
		resp := &kmsg.ElectLeadersResponse{}
		for _, t := range asked.Topics {
			topic := kmsg.ElectLeadersResponseTopic{Topic: t.Topic}
			for _, n := range t.Partitions {
				p := kmsg.ElectLeadersResponseTopicPartition{Partition: n}
				if n == 1 {
					p.ErrorCode = int16(protocol.ErrElectionNotNeeded)
				}
				topic.Partitions = append(topic.Partitions, p)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		return resp, nil
	}
	c.mu.Unlock()
	asked := []protocol.TopicPartition{{Topic: "a"}, {Topic: "b"}, {Topic: "a", Partition: 1}, {Topic: "a"}}
	results, err := s.ElectLeaders(t.Context(), metadata.ElectLeaders{Partitions: asked})
	if err != nil || len(results) != len(asked) {
		t.Fatal(results, err)
	}
	for i, r := range results {
		if r.TopicPartition != asked[i] || (r.Err != nil) != (asked[i].Partition == 1) {
			t.Errorf("result %d is of %s: %v", i, r.TopicPartition, r.Err)
		}
	}
}

// Controllers of Apache Kafka rely on brokers for some checks. They take a setting without a value for one that is to be removed.
func TestAlterationsAreCheckedBeforeTheyAreSent(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		switch r := r.(type) {
		case *kmsg.IncrementalAlterConfigsRequest, *kmsg.AlterConfigsRequest:
			t.Errorf("sent %+v", r)
			return nil, io.ErrUnexpectedEOF
		}
		return nil, nil
	}
	c.mu.Unlock()
	s.commandTimeout = 100 * time.Millisecond
	one := "1"
	for _, test := range []struct {
		resource metadata.ResourceType
		name     string
		values   []*string // of alterations of the same resource
		text     string
	}{
		{metadata.BrokerResource, "", []*string{nil, &one}, "at most once"}, // also if one of them is invalid
		{metadata.BrokerResource, "", []*string{nil}, "Null value"},
		{metadata.TopicResource, "orders", []*string{nil}, "Null value"},
		{metadata.GroupResource, "readers", []*string{nil}, "Null value"},
	} {
		var alter metadata.IncrementalAlterConfigs
		var replace metadata.AlterConfigs
		for _, value := range test.values {
			resource := metadata.ConfigResource{Type: test.resource, Name: test.name}
			alter.Alterations = append(alter.Alterations, metadata.ConfigAlteration{Resource: resource, Changes: []metadata.ConfigChange{{Name: "x", Value: value}}})
			replace.Replacements = append(replace.Replacements,
				metadata.ConfigReplacement{Resource: resource, Entries: []metadata.ConfigEntry{{Name: "x", Value: value}}})
		}
		altered, err := s.IncrementalAlterConfigs(t.Context(), alter)
		replaced, err2 := s.AlterConfigs(t.Context(), replace)
		if err = errors.Join(err, err2); err != nil {
			t.Errorf("%v: %v", test.resource, err)
		}
		for _, r := range append(altered, replaced...) {
			if r.Err == nil || !strings.Contains(r.Err.Error(), test.text) {
				t.Errorf("%v: %v", r.Resource, r.Err)
			}
		}
	}
}

// An operator may drain one broker after the other, by way of different brokers.
func TestListIsExtendedByWhatAnotherBrokerHasJustAdded(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	s.decider = controller.New(controller.Options{Schema: lists{}})
	sent := ""
	c.mu.Lock()
	c.newLeader = 3
	c.write(configRecord(metadata.BrokerResource, "", metadata.DrainedBrokersKey, "1"))
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		asked, ok := r.(*kmsg.IncrementalAlterConfigsRequest)
		if !ok {
			return nil, nil
		}
		sent = *asked.Resources[0].Configs[0].Value
		return &kmsg.IncrementalAlterConfigsResponse{Resources: []kmsg.IncrementalAlterConfigsResponseResource{{ResourceType: kmsg.ConfigResourceTypeBroker}}}, nil
	}
	c.mu.Unlock()
	value := "2"
	results, err := s.IncrementalAlterConfigs(t.Context(), metadata.IncrementalAlterConfigs{Alterations: []metadata.ConfigAlteration{{
		Resource: metadata.ConfigResource{Type: metadata.BrokerResource},
		Changes:  []metadata.ConfigChange{{Name: metadata.DrainedBrokersKey, Op: metadata.ConfigAppend, Value: &value}}}}})
	if err != nil || results[0].Err != nil || sent != "1,2" {
		t.Errorf("%v, %v, sent %q", results, err, sent)
	}
}

// lists is a schema in which all settings are lists.
type lists struct{}

func (lists) IsList(metadata.ResourceType, string) bool                        { return true }
func (lists) DefaultValue(metadata.ResourceType, string) (string, bool)        { return "", false }
func (lists) Validate(_ metadata.ConfigResource, _, _ map[string]string) error { return nil }

// What a client gets must be as if it had asked the controller itself: one result for an entity that is named twice, and the reason
// for a rejected feature without the words that are added to it later.
func TestResultsMatchTheControllerResponses(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		switch r := r.(type) {
		case *kmsg.AlterClientQuotasRequest:
			entity := []kmsg.AlterClientQuotasResponseEntryEntity{{Type: "user", Name: r.Entries[0].Entity[0].Name}}
			return &kmsg.AlterClientQuotasResponse{Entries: []kmsg.AlterClientQuotasResponseEntry{{ErrorCode: int16(protocol.ErrInvalidRequest), Entity: entity}}}, nil
		case *kmsg.UpdateFeaturesRequest:
			message := "The update failed for all features since the following feature had an error: Invalid update version 9 for feature x."
			return &kmsg.UpdateFeaturesResponse{ErrorCode: int16(protocol.ErrInvalidUpdateVersion), ErrorMessage: &message}, nil
		}
		return nil, nil
	}
	c.mu.Unlock()
	user := "alice"
	alteration := metadata.QuotaAlteration{Entity: []metadata.QuotaComponent{{Type: "user", Name: &user}}}
	if altered, err := s.AlterClientQuotas(t.Context(), []metadata.QuotaAlteration{alteration, alteration},
		false); err != nil || len(altered) != 1 || altered[0].Err == nil {
		t.Errorf("quotas: %+v, %v", altered, err)
	}
	updated, err := s.UpdateFeatures(t.Context(), []metadata.FeatureUpdate{{Name: "x", Level: 9}}, false)
	if rejected := (*protocol.Error)(nil); err != nil || !errors.As(updated[0].Err, &rejected) || rejected.Message != "Invalid update version 9 for feature x." {
		t.Errorf("features: %+v, %v", updated, err)
	}
}

// Controllers of Apache Kafka register, so a lost one can be removed by way of this broker too.
func TestControllerIsUnregistered(t *testing.T) {
	c := newControllers()
	s := openTest(t, c)
	removed := map[int32]bool{}
	c.mu.Lock()
	c.intercept = func(r kmsg.Request) (kmsg.Response, error) {
		asked, ok := r.(*kmsg.UnregisterControllerRequest)
		if !ok {
			return nil, nil
		}
		resp := &kmsg.UnregisterControllerResponse{}
		if removed[asked.ControllerID] {
			resp.ErrorCode = int16(protocol.ErrControllerIDNotRegistered)
		}
		removed[asked.ControllerID] = true
		return resp, nil
	}
	c.mu.Unlock()
	for _, want := range []error{nil, protocol.ErrControllerIDNotRegistered} {
		if err := s.UnregisterController(t.Context(), 7); !errors.Is(err, want) || !removed[7] {
			t.Errorf("%v, not %v", err, want)
		}
	}
}
