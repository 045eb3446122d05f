package zkstore

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// brokerUpdater sends the controller's decisions to one other broker: what its replicas have to do, which brokers are alive, and
// which broker leads each partition. It sends the difference between the newest image and the last image that the broker
// acknowledged. It runs until the broker is gone.
type brokerUpdater struct {
	store  *Store
	broker *metadata.Broker // the receiving broker's registration
	epoch  int32            // the controller epoch in which this updater was started
	cancel context.CancelFunc
	taken  atomic.Int64 // version of the last image that the broker acknowledged
}

// updateRetryPause is how long an updater waits before it tries again.
const updateRetryPause = 100 * time.Millisecond

// reconcileUpdaters starts an updater for every other broker in the image. It stops updaters whose broker is gone, or that
// belong to an earlier controller epoch. The caller must hold mu.
func (s *Store) reconcileUpdaters() {
	image := s.Image()
	for id, d := range s.updaters {
		if b := image.Broker(id); !s.isController.Load() || b == nil || b.Epoch != d.broker.Epoch || d.epoch != image.ControllerEpoch() {
			d.cancel()
			delete(s.updaters, id)
		}
	}
	if !s.isController.Load() || s.opts.Dial == nil || s.closed {
		return
	}
	for _, b := range image.Brokers() {
		if b.ID == s.opts.NodeID || s.updaters[b.ID] != nil {
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		d := &brokerUpdater{store: s, broker: b, epoch: image.ControllerEpoch(), cancel: cancel}
		s.updaters[b.ID] = d
		s.wg.Go(func() { d.run(ctx) })
	}
}

// run sends changes until ctx ends or another controller has taken over.
func (d *brokerUpdater) run(ctx context.Context) {
	// Invariant: sent is the last image for which the broker has acknowledged all requests. After a failure the difference is
	// computed from it again, so the broker may get a change twice but never misses one. The first difference is the whole state.
	sent := metadata.EmptyImage()
	var conn Conn
	defer func() {
		if conn != nil {
			_ = conn.Close()
		}
	}()
	for failures := 0; ctx.Err() == nil; {
		published := *d.store.published.Load()
		image, deletions, pending := d.store.pendingUpdates(d.broker.ID)
		if image.ControllerID() != d.store.opts.NodeID || image.ControllerEpoch() != d.epoch {
			return
		}
		if image == sent && len(deletions) == 0 {
			select {
			case <-ctx.Done():
			case <-published:
			}
			continue
		}
		err := error(nil)
		if conn == nil {
			conn, err = d.store.opts.Dial(ctx, d.broker)
		}
		if err == nil {
			delta := metadata.Diff(sent, image)
			if sent.Version() == 0 {
				delta.TopicsDeleted = pending // a newly started broker still finds these deleted topics in ZooKeeper
			}
			err = d.send(ctx, conn, delta, deletions)
		}
		if err != nil {
			failures++
			if failures&(failures-1) == 0 && ctx.Err() == nil {
				d.store.logger.Warn("the controller's requests to a broker are failing", "broker", d.broker.ID, "failures", failures, "err", err)
			}
			if conn != nil {
				_ = conn.Close()
				conn = nil
			}
			select {
			case <-ctx.Done():
			case <-time.After(updateRetryPause):
			}
			continue
		}
		failures, sent = 0, image
		d.taken.Store(image.Version())
		d.store.markDelivered(d.broker.ID, image.Version(), deletions)
	}
}

// send sends a change to the broker. The first time, UpdateMetadata goes before LeaderAndIsr, so that the broker knows the
// other brokers before it has to follow them.
func (d *brokerUpdater) send(ctx context.Context, conn Conn, delta *metadata.Delta, deletions []*metadata.Topic) error {
	commands := delta.ReplicaCommands(d.broker.ID)
	requests := []kmsg.Request{leaderAndISRRequest(delta.After, d.broker.Epoch, commands), updateMetadataRequest(delta, d.broker.Epoch),
		stopReplicaRequest(delta.After, d.broker.Epoch, commands, deletions)}
	if delta.Before.Version() == 0 {
		requests[0], requests[1] = requests[1], requests[0]
	}
	for _, r := range requests {
		if r == nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, controllerTimeout)
		resp, err := conn.Request(ctx, r)
		cancel()
		if err != nil {
			return err
		}
		var code int16
		switch resp := resp.(type) {
		case *kmsg.LeaderAndISRResponse:
			code = resp.ErrorCode
			if err := d.store.noteFailedReplicas(d.broker, resp); err != nil {
				return err // the requests will be sent again
			}
		case *kmsg.UpdateMetadataResponse:
			code = resp.ErrorCode
		case *kmsg.StopReplicaResponse:
			code = resp.ErrorCode
		}
		if code != 0 {
			return fmt.Errorf("response to %s: %w", protocol.APIName(r.Key()), protocol.ErrorCode(code))
		}
	}
	return nil
}

// controllerTimeout is how long the controller waits for a broker's response (controller.socket.timeout.ms).
const controllerTimeout = 30 * time.Second

// leaderAndISRRequest returns the request that makes replicas lead or follow, nil if there are none.
func leaderAndISRRequest(image *metadata.Image, brokerEpoch int64, commands []metadata.ReplicaCommand) kmsg.Request {
	r := kmsg.NewPtrLeaderAndISRRequest()
	r.Version = 7
	r.ControllerID = image.ControllerID()
	r.ControllerEpoch = image.ControllerEpoch()
	r.BrokerEpoch = brokerEpoch
	for _, c := range commands {
		p := c.State
		if p == nil {
			continue
		}
		if n := len(r.TopicStates); n == 0 || r.TopicStates[n-1].Topic != c.Topic {
			r.TopicStates = append(r.TopicStates, kmsg.LeaderAndISRRequestTopicState{Topic: c.Topic, TopicID: c.TopicID})
		}
		t := &r.TopicStates[len(r.TopicStates)-1]
		t.PartitionStates = append(t.PartitionStates,
			kmsg.LeaderAndISRRequestTopicPartition{Topic: c.Topic, Partition: c.Partition, ControllerEpoch: c.ControllerEpoch,
				Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, ISR: p.ISR, ZKVersion: p.PartitionEpoch, Replicas: p.Replicas, AddingReplicas: p.Adding,
				RemovingReplicas: p.Removing, IsNew: c.IsNew, LeaderRecoveryState: int8(p.Recovery)})
		if leader := image.Broker(p.Leader); leader != nil && len(leader.Endpoints) > 0 &&
			!slices.ContainsFunc(r.LiveLeaders, func(l kmsg.LeaderAndISRRequestLiveLeader) bool { return l.BrokerID == p.Leader }) {
			e := leader.Endpoints[0]
			r.LiveLeaders = append(r.LiveLeaders, kmsg.LeaderAndISRRequestLiveLeader{BrokerID: p.Leader, Host: e.Host, Port: e.Port})
		}
	}
	if len(r.TopicStates) == 0 {
		return nil
	}
	return r
}

// updateMetadataRequest returns the request with the live brokers and the changed partitions, nil if nothing has changed.
func updateMetadataRequest(delta *metadata.Delta, brokerEpoch int64) kmsg.Request {
	if len(delta.Brokers)+len(delta.Partitions)+len(delta.TopicsDeleted) == 0 && !delta.Controller {
		return nil
	}
	image := delta.After
	r := kmsg.NewPtrUpdateMetadataRequest()
	r.Version = 8
	r.ControllerID = image.ControllerID()
	r.ControllerEpoch = image.ControllerEpoch()
	r.BrokerEpoch = brokerEpoch
	for _, b := range image.Brokers() {
		if b.Fenced {
			continue
		}
		live := kmsg.UpdateMetadataRequestLiveBroker{ID: b.ID}
		if b.Rack != "" {
			live.Rack = &b.Rack
		}
		for _, e := range b.Endpoints {
			live.Endpoints = append(live.Endpoints, kmsg.UpdateMetadataRequestLiveBrokerEndpoint{Port: e.Port, Host: e.Host, ListenerName: e.Name,
				SecurityProtocol: int16(e.SecurityProtocol)})
		}
		r.LiveBrokers = append(r.LiveBrokers, live)
	}
	add := func(t *metadata.Topic, number int32, p *metadata.Partition, leader, leaderEpoch, partitionEpoch int32) {
		if n := len(r.TopicStates); n == 0 || r.TopicStates[n-1].Topic != t.Name || r.TopicStates[n-1].TopicID != t.ID {
			r.TopicStates = append(r.TopicStates, kmsg.UpdateMetadataRequestTopicState{Topic: t.Name, TopicID: t.ID})
		}
		topic := &r.TopicStates[len(r.TopicStates)-1]
		offline := slices.DeleteFunc(slices.Clone(p.Replicas), image.IsAlive)
		topic.PartitionStates = append(topic.PartitionStates,
			kmsg.UpdateMetadataRequestTopicPartition{Topic: t.Name, Partition: number, ControllerEpoch: image.ControllerEpoch(),
				Leader: leader, LeaderEpoch: leaderEpoch, ISR: p.ISR, ZKVersion: partitionEpoch, Replicas: p.Replicas, OfflineReplicas: offline})
	}
	for _, t := range delta.TopicsDeleted {
		for n, p := range t.Partitions {
			add(t, int32(n), p, deletedTopicLeader, 0, 0)
		}
	}
	for _, p := range delta.Partitions {
		add(p.Topic, p.Partition, p.After, p.After.Leader, p.After.LeaderEpoch, p.After.PartitionEpoch)
	}
	return r
}

// stopReplicaRequest returns a request that deletes the replicas that are no longer assigned to the broker, and the
// replicas of deleted topics. It returns nil if there are none.
func stopReplicaRequest(image *metadata.Image, brokerEpoch int64, commands []metadata.ReplicaCommand, deletions []*metadata.Topic) kmsg.Request {
	r := kmsg.NewPtrStopReplicaRequest()
	// Use version 3, because kmsg encodes two fields of version 4 in the wrong order.
	r.Version = 3
	r.ControllerID = image.ControllerID()
	r.ControllerEpoch = image.ControllerEpoch()
	r.BrokerEpoch = brokerEpoch
	stop := func(topic string, partition, leaderEpoch int32) {
		if n := len(r.Topics); n == 0 || r.Topics[n-1].Topic != topic {
			r.Topics = append(r.Topics, kmsg.StopReplicaRequestTopic{Topic: topic})
		}
		t := &r.Topics[len(r.Topics)-1]
		t.PartitionStates = append(t.PartitionStates, kmsg.StopReplicaRequestTopicPartitionState{Partition: partition, LeaderEpoch: leaderEpoch, Delete: true})
	}
	for _, c := range commands {
		if c.State == nil && !c.TopicDeleted {
			stop(c.Topic, c.Partition, c.LeaderEpoch)
		}
	}
	for _, t := range deletions {
		for n := range t.Partitions {
			stop(t.Name, int32(n), deletedTopicEpoch)
		}
	}
	if len(r.Topics) == 0 {
		return nil
	}
	return r
}

// pendingUpdates returns the newest image and two lists of deleted topics: those whose replicas the broker may still have,
// and all those whose znodes still exist.
func (s *Store) pendingUpdates(broker int32) (image *metadata.Image, topics, pending []*metadata.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, d := range s.deletions {
		pending = append(pending, d.topic)
		if slices.Contains(d.waitsFor, broker) {
			topics = append(topics, d.topic)
		}
	}
	return s.Image(), topics, pending
}

// markDelivered records that a broker has acknowledged an image and has deleted its replicas of the given topics.
func (s *Store) markDelivered(broker int32, version int64, topics []*metadata.Topic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.progress)
	s.progress = make(chan struct{})
	if !s.isController.Load() {
		return
	}
	s.controller.NoteServedVersion(broker, version)
	for _, t := range topics {
		d := s.deletions[t.Name]
		if d == nil || d.topic != t {
			continue
		}
		d.stopWaitingFor(broker)
		if len(d.waitsFor) == 0 {
			s.wakeRemoval()
		}
	}
	if len(topics) > 0 {
		s.publishAwaitedBrokers()
	}
}

// noteFailedReplicas removes a broker from the ISRs of partitions whose logs it cannot open.
func (s *Store) noteFailedReplicas(broker *metadata.Broker, resp *kmsg.LeaderAndISRResponse) error {
	image := s.Image()
	var failed []protocol.TopicPartition
	for _, t := range resp.Topics {
		for _, p := range t.Partitions {
			if topic := image.TopicByID(t.TopicID); topic != nil && protocol.ErrorCode(p.ErrorCode) == protocol.ErrKafkaStorageError {
				failed = append(failed, protocol.TopicPartition{Topic: topic.Name, Partition: p.Partition})
			}
		}
	}
	if len(failed) == 0 {
		return nil
	}
	s.logger.Warn("a broker cannot open logs", "broker", broker.ID, "partitions", len(failed), "first", failed[0].String())
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.catchUp(); err != nil {
		return err
	}
	return s.changeAsController(func(c *controller.Controller, m *metadata.Image, _ int64) ([]metadata.Record, error) {
		return c.LeaveISRs(m, broker.ID, failed), nil
	})
}

// deliveryTimeout is the longest time that a command waits for the other brokers to acknowledge its changes.
const deliveryTimeout = 500 * time.Millisecond

// awaitDelivery waits until all other brokers have acknowledged the current image, for at most deliveryTimeout.
func (s *Store) awaitDelivery(ctx context.Context) {
	timeout := time.NewTimer(deliveryTimeout)
	defer timeout.Stop()
	version := s.Image().Version()
	for {
		s.mu.Lock()
		progress, isServed := s.progress, true
		for _, d := range s.updaters {
			isServed = isServed && d.taken.Load() >= version
		}
		s.mu.Unlock()
		if isServed {
			return
		}
		select {
		case <-progress:
		case <-timeout.C:
			return
		case <-ctx.Done():
			return
		}
	}
}
