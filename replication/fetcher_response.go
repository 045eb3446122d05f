package replication

import (
	"context"
	"errors"

	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// handleResponse processes a fetch response. After an error the connection must be closed.
func (f *fetcher) handleResponse(ctx context.Context, response *kmsg.FetchResponse) error {
	f.failures = 0
	if f.byNames && f.session.usesIDs {
		_, _ = f.session.HandleResponse(response) // discard the response: it has topic names, but the session uses ids
		f.beginSession()
		return nil
	}
	if isServed, err := f.session.HandleResponse(response); !isServed {
		return err
	}
	f.raiseLogStarts(response)
	var misplaced []*followedPartition
	var unchecked []fetchedPartition
	received := 0
	defer func() { f.manager.ReplicationBytesIn.Add(int64(received)) }()
	slice := f.manager.opts.Scheduler.Begin()
	for i := range response.Topics {
		topic := &response.Topics[i]
		key := FetchKey{Topic: topic.Topic}
		if f.session.usesIDs {
			key = FetchKey{TopicID: topic.TopicID}
		}
		for j := range topic.Partitions {
			slice.Yield()
			key.Partition = topic.Partitions[j].Partition
			received += len(topic.Partitions[j].RecordBatches)
			if p := f.byKey[key]; p != nil {
				f.markDirty(p)
				// These records must not be appended before a source check (see recopy.go). checkSources does the checks of all
				// partitions together, and the next request fetches the records again.
				if fetched := &topic.Partitions[j]; p.isContinuedBy(fetched) && p.needsSourceCheck(fetched, f.manager.opts.Now) {
					unchecked = append(unchecked, fetchedPartition{followedPartition: p, response: fetched})
					continue
				}
				if err := f.handlePartition(ctx, p, &topic.Partitions[j]); err != nil {
					return err
				}
				if p.failures == 0 && !p.fenced && f.belongsInOtherFetcher(p, &topic.Partitions[j]) {
					misplaced = append(misplaced, p)
				}
			}
		}
	}
	if err := f.checkSources(ctx, unchecked); err != nil {
		return err
	}
	if f.source.CatchUp && len(misplaced) > 0 {
		// These partitions return to the main fetcher. Sync them here, because the sync of a large copy would otherwise hold up
		// the in-sync replicas of the main fetcher.
		f.awaitSynced()
	}
	for _, p := range misplaced {
		f.manager.fetchers.transfer(f, p.Partition, p.leaderEpoch)
	}
	f.passOnPartitions()
	return nil
}

// raiseLogStarts raises the local start offsets of all partitions in a response to follow the leader's, with one write to the
// disk.
func (f *fetcher) raiseLogStarts(response *kmsg.FetchResponse) {
	var changes logStartChanges
	for i := range response.Topics {
		topic := &response.Topics[i]
		key := FetchKey{Topic: topic.Topic}
		if f.session.usesIDs {
			key = FetchKey{TopicID: topic.TopicID}
		}
		for j := range topic.Partitions {
			fetched := &topic.Partitions[j]
			key.Partition = fetched.Partition
			p := f.byKey[key]
			if p == nil || !p.isContinuedBy(fetched) {
				continue
			}
			changes.add(p.Partition, fetched.LogStartOffset)
		}
	}
	changes.apply()
}

// isContinuedBy reports whether the leader has accepted the follower's log end offset, so that the records in the response can be
// appended without a truncation or a comparison.
func (p *followedPartition) isContinuedBy(response *kmsg.FetchResponseTopicPartition) bool {
	return p.compared < 0 && response.ErrorCode == 0 && response.DivergingEpoch.EndOffset < 0 && !p.cannotBeCompared(response)
}

// handlePartition processes the response for one partition. An error of the partition only delays its next fetch. handlePartition
// returns an error only if the connection has failed, and the caller must then close the connection.
func (f *fetcher) handlePartition(ctx context.Context, p *followedPartition, fetched *kmsg.FetchResponseTopicPartition) error {
	var err error
	switch code := protocol.ErrorCode(fetched.ErrorCode); {
	case code == protocol.ErrOffsetOutOfRange:
		var connErr error
		if err, connErr = f.handleOffsetOutOfRange(ctx, p); connErr != nil {
			return connErr
		}
	case code == protocol.ErrOffsetMovedToTieredStorage && p.isTiered(), code == protocol.None && p.cannotBeCompared(fetched) && p.isTiered():
		var connErr error
		if err, connErr = f.restartAtLocalStart(ctx, p); connErr != nil {
			return connErr
		}
	case code == protocol.ErrFencedLeaderEpoch:
		p.fenced = true
		return nil
	case code != protocol.None:
		err = code
	case fetched.DivergingEpoch.EndOffset >= 0:
		err = p.truncateDiverging(p.leaderEpoch, fetched.DivergingEpoch.Epoch, fetched.DivergingEpoch.EndOffset)
	case p.compared < 0 && beginsAfterEpoch(fetched.RecordBatches, p.leaderEpoch):
		// The log would accept none of these batches, and the next fetch would bring the same batches again. The error makes the
		// partition back off.
		err = errLaterEpoch
	case p.cannotBeCompared(fetched):
		err = p.withFollowerLog(func(l *log.Log) error { return l.TruncateFullyAndStartAt(fetched.LogStartOffset, p.leaderEpoch) })
	default:
		p.inRangeErrors, p.accepted = 0, true
		lag, highWatermark := p.Lag(), p.leaderHighWatermark.Load()
		var connErr error
		if err, connErr = f.compareAndAppend(ctx, p, fetched); connErr != nil {
			return connErr
		}
		if f.source.CatchUp && err == nil {
			written := max(0, fetched.HighWatermark-highWatermark)
			f.noteCatchUpProgress(p, int64(len(fetched.RecordBatches)), max(0, lag+written-p.Lag()), written)
		}
		p.lacksCommitted = err == nil && p.Lag() > 0
		now := f.manager.opts.Now()
		if err == nil && p.compared < 0 && p.Lag() == 0 {
			p.joinsUntil.Store(now.Add(joinTimeout).UnixNano())
			err = p.noteCaughtUp(now)
		}
		if f.manager.opts.Throttle != nil {
			f.manager.opts.Throttle.Record(p.TopicPartition, int64(len(fetched.RecordBatches)), now)
		}
	}
	f.noteResult(p, err)
	return nil
}

// noteResult counts the failures of a partition, and delays its next fetch after one.
func (f *fetcher) noteResult(p *followedPartition, err error) {
	switch {
	case err == nil:
		p.failures = 0
	case errors.Is(err, log.ErrStaleLeaderEpoch):
		p.fenced = true // a newer command began another leader epoch; applyQueuedChanges will apply it
	default:
		f.session.resendPartition(f.session.keyOf(p.Partition))
		p.failures++
		f.delay(p, f.manager.opts.Now().Add(f.backoff(p.failures)))
		if shouldLogFailure(p.failures) {
			f.manager.opts.Logger.Warn("cannot follow a partition", "topic", p.Topic, "partition", p.Partition.Partition, "broker", f.source.Broker,
				"failures", p.failures, "err", err)
		}
	}
}

var errLaterEpoch = errors.New("the leader has batches of a later leader epoch than the metadata")

// beginsAfterEpoch reports whether the first batch has a later leader epoch than the given one.
func beginsAfterEpoch(batches []byte, leaderEpoch int32) bool {
	if len(batches) == 0 || leaderEpoch < 0 {
		return false
	}
	first, err := protocol.ParseRecordBatch(batches)
	return err == nil && first.LeaderEpoch > leaderEpoch
}

// cannotBeCompared reports whether the follower must discard its log, because the leader cannot check that log for divergence.
//
// That happens if the follower's log ends exactly where the log of a new leader starts. The leader accepts the fetch offset, but it has
// deleted its earlier records together with their leader epochs. So the follower may have records that the leader never had. An open
// transaction among them would hold back the follower's last stable offset for ever. The caller therefore restarts the log at the
// leader's log start offset, which loses only records below that offset.
//
// The result is also true for some empty logs of tiered mirror topics; see mayHaveMissedFailback.
func (p *followedPartition) cannotBeCompared(fetched *kmsg.FetchResponseTopicPartition) bool {
	if p.accepted || p.compared >= 0 {
		return false
	}
	l, err := p.Log()
	if err == nil && p.mayHaveMissedFailback(l, fetched.LogStartOffset) {
		return true
	}
	if err != nil || l.IsRemote(fetched.LogStartOffset-1) {
		// If the records below the leader's local log are in remote segments, the leader still has their leader epochs, and has checked
		// the follower's log against them. The follower must keep its log, which may be the last copy of its records.
		return false
	}
	return l.LogEndOffset() == fetched.LogStartOffset && l.LocalStartOffset() < fetched.LogStartOffset && l.LatestEpoch() != p.leaderEpoch
}

// handleOffsetOutOfRange handles OFFSET_OUT_OF_RANGE. If the follower has more records than the leader, as after an unclean election,
// it truncates its log. If the leader has already deleted the records that the follower needs next, the follower restarts
// its log at the leader's log start offset.
func (f *fetcher) handleOffsetOutOfRange(ctx context.Context, p *followedPartition) (err, connErr error) {
	l, err := p.Log()
	if err != nil {
		return err, nil
	}
	end, err, connErr := f.listOffset(ctx, p, log.TimestampLatest)
	if err != nil || connErr != nil {
		return err, connErr
	}
	if end < l.LogEndOffset() {
		return p.withFollowerLog(func(l *log.Log) error { return p.truncateFollowerLog(l, end, p.leaderEpoch) }), nil
	}
	start, err, connErr := f.listOffset(ctx, p, log.TimestampEarliest)
	if err != nil || connErr != nil {
		return err, connErr
	}
	if start > p.compared && p.compared >= 0 && start <= l.LogEndOffset() {
		p.compared = start // the leader has deleted the earlier records, so they cannot be compared
		return nil, nil
	}
	if start <= l.LogEndOffset() {
		return f.handleUnknownEpoch(p), nil
	}
	return p.withFollowerLog(func(l *log.Log) error { return l.TruncateFullyAndStartAt(start, p.leaderEpoch) }), nil
}

// handleUnknownEpoch handles a leader that rejects an offset although it is inside its log. Such a leader does not know the
// leader epoch of the follower's last record: Apache Kafka keeps no epochs for topics in old message formats. After three
// such errors, fetches stop sending the last fetched epoch. Only committed records are certain to match, so the log is
// then compared with the leader's, starting at the high watermark.
func (f *fetcher) handleUnknownEpoch(p *followedPartition) error {
	p.inRangeErrors++
	if p.inRangeErrors < 3 || p.noEpochs {
		return nil // retry first: the leader's log may have grown since the error
	}
	p.noEpochs = true
	if l, err := p.Log(); err == nil && l.HighWatermark() < l.LogEndOffset() {
		p.compared = l.HighWatermark()
	}
	return nil
}

func (f *fetcher) listOffset(ctx context.Context, p *followedPartition, timestamp int64) (offset int64, err, connErr error) {
	found, err, connErr := f.askForOffset(ctx, p, timestamp)
	if found == nil {
		return -1, err, connErr
	}
	return found.Offset, nil, nil
}

// askForOffset sends a ListOffsets request for one partition to the leader. err is an error of the partition. connErr is an error
// of the connection, which must then be closed.
func (f *fetcher) askForOffset(ctx context.Context, p *followedPartition, timestamp int64) (_ *kmsg.ListOffsetsResponseTopicPartition, err, connErr error) {
	r := kmsg.NewPtrListOffsetsRequest()
	r.Version, r.ReplicaID = 7, f.manager.opts.BrokerID
	topic := kmsg.NewListOffsetsRequestTopic()
	topic.Topic = p.Topic
	asked := kmsg.NewListOffsetsRequestTopicPartition()
	asked.Partition, asked.CurrentLeaderEpoch, asked.Timestamp = p.Partition.Partition, p.leaderEpoch, timestamp
	if timestamp == log.TimestampEarliestLocal {
		r.Version = 8
		asked.UnknownTags.Set(protocol.TagProducers, nil)
	}
	topic.Partitions = append(topic.Partitions, asked)
	r.Topics = append(r.Topics, topic)
	response, connErr := f.conn.ListOffsets(ctx, r)
	switch {
	case connErr != nil:
		return nil, nil, connErr
	case len(response.Topics) != 1 || len(response.Topics[0].Partitions) != 1:
		return nil, protocol.ErrUnknownServerError, nil
	}
	found := &response.Topics[0].Partitions[0]
	if found.ErrorCode != 0 {
		return nil, protocol.ErrorCode(found.ErrorCode), nil
	}
	if found.Offset < 0 {
		return nil, protocol.ErrUnknownServerError, nil
	}
	return found, nil, nil
}
