package produce

import (
	"context"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/txn"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// firstOfTransactionVersion2 is the first version of Produce that adds partitions to the transaction by writing to them
// (KIP-890). Older clients send AddPartitionsToTxn first.
const firstOfTransactionVersion2 = 12

// verifiedPartition is a partition of a Produce request that gets a transactional batch.
type verifiedPartition struct {
	asked        *protocol.ProducePartition
	place        int // the index among all partitions of the request, which is also the index in resp.Partitions
	partition    protocol.TopicPartition
	verification *log.Verification
	isOpen       bool  // the log already has the producer's transaction open, so the coordinator need not be asked
	err          error // if not nil, the batch is rejected with this error
}

// verifyTransaction starts to verify that the partition of each transactional batch is part of the producer's transaction (KIP-890).
// Without that check, a late batch could open a transaction in the log that the coordinator never ends. verifyTransaction sends at most
// one request to the coordinator, and does not wait for the response. An error that it returns applies to the whole request.
//
// The caller must then call awaitCoordinator, verificationOf for each transactional batch, and endVerifications after the last append.
func (p *produce) verifyTransaction(image *metadata.Image) error {
	producer := txn.NoProducer
	var unopened []protocol.TopicPartition
	end := 0
	for t := range p.req.Topics {
		first := end
		end += len(p.req.Topics[t].Partitions)
		topic := p.c.target.topicOf(image, p.r.Version, &p.req.Topics[t])
		if topic == nil || metadata.IsInternal(topic.Name) || !p.h.Decide(p.r, acl.Write, acl.Topic(topic.Name)).Allowed {
			continue // produce.admit rejects this topic later
		}
		for i := range p.req.Topics[t].Partitions {
			asked := &p.req.Topics[t].Partitions[i]
			if !isTransactional(asked.Records) || protocol.CheckProduceShape(asked.Records, p.r.Version) != nil {
				continue
			}
			h, err := protocol.ParseRecordBatch(asked.Records)
			if err != nil || !h.HasProducerID() {
				continue
			}
			this := txn.Producer{ID: h.ProducerID, Epoch: h.ProducerEpoch}
			if producer != txn.NoProducer && producer != this {
				return protocol.Errorf(protocol.ErrInvalidProducerIDMapping, "Transactional records contained more than one producer ID")
			}
			producer = this
			v := verifiedPartition{asked: asked, place: first + i, partition: protocol.TopicPartition{Topic: topic.Name, Partition: asked.Index}}
			v.startVerification(p.h.Replicas.Get(topic.Name, asked.Index), this)
			p.verified = append(p.verified, v)
			if v.err == nil && !v.isOpen {
				unopened = append(unopened, v.partition)
			}
		}
	}
	if len(unopened) > 0 {
		p.verifyWithCoordinator(producer, unopened)
	}
	return nil
}

// startVerification starts the verification in the partition's log. hosted is nil if this broker has no replica.
//
// If this broker does not lead the partition, startVerification records an error, so that the batch is rejected. We cannot leave that
// rejection to the append: the broker could become leader just before the append, and would then store the batch unverified.
func (v *verifiedPartition) startVerification(hosted *replication.Partition, producer txn.Producer) {
	if hosted == nil {
		v.err = protocol.ErrNotLeaderOrFollower
		return
	}
	l, _, err := hosted.Leader(-1)
	if err != nil {
		v.err = err
		return
	}
	v.verification, v.isOpen, v.err = l.BeginVerification(producer.ID, producer.Epoch)
}

// verifyWithCoordinator asks the transaction coordinator about the partitions in which the producer has no open transaction yet.
// It does not wait for the response.
func (p *produce) verifyWithCoordinator(producer txn.Producer, unopened []protocol.TopicPartition) {
	w := txn.Write{ID: string(p.req.TransactionalID), Producer: producer}
	// From v12 on, this request to the coordinator also adds the partitions to the transaction. So the setting that disables the
	// verification applies only to older versions.
	if p.r.Version >= firstOfTransactionVersion2 {
		w.Version = 2
	} else if !p.h.Config().Broker().Transaction.PartitionVerificationEnable {
		return
	}
	results := make(chan verifyResult, 1)
	p.coordinatorResult = results
	p.h.verify(w, unopened, func(code protocol.ErrorCode, missing []protocol.TopicPartition) {
		results <- verifyResult{code: code, missing: missing}
	})
}

// verifyResult is the response of a transaction's coordinator.
type verifyResult struct {
	code    protocol.ErrorCode
	missing []protocol.TopicPartition
}

// awaitCoordinator waits for the coordinator's response, if verifyWithCoordinator has sent a request. It records an error in p.verified
// for each partition that the producer must not write to. A second call does nothing.
func (p *produce) awaitCoordinator() {
	if p.coordinatorResult == nil {
		return
	}
	var got verifyResult
	p.r.Wait(network.ForCoordinator, network.OwnDeadline, func(ctx context.Context) {
		select {
		case got = <-p.coordinatorResult:
		case <-ctx.Done():
			got.code = protocol.ErrNotCoordinator
		}
	})
	p.coordinatorResult = nil
	isMissing := make(map[protocol.TopicPartition]bool, len(got.missing))
	for _, m := range got.missing {
		isMissing[m] = true
	}
	for i := range p.verified {
		v := &p.verified[i]
		if v.err == nil && !v.isOpen {
			v.err = p.verificationError(got.code, isMissing[v.partition])
		}
	}
}

// verificationError converts the coordinator's result for one partition into the error for the producer, or nil. Some clients cannot
// handle a coordinator's errors in a Produce response, so the retriable ones become NOT_ENOUGH_REPLICAS. Clients retry after that error
// without a metadata request.
func (p *produce) verificationError(code protocol.ErrorCode, isMissing bool) error {
	switch code {
	case protocol.None:
		if !isMissing {
			return nil
		}
		if p.r.Version >= 11 {
			return protocol.ErrTransactionAbortable
		}
		return protocol.Errorf(protocol.ErrInvalidTxnState, "Partition was not added to the transaction")
	case protocol.ErrConcurrentTransactions, protocol.ErrNetworkException, protocol.ErrCoordinatorLoadInProgress,
		protocol.ErrCoordinatorNotAvailable, protocol.ErrNotCoordinator:
		return protocol.Errorf(protocol.ErrNotEnoughReplicas,
			"Unable to verify the partition has been added to the transaction. Underlying error: %v", code)
	}
	return code
}

// verificationOf returns the verification with which a partition's transactional batch must be appended, or the error that
// rejects the batch. It must be called for the partition that was most recently added to the response.
func (p *produce) verificationOf(asked *protocol.ProducePartition) (*log.Verification, error) {
	// p.verified has the same order as the response, so the search continues where the previous call stopped.
	for p.nextVerified < len(p.verified) && p.verified[p.nextVerified].place < len(p.resp.Partitions)-1 {
		p.nextVerified++
	}
	if rest := p.verified[p.nextVerified:]; len(rest) > 0 && rest[0].asked == asked {
		return rest[0].verification, rest[0].err
	}
	return nil, protocol.ErrInvalidTxnState
}

// endVerifications ends the verifications in the logs. It is called after the last append.
func (p *produce) endVerifications() {
	for i := range p.verified {
		if v := p.verified[i].verification; v != nil {
			v.End()
		}
	}
	clear(p.verified)
	p.verified, p.nextVerified = p.verified[:0], 0
}
