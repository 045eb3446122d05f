package zkstore

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/metadata/controller"
	"github.com/barnabas-broker/barnabas/protocol"
)

// HandleRequest handles the requests between brokers of a ZooKeeper-based cluster. LeaderAndIsr, StopReplica and
// UpdateMetadata come from the controller. ControlledShutdown, AlterPartition and AllocateProducerIds are sent to the
// controller.
func (s *Store) HandleRequest(ctx context.Context, r kmsg.Request) kmsg.Response {
	switch r := r.(type) {
	case *kmsg.LeaderAndISRRequest:
		return s.handleLeaderAndISR(r)
	case *kmsg.StopReplicaRequest:
		return s.stopReplica(r)
	case *kmsg.UpdateMetadataRequest:
		return s.updateMetadata(r)
	case *kmsg.ControlledShutdownRequest:
		return s.controlledShutdown(ctx, r)
	case *kmsg.AlterPartitionRequest:
		if _, ok := taggedField(&r.UnknownTags, protocol.TagStopRequest); ok {
			return s.handleStopRequest(ctx, r)
		}
		if command, ok := taggedField(&r.UnknownTags, protocol.TagCreateTopics); ok {
			return s.handleForwardedCreation(ctx, r, command)
		}
		return s.alterPartition(ctx, r)
	case *kmsg.AllocateProducerIDsRequest:
		resp := r.ResponseKind().(*kmsg.AllocateProducerIDsResponse)
		block, err := runDecision(ctx, s.runAsController, func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, metadata.ProducerIDBlock, error) {
			return c.AllocateProducerIDs(m, r.BrokerID, r.BrokerEpoch)
		})
		resp.ErrorCode, resp.ProducerIDStart, resp.ProducerIDLen = codeOf(err), block.First, block.Count
		return resp
	}
	panic("not an inter-broker request")
}

// codeOf returns the error code for the error of a command.
func codeOf(err error) int16 {
	var code protocol.ErrorCode
	switch {
	case err == nil:
		return 0
	case errors.As(err, &code):
		return int16(code)
	}
	return int16(protocol.ErrUnknownServerError)
}

// alterPartition decides, as the controller, on the ISRs that another broker proposes.
func (s *Store) alterPartition(ctx context.Context, r *kmsg.AlterPartitionRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.AlterPartitionResponse)
	image := s.Image()
	in := metadata.AlterPartition{Broker: r.BrokerID, Epoch: r.BrokerEpoch}
	for _, t := range r.Topics {
		id := protocol.UUID(t.TopicID)
		if r.Version < 2 {
			if topic := image.Topic(t.Topic); topic != nil {
				id = topic.ID
			}
		}
		for _, p := range t.Partitions {
			change := metadata.ISRChange{TopicID: id, Partition: p.Partition, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.PartitionEpoch,
				Recovery: metadata.LeaderRecoveryState(p.LeaderRecoveryState)}
			for _, broker := range p.NewISR {
				change.ISR = append(change.ISR, metadata.ISRMember{Broker: broker, Epoch: -1})
			}
			for _, member := range p.NewEpochISR {
				change.ISR = append(change.ISR, metadata.ISRMember{Broker: member.BrokerID, Epoch: member.BrokerEpoch})
			}
			in.Partitions = append(in.Partitions, change)
		}
	}
	results, err := runDecision(ctx, s.runAsController,
		func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, []metadata.AlterPartitionResult, error) {
			return c.AlterPartition(m, in)
		})
	if err != nil {
		resp.ErrorCode = codeOf(err)
		return resp
	}
	for _, t := range r.Topics {
		topic := kmsg.AlterPartitionResponseTopic{Topic: t.Topic, TopidID: t.TopicID}
		for range t.Partitions {
			result := results[0]
			results = results[1:]
			p := kmsg.AlterPartitionResponseTopicPartition{Partition: result.Partition, ErrorCode: codeOf(result.Err), LeaderID: metadata.NoLeader}
			switch state := result.State; {
			case state != nil:
				p.LeaderID = state.Leader
				p.LeaderEpoch = state.LeaderEpoch
				p.ISR = state.ISR
				p.PartitionEpoch = state.PartitionEpoch
				p.LeaderRecoveryState = int8(state.Recovery)
			case r.Version < 2 && result.Err == protocol.ErrUnknownTopicID: //nolint:errorlint // only the bare code is meant
				p.ErrorCode = int16(protocol.ErrUnknownTopicOrPartition)
			case r.Version < 2 && result.Err == protocol.ErrIneligibleReplica: //nolint:errorlint // only the bare code is meant
				p.ErrorCode = int16(protocol.ErrOperationNotAttempted)
			}
			topic.Partitions = append(topic.Partitions, p)
		}
		resp.Topics = append(resp.Topics, topic)
	}
	return resp
}

// handoverTimeout limits the wait until all other brokers know that a stopping broker no longer leads any partition.
const handoverTimeout = 5 * time.Second

// controlledShutdown moves the leaderships of a broker that wants to stop to other brokers.
func (s *Store) controlledShutdown(ctx context.Context, r *kmsg.ControlledShutdownRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.ControlledShutdownResponse)
	ctx, cancel := context.WithTimeout(ctx, handoverTimeout)
	defer cancel()
	for {
		result, err := runDecision(ctx, s.runAsController,
			func(c *controller.Controller, m *metadata.Image) ([]metadata.Record, metadata.BrokerHeartbeatResult, error) {
				epoch := r.BrokerEpoch
				if b := m.Broker(r.BrokerID); b != nil && r.Version < 2 {
					epoch = b.Epoch
				}
				return c.Heartbeat(m, metadata.BrokerHeartbeat{ID: r.BrokerID, Epoch: epoch, ImageVersion: m.Version(), WantShutDown: true})
			})
		switch {
		case err == protocol.ErrNotController: //nolint:errorlint // only the bare code is meant
			resp.ErrorCode = int16(protocol.ErrStaleControllerEpoch)
			return resp
		case err == protocol.ErrRequestTimedOut && ctx.Err() != nil, result.ShouldShutDown: //nolint:errorlint // only the bare code is meant
			return resp
		case err != nil:
			resp.ErrorCode = codeOf(err)
			return resp
		}
		s.awaitDelivery(ctx)
		select {
		case <-ctx.Done():
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// checkControllerRequest returns an error code if a controller's request must be rejected, because it comes from an earlier controller or is
// meant for an earlier registration of this broker. If it comes from a newer controller, it records that controller in the
// image. The caller must hold mu.
func (s *Store) checkControllerRequest(controller, controllerEpoch int32, brokerEpoch int64, isKRaft bool) protocol.ErrorCode {
	switch known := s.Image().ControllerEpoch(); {
	case brokerEpoch >= 0 && brokerEpoch < s.brokerEpoch:
		return protocol.ErrStaleBrokerEpoch
	case controllerEpoch < known, isKRaft, s.closed, mayBeForeignController(s.Image(), controller):
		return protocol.ErrStaleControllerEpoch
	case controllerEpoch == known && controller == s.Image().ControllerID():
		return protocol.None
	}
	if controller != s.opts.NodeID {
		s.isController.Store(false) // the other broker was elected after this one
	}
	if err := s.apply([]metadata.Record{&metadata.ControllerRecord{ID: controller, Epoch: controllerEpoch}}); err != nil {
		s.logger.Error("cannot apply the new controller id and epoch", "err", err)
		return protocol.ErrUnknownServerError
	}
	return protocol.None
}

// handleLeaderAndISR handles a LeaderAndIsr request: it makes this broker's replicas leaders or followers.
func (s *Store) handleLeaderAndISR(r *kmsg.LeaderAndISRRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.LeaderAndISRResponse)
	topics := r.TopicStates
	if r.Version < 2 {
		for _, p := range r.PartitionStates {
			topics = append(topics, kmsg.LeaderAndISRRequestTopicState{Topic: p.Topic, PartitionStates: []kmsg.LeaderAndISRRequestTopicPartition{p}})
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	code := s.checkControllerRequest(r.ControllerID, r.ControllerEpoch, brokerEpochOf(r.Version >= 2, r.BrokerEpoch), r.IsKRaftController)
	resp.ErrorCode = int16(code)
	var commands []metadata.ReplicaCommand
	var names []string
	for _, t := range topics {
		names = s.appendTopicIfUnknown(names, t.Topic, t.TopicID)
		for _, p := range t.PartitionStates {
			commands = append(commands, metadata.ReplicaCommand{
				TopicPartition: protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}, TopicID: t.TopicID, ControllerEpoch: r.ControllerEpoch, IsNew: p.IsNew,
				State: normalizePartitionState(&metadata.Partition{Replicas: p.Replicas, ISR: p.ISR,
					Adding: p.AddingReplicas, Removing: p.RemovingReplicas, Leader: p.Leader,
					LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.ZKVersion, Recovery: metadata.LeaderRecoveryState(p.LeaderRecoveryState)}),
			})
		}
	}
	if code == protocol.None {
		// Without its topic's settings, a log would apply the default retention and might delete records.
		if err := s.readTopicConfigs(names); err != nil {
			s.logger.Warn("cannot read the topic settings, so the controller's request is not applied", "err", err)
			code = protocol.ErrUnknownServerError
			resp.ErrorCode = int16(code)
		}
	}
	errs := s.executeReplicaCommands(code, commands)
	if code == protocol.None {
		s.mayBeReplaced.Store(false)
	}
	at := 0
	for _, t := range topics {
		topicResp := kmsg.LeaderAndISRResponseTopic{TopicID: t.TopicID}
		for _, p := range t.PartitionStates {
			out := kmsg.LeaderAndISRResponseTopicPartition{Topic: t.Topic, Partition: p.Partition, ErrorCode: int16(errs[at])}
			at++
			if r.Version >= 5 {
				topicResp.Partitions = append(topicResp.Partitions, out)
			} else {
				resp.Partitions = append(resp.Partitions, out)
			}
		}
		if r.Version >= 5 {
			resp.Topics = append(resp.Topics, topicResp)
		}
	}
	return resp
}

// executeReplicaCommands executes the controller's commands for this broker's replicas, and returns an error code for each. If the first
// argument is an error, the whole request was rejected: no command is executed, and each gets that code.
func (s *Store) executeReplicaCommands(rejected protocol.ErrorCode, commands []metadata.ReplicaCommand) []protocol.ErrorCode {
	codes := make([]protocol.ErrorCode, len(commands))
	var kept []metadata.ReplicaCommand
	var places []int
	for i, c := range commands {
		switch {
		case rejected != protocol.None:
			codes[i] = rejected
		case s.applyReplicaCommands == nil:
			codes[i] = protocol.ErrStaleBrokerEpoch // the broker has not finished starting
		case c.State != nil && !c.State.HasReplica(s.opts.NodeID):
			codes[i] = protocol.ErrUnknownTopicOrPartition
		default:
			kept, places = append(kept, c), append(places, i)
		}
	}
	if len(kept) == 0 {
		return codes
	}
	for i, err := range s.applyReplicaCommands(s.Image(), kept) {
		var code protocol.ErrorCode
		switch {
		case err == nil:
		case errors.As(err, &code):
			codes[places[i]] = code
		default: // the log cannot be opened or written
			codes[places[i]] = protocol.ErrKafkaStorageError
		}
	}
	return codes
}

func brokerEpochOf(has bool, epoch int64) int64 {
	if !has {
		return -1
	}
	return epoch
}

// normalizePartitionState adjusts a partition state from a controller or from ZooKeeper so that it satisfies the invariants of
// [metadata.Partition]. At the end of a reassignment, or if the assignment was written by hand, the ISR can have members
// that are no longer replicas.
func normalizePartitionState(p *metadata.Partition) *metadata.Partition {
	p.ISR = slices.DeleteFunc(slices.Clone(p.ISR), func(id int32) bool { return !p.HasReplica(id) })
	if p.Leader != metadata.NoLeader && !p.InISR(p.Leader) {
		p.ISR = append(p.ISR, p.Leader)
		if !p.HasReplica(p.Leader) {
			p.Replicas = append(slices.Clone(p.Replicas), p.Leader)
		}
	}
	return p
}

// appendTopicIfUnknown adds a topic to names if the image does not have it.
func (s *Store) appendTopicIfUnknown(names []string, name string, id protocol.UUID) []string {
	if known := s.Image().Topic(name); known != nil && (known.ID == id || id.IsZero()) {
		return names
	}
	return append(names, name)
}

// readTopicConfigs reads the settings of topics that are new to this broker. Creating a topic causes no config change
// notification, so they would not be read otherwise.
func (s *Store) readTopicConfigs(names []string) error {
	if len(names) == 0 {
		return nil
	}
	if err := s.session.barrier(); err != nil {
		return err
	}
	r := s.reader()
	records, err := readEach(names, func(name string) ([]metadata.Record, error) {
		return r.readTopicConfig(name, keepEverything())
	})
	if err != nil {
		return err
	}
	return s.apply(records)
}

// stopReplica stops replicas of this broker.
func (s *Store) stopReplica(r *kmsg.StopReplicaRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.StopReplicaResponse)
	var commands []metadata.ReplicaCommand
	stop := func(topic string, partition, leaderEpoch int32, remove bool) {
		commands = append(commands, metadata.ReplicaCommand{TopicPartition: protocol.TopicPartition{Topic: topic, Partition: partition},
			ControllerEpoch: r.ControllerEpoch, LeaderEpoch: max(leaderEpoch, -1), Delete: remove, TopicDeleted: leaderEpoch == deletedTopicEpoch})
	}
	for _, t := range r.Topics {
		switch {
		case r.Version == 0:
			stop(t.Topic, t.Partition, -1, r.DeletePartitions)
		case r.Version < 3:
			for _, n := range t.Partitions {
				stop(t.Topic, n, -1, r.DeletePartitions)
			}
		}
		for _, p := range t.PartitionStates {
			stop(t.Topic, p.Partition, p.LeaderEpoch, p.Delete)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	code := s.checkControllerRequest(r.ControllerID, r.ControllerEpoch, brokerEpochOf(r.Version >= 1, r.BrokerEpoch), r.IsKRaftController)
	resp.ErrorCode = int16(code)
	for i, code := range s.executeReplicaCommands(code, commands) {
		resp.Partitions = append(resp.Partitions,
			kmsg.StopReplicaResponsePartition{Topic: commands[i].Topic, Partition: commands[i].Partition, ErrorCode: int16(code)})
	}
	return resp
}

// The leader epoch and the leader that a controller sends for partitions of a topic that is being deleted.
const (
	deletedTopicEpoch  int32 = -2
	deletedTopicLeader int32 = -2
)

// updateMetadata applies the live brokers and partition states that the controller sends.
func (s *Store) updateMetadata(r *kmsg.UpdateMetadataRequest) kmsg.Response {
	resp := r.ResponseKind().(*kmsg.UpdateMetadataResponse)
	topics := r.TopicStates
	if r.Version < 5 { // these versions list partitions individually, in any order
		places := map[string]int{}
		for _, p := range r.PartitionStates {
			i, ok := places[p.Topic]
			if !ok {
				i = len(topics)
				places[p.Topic] = i
				topics = append(topics, kmsg.UpdateMetadataRequestTopicState{Topic: p.Topic})
			}
			topics[i].PartitionStates = append(topics[i].PartitionStates, p)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	code := s.checkControllerRequest(r.ControllerID, r.ControllerEpoch, brokerEpochOf(r.Version >= 5, r.BrokerEpoch), r.IsKRaftController)
	if code == protocol.None {
		if err := s.applyBrokersAndTopics(r.LiveBrokers, topics); err != nil {
			s.logger.Error("cannot apply the metadata update from the controller", "err", err)
			code = protocol.ErrUnknownServerError
		}
	}
	resp.ErrorCode = int16(code)
	return resp
}

func (s *Store) applyBrokersAndTopics(brokers []kmsg.UpdateMetadataRequestLiveBroker, topics []kmsg.UpdateMetadataRequestTopicState) error {
	// The request may list a topic twice: as deleted, and as created again. In that case the deletion is ignored and only
	// the new topic is applied.
	there := map[string]bool{}
	for i := range topics {
		there[topics[i].Topic] = there[topics[i].Topic] || !isDeletion(&topics[i])
	}
	topics = slices.DeleteFunc(topics, func(t kmsg.UpdateMetadataRequestTopicState) bool { return isDeletion(&t) && there[t.Topic] })
	var names []string
	for _, t := range topics {
		if !isDeletion(&t) {
			names = s.appendTopicIfUnknown(names, t.Topic, t.TopicID)
		}
	}
	if err := s.readTopicConfigs(names); err != nil {
		return err
	}
	image := s.Image()
	draft := metadata.NewDraft(image)
	for _, r := range s.liveBrokerRecords(image, brokers) {
		if err := draft.Apply(r); err != nil {
			return err
		}
	}
	for i := range topics {
		if err := s.applyTopicState(draft, image, &topics[i]); err != nil {
			return err
		}
	}
	next, delta := draft.Finish(s.nextVersion())
	s.publish(delta, next)
	return nil
}

// liveBrokerRecords returns the records that make the brokers in an image match the controller's list.
func (s *Store) liveBrokerRecords(image *metadata.Image, live []kmsg.UpdateMetadataRequestLiveBroker) (records []metadata.Record) {
	named := map[int32]bool{s.opts.NodeID: true} // this broker maintains its own entry
	for _, b := range live {
		named[b.ID] = true
		now := metadata.Broker{ID: b.ID, Epoch: metadata.UnknownEpoch}
		if b.Rack != nil {
			now.Rack = *b.Rack
		}
		for _, e := range b.Endpoints {
			name := e.ListenerName
			if name == "" { // before version 3
				name = metadata.SecurityProtocol(e.SecurityProtocol).String()
			}
			now.Endpoints = append(now.Endpoints,
				metadata.Endpoint{Name: name, Host: e.Host, Port: e.Port, SecurityProtocol: metadata.SecurityProtocol(e.SecurityProtocol)})
		}
		if len(b.Endpoints) == 0 {
			now.Endpoints = []metadata.Endpoint{{Name: "PLAINTEXT", Host: b.Host, Port: b.Port}}
		}
		old := image.Broker(b.ID)
		if b.ID != s.opts.NodeID && (old == nil || old.Epoch != now.Epoch || old.Rack != now.Rack || !slices.Equal(old.Endpoints, now.Endpoints)) {
			records = append(records, &metadata.BrokerRecord{Broker: now})
		}
	}
	for _, b := range image.Brokers() {
		if !named[b.ID] {
			records = append(records, &metadata.RemoveBrokerRecord{ID: b.ID, Epoch: b.Epoch})
		}
	}
	return records
}

// isDeletion reports whether a topic is being deleted.
func isDeletion(t *kmsg.UpdateMetadataRequestTopicState) bool {
	return slices.ContainsFunc(t.PartitionStates, func(p kmsg.UpdateMetadataRequestTopicPartition) bool { return p.Leader == deletedTopicLeader })
}

// applyTopicState applies the partition states of one topic to the draft.
func (s *Store) applyTopicState(draft *metadata.Draft, image *metadata.Image, t *kmsg.UpdateMetadataRequestTopicState) error {
	known, id := image.Topic(t.Topic), protocol.UUID(t.TopicID)
	if id.IsZero() {
		id = metadata.IDOfName(t.Topic)
	}
	if isDeletion(t) {
		if known == nil {
			return nil
		}
		return draft.Apply(&metadata.RemoveTopicRecord{ID: known.ID})
	}
	slices.SortFunc(t.PartitionStates, func(a, b kmsg.UpdateMetadataRequestTopicPartition) int { return int(a.Partition) - int(b.Partition) })
	// A different id does not always mean a different topic: a topic may get its id later, and ZooKeeper may hold an id
	// that the controller does not use.
	isSame := known != nil && (known.ID == id || metadata.IsIDOfName(id) || metadata.IsIDOfName(known.ID))
	count := 0
	if isSame {
		count = len(known.Partitions)
	}
	for _, p := range t.PartitionStates {
		if int(p.Partition) <= count {
			count = max(count, int(p.Partition)+1)
			continue
		}
		// There is a gap: earlier partitions have never had a leader and exist only in ZooKeeper. Read the topic from there.
		records, err := s.reader().readTopic(t.Topic)
		for _, r := range records {
			err = errors.Join(err, draft.Apply(r))
		}
		if metadata.IsIDOfName(id) {
			err = errors.Join(err, draft.SetTopicID(t.Topic, id))
		}
		return err
	}
	if isSame {
		if err := draft.SetTopicID(t.Topic, id); err != nil {
			return err
		}
	} else {
		if known != nil {
			config := image.Config(metadata.TopicResource, t.Topic)
			if err := draft.Apply(&metadata.RemoveTopicRecord{ID: known.ID}); err != nil {
				return err
			}
			for key, value := range config {
				if err := draft.Apply(&metadata.ConfigRecord{Resource: metadata.ConfigResource{Type: metadata.TopicResource, Name: t.Topic},
					Name: key, Value: &value}); err != nil {
					return err
				}
			}
			known = nil
		}
		if err := draft.Apply(&metadata.TopicRecord{Name: t.Topic, ID: id}); err != nil {
			return err
		}
	}
	for _, p := range t.PartitionStates {
		if old := known.Partition(p.Partition); old != nil {
			isStaleInEpoch := old.LeaderEpoch == p.LeaderEpoch && old.PartitionEpoch > p.ZKVersion
			if old.LeaderEpoch > p.LeaderEpoch || isStaleInEpoch {
				continue
			}
		}
		state := normalizePartitionState(&metadata.Partition{Replicas: p.Replicas, ISR: p.ISR,
			Leader: p.Leader, LeaderEpoch: p.LeaderEpoch, PartitionEpoch: p.ZKVersion})
		if err := draft.PutPartition(id, p.Partition, state); err != nil {
			return err
		}
	}
	return nil
}
