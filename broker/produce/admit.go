package produce

import (
	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// adminClientID is the only client id with which Apache Kafka allows Produce requests to internal topics.
const adminClientID = "__admin_client"

// admit decides whether the records of one partition may be appended. It returns the partition and the options for the append, or the
// error for the response. out is the partition's entry in the response, and must be the entry that was added last.
//
// All records pass through this function, whether they are then appended alone or as part of a run. So a new rule for writes belongs
// here, and nowhere else. The rules are checked in the same order as in Apache Kafka, because records that break two rules must get the
// same error from both brokers.
func (p *produce) admit(checked *checkedRequest, topic *checkedTopic, asked *protocol.ProducePartition,
	out *protocol.ProduceResponsePartition, counts *appendCounts) (_ *replication.Partition, opts log.AppendOptions, _ error) {
	switch {
	case checked.err != nil:
		return nil, opts, checked.err
	case checked.deniedTxn:
		return nil, opts, protocol.ErrTransactionalIDAuthorizationFailed
	case topic.rejection != protocol.None:
		return nil, opts, topic.rejection
	}

	// The client may write to the topic, so from here on an error may reveal details of the topic, such as its number of partitions.
	partition := p.c.target.partitionOf(p.h, checked.image, topic.topic, asked.Index)
	if partition == nil {
		return nil, opts, p.h.WhyNotHosted(topic.name, asked.Index)
	}
	// Replicas are looked up by name. If the topic was deleted and created again, the replica may belong to the new topic while the
	// metadata image still shows the old one. Records for the old topic id must not go into the new topic.
	if p.r.Version >= 13 && !partition.IsOf(topic.id) {
		return nil, opts, protocol.ErrUnknownTopicID
	}
	if asked.Records == nil {
		return nil, opts, protocol.Errorf(protocol.ErrInvalidRecord, "The records of partition %d are null.", asked.Index)
	}
	if p.req.Acks < -1 || p.req.Acks > 1 {
		return nil, opts, p.shapeErrorOr(asked.Records, protocol.ErrInvalidRequiredAcks)
	}
	if metadata.IsInternal(topic.name) && p.r.ClientID != adminClientID {
		return nil, opts, p.shapeErrorOr(asked.Records, protocol.ErrInvalidTopicException)
	}
	// If the request was too large for the broker's memory, the connection has kept only the start of some batches.
	if err := p.r.OmittedBatches[len(p.resp.Partitions)-1]; err != nil {
		explainInResponse(out, err)
		return nil, opts, p.countAsFailedAppend(partition, err, out, counts)
	}
	if err := p.unproven[partition]; err != nil {
		return nil, opts, err
	}
	// Copy the topic's schema checks before AuditAccess. AuditAccess may wait for the audit log, and each wait first flushes the
	// connection's run. If that append fails, it clears p.c.target, and without the copy we would skip the schema checks.
	checks := p.c.target.checks
	if p.c.target.isAudited && !topic.isRecorded {
		if err := p.h.AuditAccess(p.r, checked.image, acl.Write, topic.name); err != nil {
			return nil, opts, err
		}
		topic.isRecorded = true
	}
	if err := p.h.checkStoredBytes(partition, asked.Records); err != nil {
		explainInResponse(out, err)
		return nil, opts, p.countAsFailedAppend(partition, err, out, counts)
	}
	if checks != (schemaChecks{}) {
		if err := p.checkSchemaIDs(checks, partition, topic.name, asked.Records); err != nil {
			return nil, opts, p.countAsFailedAppend(partition, err, out, counts)
		}
	}

	opts = log.AppendOptions{LeaderEpoch: -1, RequestVersion: p.r.Version, Principal: (*limit.Principal)(&p.r.Session.Principal),
		Waiter: request.CodecWaiter(p.r), DefersSync: true}
	if isTransactional(asked.Records) {
		err := protocol.CheckProduceShape(asked.Records, p.r.Version)
		if err != nil {
			return nil, opts, err
		}
		if opts.Verification, err = p.verificationOf(asked); err != nil {
			explainInResponse(out, err)
			return nil, opts, err
		}
	}
	return partition, opts, nil
}

// shapeErrorOr returns the error for malformed records, or code if the records are well-formed. Apache Kafka checks the form of the
// records first, so that error takes precedence.
func (p *produce) shapeErrorOr(records []byte, code protocol.ErrorCode) error {
	if err := protocol.CheckProduceShape(records, p.r.Version); err != nil {
		return err
	}
	return code
}

// explainInResponse copies the message of err, if it has one, into a partition's response.
func explainInResponse(out *protocol.ProduceResponsePartition, err error) {
	if message := request.MessageOf(err); message != nil {
		out.ErrorMessage = *message
	}
}

// countAsFailedAppend reports a rejection in the metrics and in the response as if the log had rejected the records. It returns err.
func (p *produce) countAsFailedAppend(partition *replication.Partition, err error, out *protocol.ProduceResponsePartition, counts *appendCounts) error {
	counts.countProduces(partition, 1)
	return p.onAppended(partition, nil, err, out)
}

// checkedTopic is the result of the checks that concern one topic of the request.
type checkedTopic struct {
	topic     *metadata.Topic // nil if it does not exist
	name      string          // empty if the request has an unknown id
	id        protocol.UUID
	rejection protocol.ErrorCode // not None if the topic does not exist, or if the client may not write to it
	// isRecorded is true once the audit log has this write. The further partitions of the topic need not record it again.
	isRecorded bool
}

// checkTopic finds the topic that the request names, and authorizes the write. A client without the permission gets the same
// error for a missing topic as for an existing one, so that it cannot find out which topics exist.
func (p *produce) checkTopic(image *metadata.Image, asked *protocol.ProduceTopic) (t checkedTopic) {
	t.topic = p.c.target.topicOf(image, p.r.Version, asked)
	switch {
	case t.topic != nil:
		t.name, t.id = t.topic.Name, t.topic.ID
	case p.r.Version >= 13:
		return checkedTopic{id: asked.ID, rejection: protocol.ErrUnknownTopicID}
	default:
		t.name, t.rejection = string(asked.Name), protocol.ErrUnknownTopicOrPartition
	}
	if !p.h.Authorize(p.r, acl.Write, acl.Topic(t.name)) {
		t.rejection = protocol.ErrTopicAuthorizationFailed
	}
	return t
}

// checkedRequest is the result of the checks that concern the whole request.
type checkedRequest struct {
	image *metadata.Image
	// If err is not nil, every partition fails with it. That happens if a batch is malformed or has an unknown codec, or if the
	// transactional batches come from more than one producer.
	err       error
	deniedTxn bool // see produce.transactionDenied
}

// check checks the request as a whole, and starts the verification of its transaction. The caller must call produce.appendAll afterwards,
// because that ends the verifications.
func (p *produce) check() checkedRequest {
	image := p.h.Image()
	requestErr := p.checkBatchHeaders()
	if requestErr == nil && p.r.Version >= 3 && p.r.Version < 7 {
		requestErr = p.checkCodecs(image)
	}
	isInTransaction, deniedTxn := false, false
	if requestErr == nil {
		isInTransaction, deniedTxn = p.transactionDenied()
	}
	if isInTransaction && !deniedTxn {
		requestErr = p.verifyTransaction(image)
	}
	return checkedRequest{image: image, err: requestErr, deniedTxn: deniedTxn}
}

// checkBatchHeaders returns an error if the records of some partition do not begin with a batch. That error fails the whole request, as in
// Apache Kafka. Apache Kafka notices such records while it searches the request for a transactional batch.
func (p *produce) checkBatchHeaders() error {
	for t := range p.req.Topics {
		for i := range p.req.Topics[t].Partitions {
			asked := &p.req.Topics[t].Partitions[i]
			if err := protocol.CheckFirstBatch(asked.Records); err != nil {
				return err
			}
			if isTransactional(asked.Records) {
				return nil // Apache stops its search at the first transactional batch
			}
		}
	}
	return nil
}

// checkCodecs returns the error for the whole request (v3–v6) if an existing partition gets a batch with an unknown
// codec. In later versions the log rejects the batch, and only its partition gets an error.
func (p *produce) checkCodecs(image *metadata.Image) error {
	for t := range p.req.Topics {
		asked := &p.req.Topics[t]
		for i := range asked.Partitions {
			records := asked.Partitions[i].Records
			if !protocol.HasUnknownCodec(records) {
				continue
			}
			topic := p.checkTopic(image, asked)
			if topic.rejection != protocol.None || p.c.target.partitionOf(p.h, image, topic.topic, asked.Partitions[i].Index) == nil {
				continue
			}
			if err := protocol.CheckProduceShape(records, p.r.Version); request.CodeOf(err) == protocol.ErrUnknownServerError {
				return err
			}
		}
	}
	return nil
}

// transactionDenied reports whether the request contains a transactional batch, and if so, whether it must be denied because
// the transactional id is missing or the client may not use it.
func (p *produce) transactionDenied() (isInTransaction, denied bool) {
	for t := range p.req.Topics {
		for i := range p.req.Topics[t].Partitions {
			if !isTransactional(p.req.Topics[t].Partitions[i].Records) {
				continue
			}
			return true, p.req.TransactionalID == nil ||
				!p.h.Authorize(p.r, acl.Write, acl.TransactionalID(string(p.req.TransactionalID)))
		}
	}
	return false, false
}

// isTransactional reports whether records begin with a transactional batch.
func isTransactional(records []byte) bool {
	if !protocol.MayBeTransactional(records) {
		return false
	}
	h, err := protocol.ParseRecordBatch(records)
	return err == nil && h.IsTransactional()
}
