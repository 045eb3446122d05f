package txn

import (
	"encoding/binary"
	"time"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// remoteMarker is a transaction marker for a partition that another broker leads.
type remoteMarker struct {
	partition   protocol.TopicPartition
	topicID     protocol.UUID
	leaderEpoch int32
	marker      Marker
	done        func(error)
}

// leaderEpochOf returns the value of protocol.TagLeaderEpoch, or -1.
func leaderEpochOf(topic *kmsg.WriteTxnMarkersRequestMarkerTopic) int32 {
	epoch := int32(-1)
	topic.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == protocol.TagLeaderEpoch && len(value) == 4 {
			epoch = int32(binary.BigEndian.Uint32(value))
		}
	})
	return epoch
}

// topicIDOf returns the value of protocol.TagTopicID, or zero.
func topicIDOf(topic *kmsg.WriteTxnMarkersRequestMarkerTopic) (id protocol.UUID) {
	topic.UnknownTags.Each(func(tag uint32, value []byte) {
		if tag == protocol.TagTopicID && len(value) == len(id) {
			id = protocol.UUID(value)
		}
	})
	return id
}

// producerPartition is a partition and the producer whose transaction ends there.
type producerPartition struct {
	producerID int64
	protocol.TopicPartition
}

func markersRequest(items []remoteMarker) kmsg.Request {
	req := kmsg.NewPtrWriteTxnMarkersRequest()
	req.SetVersion(2)
	at := map[Marker]int{}
	for _, item := range items {
		i, ok := at[item.marker]
		if !ok {
			i = len(req.Markers)
			at[item.marker] = i
			m := kmsg.NewWriteTxnMarkersRequestMarker()
			m.ProducerID, m.ProducerEpoch, m.Committed = item.marker.ProducerID, item.marker.ProducerEpoch, item.marker.Commit
			m.CoordinatorEpoch, m.TransactionVersion = item.marker.CoordinatorEpoch, int8(item.marker.TransactionVersion)
			req.Markers = append(req.Markers, m)
		}
		topic := kmsg.NewWriteTxnMarkersRequestMarkerTopic()
		topic.Topic, topic.Partitions = item.partition.Topic, []int32{item.partition.Partition}
		topic.UnknownTags.Set(protocol.TagLeaderEpoch, binary.BigEndian.AppendUint32(nil, uint32(item.leaderEpoch)))
		topic.UnknownTags.Set(protocol.TagTopicID, item.topicID[:])
		req.Markers[i].Topics = append(req.Markers[i].Topics, topic)
	}
	return req
}

func completeMarkers(items []remoteMarker, response kmsg.Response, err error) {
	codes := map[producerPartition]protocol.ErrorCode{}
	if err == nil {
		for _, m := range response.(*kmsg.WriteTxnMarkersResponse).Markers {
			for _, t := range m.Topics {
				for _, p := range t.Partitions {
					codes[producerPartition{m.ProducerID, protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}}] = protocol.ErrorCode(p.ErrorCode)
				}
			}
		}
	}
	for _, item := range items {
		code, ok := codes[producerPartition{item.marker.ProducerID, item.partition}]
		switch {
		case err != nil:
			item.done(err)
		case !ok:
			item.done(protocol.ErrUnknownServerError)
		case code == protocol.ErrUnsupportedForMessageFormat, code == protocol.ErrUnsupportedVersion:
			item.done(nil) // the partition does not support transactions, so none can be open there
		case code != protocol.None:
			item.done(code)
		default:
			item.done(nil)
		}
	}
}

// remoteVerification asks another broker's coordinator about partitions of a transaction.
type remoteVerification struct {
	Write
	partitions []protocol.TopicPartition
	done       func(code protocol.ErrorCode, missing []protocol.TopicPartition)
	until      time.Time // the deadline for retries while the coordinator is busy or unavailable
}

// verificationPause is the pause before a verification is retried. It is retried if the coordinator is unavailable, or if a coordinator of
// Apache Kafka responds with CONCURRENT_TRANSACTIONS.
const verificationPause = 20 * time.Millisecond

// canBatchVerification reports whether the verification next may be sent in the same request as the verifications in taken. A
// response identifies each entry only by transactional id, and Apache Kafka returns entries in the order in which they
// finish. So a request must not cover two producers of one id: the fenced producer could get its successor's result, and
// write to a partition outside of any transaction.
func canBatchVerification(taken []remoteVerification, next *remoteVerification) bool {
	for i := range taken {
		if taken[i].ID == next.ID && taken[i].Write != next.Write {
			return false
		}
	}
	return true
}

func verificationRequest(items []remoteVerification) kmsg.Request {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.SetVersion(5)
	for _, item := range items {
		t := kmsg.NewAddPartitionsToTxnRequestTransaction()
		t.TransactionalID = item.ID
		t.ProducerID = item.Producer.ID
		t.ProducerEpoch = item.Producer.Epoch
		t.VerifyOnly = item.Version < 2
		for _, p := range item.partitions {
			topic := kmsg.NewAddPartitionsToTxnRequestTransactionTopic()
			topic.Topic, topic.Partitions = p.Topic, []int32{p.Partition}
			t.Topics = append(t.Topics, topic)
		}
		req.Transactions = append(req.Transactions, t)
	}
	return req
}

// firstForBrokers is the first version of AddPartitionsToTxn that carries several transactions and supports verify-only
// requests. Apache Kafka has it since 3.5.
const firstForBrokers = 4

func (h *Handlers) completeVerifications(items []remoteVerification, response kmsg.Response, err error) {
	responses := map[string][]kmsg.AddPartitionsToTxnResponseTransaction{} // by transactional id, in their order
	canVerify := true
	if err == nil {
		r := response.(*kmsg.AddPartitionsToTxnResponse)
		canVerify = r.GetVersion() >= firstForBrokers
		for _, t := range r.Transactions {
			responses[t.TransactionalID] = append(responses[t.TransactionalID], t)
		}
		if r.ErrorCode != 0 {
			err = protocol.ErrorCode(r.ErrorCode)
		}
	}
	if err != nil {
		h.LimitedLogger("", "").Warn("cannot send a transaction request to another broker", "err", err)
	}
	for _, item := range items {
		code, missing := protocol.ErrNetworkException, []protocol.TopicPartition(nil)
		if list := responses[item.ID]; err == nil && len(list) > 0 {
			code, missing = verificationOutcome(&list[0], item.partitions)
			responses[item.ID] = list[1:]
		} else if !canVerify && item.Version < 2 {
			code = protocol.None // assume that the client has added the partitions, as Apache Kafka does
		}
		if (code == protocol.ErrConcurrentTransactions || code == protocol.ErrCoordinatorNotAvailable) && time.Now().Before(item.until) {
			time.AfterFunc(verificationPause, func() { h.verifyRemotely(item) })
			continue
		}
		item.done(code, missing)
	}
}

// verificationOutcome extracts from a response either an error, or the partitions that are not in the transaction. A response
// may not cover the requested partitions: if a request has several entries for the same transaction, Apache Kafka's
// coordinator handles only the last entry, and repeats its result for each of them.
func verificationOutcome(response *kmsg.AddPartitionsToTxnResponseTransaction,
	asked []protocol.TopicPartition) (code protocol.ErrorCode, missing []protocol.TopicPartition) {
	hasResult := map[protocol.TopicPartition]bool{}
	for _, t := range response.Topics {
		for _, p := range t.Partitions {
			hasResult[protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = true
			switch c := protocol.ErrorCode(p.ErrorCode); c {
			case protocol.None:
			case protocol.ErrTransactionAbortable, protocol.ErrInvalidTxnState:
				missing = append(missing, protocol.TopicPartition{Topic: t.Topic, Partition: p.Partition})
			// The coordinator does not know a new partition yet.
			case protocol.ErrUnknownTopicOrPartition, protocol.ErrOperationNotAttempted:
				return protocol.ErrCoordinatorNotAvailable, nil
			default:
				return c, nil
			}
		}
	}
	for _, p := range asked {
		if !hasResult[p] {
			return protocol.ErrCoordinatorNotAvailable, nil // this code makes the caller retry
		}
	}
	return protocol.None, missing
}

// verifyRemotely sends the verification to the broker that currently coordinates the transaction.
func (h *Handlers) verifyRemotely(v remoteVerification) {
	partition, ok := h.coordinator.PartitionFor(v.ID)
	tp := protocol.TopicPartition{Topic: StateTopic, Partition: partition}
	p := h.Image().Partition(tp)
	switch {
	case !ok || p == nil || p.Leader < 0:
		v.done(protocol.ErrCoordinatorNotAvailable, nil)
	case p.Leader == h.NodeID: // this broker has only just become the coordinator
		v.done(protocol.ErrNotCoordinator, nil)
	default:
		h.verifications.AddForLeader(p.Leader, tp, v)
	}
}
