package produce

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// produce is one Produce request, from decoding to its response.
//
// The request either joins the connection's current [coalescedRequests] of requests that are appended together, or [produce.appendAll] appends
// its records, after the verification of its transaction (see detached.go).
// If a partition cannot be acknowledged yet, [produce.parkUntilAcked] parks the request. The response is then
// sent by the last acknowledgement ([produce.onAck]) or by the timeout ([produce.onTimeout]), whichever comes first. A produce
// value goes back to the pool only if its request was never parked.
type produce struct {
	h    *Handlers
	c    *Connection
	r    *network.Request
	req  protocol.ProduceRequest
	resp protocol.ProduceResponse

	failed bool          // some partition got an error
	waits  []produceWait // partitions whose acknowledgement has to wait
	// The partitions that receive transactional batches, each with the result of its verification. Cleared after the last
	// append.
	verified []verifiedPartition
	passed   int          // number of entries in the slice above that verificationOf has moved past
	left     atomic.Int32 // outstanding acknowledgements, plus one until produce.parkUntilAcked has registered them all
	expired  network.Timer
	mu       sync.Mutex // guards the fields resp and ended while acknowledgements arrive
	ended    bool
	gaveUp   atomic.Bool // the timeout has passed

	unproven map[*replication.Partition]error // nil unless the request has waited; see produce.awaitProof

	coordinatorResult chan verifyResult // nil unless the coordinator has been asked
	schemaDeadline    time.Time         // when to stop waiting for the schema registry; zero until the first lookup
}

// produceWait is one partition that has been written and not yet replicated or synced.
type produceWait struct {
	partition *replication.Partition
	index     int // the partition's index in resp.Partitions
	ack       replication.Acknowledgement
}

var produces = sync.Pool{New: func() any { return new(produce) }}

// HandleProduce serves API key 0, v0-v13. It appends records. Needs Write on each topic, and Write on the transactional id
// if there is one.
//
//   - v3 has record batches and transactions (KIP-98). Older versions have message sets.
//   - v8 names the records that were rejected (KIP-467).
//   - v10 names the new leader if this broker is not the leader (KIP-951).
//   - v12 adds partitions to the transaction by writing to them (KIP-890).
//   - v13 names topics by id (KIP-516).
func (c *Connection) HandleProduce(r *network.Request) {
	h, p := c.h, produces.Get().(*produce)
	p.h, p.c, p.r = h, c, r
	memory, err := p.decode()
	defer memory.Release()
	if err != nil {
		p.release()
		r.HangUp(err)
		return
	}
	request.ChargeQuota(r, quota.Produce, float64(len(r.Body)+r.OmittedBytes))
	if p.req.Acks == 1 && !h.Replicas.HasLease() {
		p.awaitProof(memory)
	}
	if p.unproven != nil && r.Conn.IsAbandoned() { // the client repeats this request, and those behind it, on a new connection
		p.release()
		r.HangUp(replication.ErrUnproven)
		return
	}
	if p.unproven == nil && r.OmittedBatches == nil && c.lastDetached() == nil && c.joinRun(p) {
		return
	}
	c.Flush()
	checked := p.check()
	if !memory.IsReserved() && c.detach(p, checked) {
		return
	}
	c.AwaitAppends()
	p.appendAll(checked)
}

func (p *produce) release() {
	p.req.Reset()
	p.resp.Reset()
	if cap(p.resp.Partitions) > 4096 {
		p.resp = protocol.ProduceResponse{} // the next request has reserved no memory for it
	}
	clear(p.waits)
	p.waits = p.waits[:0]
	p.h = nil
	p.c = nil
	p.r = nil
	p.failed = false
	p.unproven = nil
	p.ended = false
	p.schemaDeadline = time.Time{}
	produces.Put(p)
}

// checkedRequest is the result of the checks that concern the whole request.
type checkedRequest struct {
	image *metadata.Image
	// err fails every partition: a batch is malformed or has an unknown codec, or the transaction cannot be verified.
	err       error
	deniedTxn bool // see produce.transactionDenied
}

// check checks the request as a whole, and starts the verification of its transaction. produce.appendAll must follow.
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

// appendAll appends the records of every partition. It responds at once if no partition has to wait for its acknowledgement.
func (p *produce) appendAll(checked checkedRequest) {
	p.awaitCoordinator()
	image, requestErr := checked.image, checked.err
	var counts appendCounts
	for t := range p.req.Topics {
		asked := &p.req.Topics[t]
		if len(asked.Partitions) == 0 {
			continue // Apache Kafka also omits such a topic from the response
		}
		topic, name, id, rejection := p.findAuthorizedTopic(image, asked)
		p.resp.AddTopic(name, id)
		if checked.deniedTxn {
			rejection = protocol.ErrTransactionalIDAuthorizationFailed
		}
		for i := range asked.Partitions {
			out := p.resp.AddPartition(asked.Partitions[i].Index)
			err := error(rejection)
			if requestErr != nil {
				err = requestErr
			} else if rejection == protocol.None {
				err = p.append(image, topic, &asked.Partitions[i], out, &counts)
			}
			if err != nil && requestErr == nil { // the retry of a malformed request fails too
				p.h.logs.NoteRejected(protocol.TopicPartition{Topic: name, Partition: out.Index}, id, asked.Partitions[i].Records, err)
			}
			if err != nil {
				p.failPartition(out, err, len(asked.Partitions[i].Records))
				p.c.target = cachedPartition{} // the partition may no longer be on this broker
			}
		}
	}
	counts.addTo(&p.h.Metrics)
	p.endVerifications()
	if p.req.Acks == 0 {
		p.finishAcksZero()
		return
	}
	if len(p.waits) == 0 {
		p.reply()
		return
	}
	p.parkUntilAcked()
}

// findAuthorizedTopic finds the topic that the request names. rejection is the error code if the topic does not exist or the client may
// not write to it.
func (p *produce) findAuthorizedTopic(image *metadata.Image,
	asked *protocol.ProduceTopic) (topic *metadata.Topic, name string, id protocol.UUID, rejection protocol.ErrorCode) {
	topic = p.c.target.topicOf(image, p.r.Version, asked)
	switch {
	case topic != nil:
		if !p.h.Authorize(p.r, acl.Write, acl.Topic(topic.Name)) {
			rejection = protocol.ErrTopicAuthorizationFailed
		}
		return topic, topic.Name, topic.ID, rejection
	case p.r.Version >= 13:
		return nil, "", asked.ID, protocol.ErrUnknownTopicID
	}
	name = string(asked.Name)
	if !p.h.Authorize(p.r, acl.Write, acl.Topic(name)) {
		return nil, name, id, protocol.ErrTopicAuthorizationFailed
	}
	return nil, name, id, protocol.ErrUnknownTopicOrPartition
}

// checkBatchHeaders returns the error for the whole request if the records of some partition do not begin with a batch. Apache
// finds this error when it searches the request for transactional batches, before it looks at single partitions, and so
// fails the whole request.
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
			topic, _, _, rejection := p.findAuthorizedTopic(image, asked)
			if rejection != protocol.None || p.c.target.partitionOf(p.h, image, topic, asked.Partitions[i].Index) == nil {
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

func isTransactional(records []byte) bool {
	if !protocol.MayBeTransactional(records) {
		return false
	}
	h, err := protocol.ParseRecordBatch(records)
	return err == nil && h.IsTransactional()
}

// append writes one partition's records.
func (p *produce) append(image *metadata.Image, topic *metadata.Topic, asked *protocol.ProducePartition,
	out *protocol.ProduceResponsePartition, counts *appendCounts) error {
	partition := p.c.target.partitionOf(p.h, image, topic, asked.Index)
	if partition == nil {
		return p.h.WhyNotHosted(topic.Name, asked.Index)
	}
	// The replica belongs to a newer topic with the same name, which the metadata image does not show yet.
	if p.r.Version >= 13 && !partition.IsOf(topic.ID) {
		return protocol.ErrUnknownTopicID
	}
	if asked.Records == nil {
		return protocol.Errorf(protocol.ErrInvalidRecord, "The records of partition %d are null.", asked.Index)
	}
	if p.req.Acks < -1 || p.req.Acks > 1 {
		if err := protocol.CheckProduceShape(asked.Records, p.r.Version); err != nil {
			return err
		}
		return protocol.ErrInvalidRequiredAcks
	}
	if metadata.IsInternal(topic.Name) && p.r.ClientID != adminClientID {
		if err := protocol.CheckProduceShape(asked.Records, p.r.Version); err != nil {
			return err
		}
		return protocol.ErrInvalidTopicException
	}
	if err := p.r.OmittedBatches[len(p.resp.Partitions)-1]; err != nil {
		out.ErrorMessage = *request.MessageOf(err)
		counts.countProduces(partition, 1)
		return p.onAppended(partition, nil, err, out)
	}
	if err := p.unproven[partition]; err != nil {
		return err
	}
	if p.c.target.isAudited {
		if err := p.h.AuditAccess(p.r, image, acl.Write, topic.Name); err != nil {
			return err
		}
	}
	if err := p.h.checkStoredBytes(partition, asked.Records); err != nil {
		if message := request.MessageOf(err); message != nil {
			out.ErrorMessage = *message
		}
		counts.countProduces(partition, 1)
		return p.onAppended(partition, nil, err, out)
	}
	if checks := p.c.target.checks; checks != (schemaChecks{}) {
		if err := p.checkSchemaIDs(checks, partition, topic.Name, asked.Records); err != nil {
			counts.countProduces(partition, 1)
			return p.onAppended(partition, nil, err, out)
		}
	}
	opts := p.appendOptions()
	if isTransactional(asked.Records) {
		err := protocol.CheckProduceShape(asked.Records, p.r.Version)
		if err != nil {
			return err
		}
		if opts.Verification, err = p.verificationOf(asked); err != nil {
			if message := request.MessageOf(err); message != nil {
				out.ErrorMessage = *message
			}
			return err
		}
	}
	info, err := partition.Append(asked.Records, p.req.Acks, opts)
	counts.countProduces(partition, 1)
	if err == nil {
		counts.countRecords(&info)
	}
	return p.onAppended(partition, &info, err, out)
}

func (p *produce) appendOptions() log.AppendOptions {
	return log.AppendOptions{LeaderEpoch: -1, RequestVersion: p.r.Version, Principal: (*limit.Principal)(&p.r.Session.Principal)}
}

// onAppended fills in a partition's response after an append. If the append failed, it returns the error, which the caller
// puts into the response.
func (p *produce) onAppended(partition *replication.Partition, info *log.AppendInfo, err error, out *protocol.ProduceResponsePartition) error {
	if err != nil {
		p.h.Metrics.CountFailedProduce(partition, err)
		if l, logErr := partition.Log(); logErr == nil && rejectedByLog(err) {
			out.LogStartOffset = l.LogStartOffset()
		}
		return err
	}
	out.BaseOffset, out.LogAppendTimeMs, out.LogStartOffset = info.FirstOffset, info.LogAppendTime, info.LogStartOffset
	if p.r.Version < 3 {
		p.h.Metrics.ProduceConversion.Add(1) // a message set, stored as a batch
	}
	request.ClientOf(p.r).Activity.CountWrite(partition.Topic, info.Size)
	p.h.countStoredBytes(partition, info)
	if info.MaxTimestamp > p.r.Received.UnixMilli()+time.Hour.Milliseconds() {
		p.warnOfFutureTimestamp(partition, info.MaxTimestamp, out)
	}
	if p.req.Acks == 0 || info.LastOffset < 0 {
		return nil
	}
	ack := replication.Acknowledgement{
		LeaderEpoch: info.LeaderEpoch, Offset: info.LastOffset + 1,
		// If another broker may have taken over as leader without this broker knowing, acks=1 also waits for replication.
		// Records that are on all in-sync replicas survive such a leader change.
		Replicated:     p.req.Acks == -1 || !partition.MayAcknowledgeAlone(info.LeaderEpoch),
		Synced:         info.MustSync,
		IsForLeaderAck: p.req.Acks == 1,
	}
	if !ack.Replicated {
		ack.Replicated = !partition.AcknowledgeUnreplicated(ack)
	}
	if !partition.CanAcknowledge(ack) {
		p.waits = append(p.waits, produceWait{partition: partition, index: len(p.resp.Partitions) - 1, ack: ack})
	}
	return nil
}

// failPartition puts an error into a partition's response. size is the size of the rejected records.
func (p *produce) failPartition(out *protocol.ProduceResponsePartition, err error, size int) {
	p.failed = true
	out.ErrorCode = request.CodeOf(err)
	if out.ErrorCode == protocol.ErrMessageTooLarge {
		p.h.Metrics.BytesRejected.Add(int64(size))
	}
	p.explain(out, err)
	p.h.Sockets.ReportFault(err, "api", "Produce", "clientId", p.r.ClientID)
	var invalid *protocol.InvalidRecordsError
	if errors.As(err, &invalid) {
		out.RecordErrors = invalid.Records
		out.ErrorMessage = invalid.Err.Message
	}
	var shape *protocol.ShapeError
	if errors.As(err, &shape) && shape.Err.Code == protocol.ErrCorruptMessage {
		out.ErrorMessage = shape.Err.Message
	}
	if out.ErrorCode == protocol.ErrNotLeaderOrFollower && p.r.Version >= 10 && p.unproven == nil {
		p.h.NameLeader(p.r, p.resp.Topics[len(p.resp.Topics)-1].Name, out.Index, &out.CurrentLeader, &p.resp.NodeEndpoints)
	}
}

// rejectedByLog reports whether err is a rejection by the log itself for which Apache Kafka's response includes the log
// start offset. Such a response has an error message only if the error concerns individual records.
func rejectedByLog(err error) bool {
	switch request.CodeOf(err) {
	case protocol.ErrUnknownTopicOrPartition, protocol.ErrNotLeaderOrFollower, protocol.ErrMessageTooLarge,
		protocol.ErrRecordListTooLarge, protocol.ErrCorruptMessage, protocol.ErrKafkaStorageError:
		return false
	}
	var shape *protocol.ShapeError
	return !errors.As(err, &shape)
}

// reply sends the response to a request that does not wait.
func (p *produce) reply() {
	r := p.r
	p.encode()
	r.ReplyEncoded()
}

// encode encodes the response into the request and releases p.
func (p *produce) encode() {
	r := p.r
	p.resp.ThrottleMs = request.ThrottleMs(r)
	p.countCodes()
	r.Encoded = p.resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	p.release()
}

func (p *produce) countCodes() {
	for i := range p.resp.Partitions {
		p.r.CountCode(p.resp.Partitions[i].ErrorCode)
	}
}

var errNoAcks = errors.New("a produce request with acks=0 failed")

// finishAcksZero ends a request with acks=0, which has no response. After an error it closes the connection, because the
// producer could not learn of the error otherwise.
func (p *produce) finishAcksZero() {
	r, failed := p.r, p.failed
	request.ThrottleMs(r)
	p.countCodes()
	p.release()
	if failed {
		r.HangUp(errNoAcks)
		return
	}
	r.ReplyNothing()
}

// parkUntilAcked parks the request until every partition has its acknowledgement or the timeout has passed.
func (p *produce) parkUntilAcked() {
	// The next Produce request does not wait for this response, so an exceeded quota has to mute the connection now.
	p.resp.ThrottleMs = request.ThrottleMs(p.r)
	timeout := time.Duration(p.req.TimeoutMs) * time.Millisecond
	isIdempotent := p.isIdempotent()
	p.req.Reset() // its slices point into the connection's buffer, which the next request will use
	p.left.Store(int32(len(p.waits)) + 1)
	now := time.Now()
	p.r.BeginWait(now)
	p.h.Sockets.Timers.Start(&p.expired, now.Add(timeout), p.onTimeout)
	for i := range p.waits {
		w := p.waits[i]
		w.ack.GaveUp = &p.gaveUp
		w.partition.When(w.ack, func(err error) {
			if err != nil && !isIdempotent && errors.Is(err, protocol.ErrNotLeaderOrFollower) {
				p.awaitSuccessor(&p.waits[i])
				return
			}
			p.onAck(p.waits[i].index, err)
		})
	}
	p.onAck(-1, nil)
}

// isIdempotent reports whether the first batch of the request has a producer id, so that a retry stores nothing twice.
func (p *produce) isIdempotent() bool {
	for t := range p.req.Topics {
		if partitions := p.req.Topics[t].Partitions; len(partitions) > 0 {
			h, err := protocol.ParseRecordBatch(partitions[0].Records)
			return err == nil && h.ProducerID >= 0
		}
	}
	return false
}

// awaitSuccessor acknowledges a partition whose leadership has ended, if the next leader commits its records.
func (p *produce) awaitSuccessor(w *produceWait) {
	w.partition.WhenKept(w.ack, func(err error) { p.onAck(w.index, err) })
}

// onAck is called once for each acknowledgement, and once more by produce.parkUntilAcked after it has registered all callbacks. The
// last call sends the response, unless produce.onTimeout has already sent it.
func (p *produce) onAck(index int, err error) {
	if err != nil {
		p.mu.Lock()
		if !p.ended {
			p.resp.Partitions[index].Fail(request.CodeOf(err))
		}
		p.mu.Unlock()
	}
	if p.left.Add(-1) > 0 {
		return
	}
	p.mu.Lock()
	ended := p.ended
	p.ended = true
	p.mu.Unlock()
	if !ended {
		p.h.Sockets.Timers.Stop(&p.expired)
		p.replyToParked()
	}
}

// onTimeout sends the response when the timeout has passed. Partitions without an acknowledgement get REQUEST_TIMED_OUT.
// Their records stay in the log and may be committed later.
func (p *produce) onTimeout() {
	p.mu.Lock()
	if p.ended {
		p.mu.Unlock()
		return
	}
	p.ended = true
	for _, w := range p.waits {
		out := &p.resp.Partitions[w.index]
		if out.ErrorCode == protocol.None && !w.partition.CanAcknowledge(w.ack) {
			out.Fail(protocol.ErrRequestTimedOut)
		}
	}
	p.mu.Unlock()
	p.gaveUp.Store(true)
	for _, w := range p.waits {
		w.partition.NoteGaveUp()
	}
	p.replyToParked()
}

// replyToParked sends the response to a request that was parked. It does not return p to the pool, because an acknowledgement
// that arrives after the timeout still calls p.onAck.
func (p *produce) replyToParked() {
	r := p.r
	p.countCodes()
	if len(r.Outcome.Errors) > 0 {
		rest := p.resp.Partitions
		for _, t := range p.resp.Topics {
			for i := range t.PartitionCount {
				r.Explain(rest[i].ErrorCode, network.Names{Topic: t.Name, TopicID: t.ID}, nil)
			}
			rest = rest[t.PartitionCount:]
		}
	}
	r.Encoded = p.resp.AppendFrame(r.Encoded[:0], r.Version, r.CorrelationID)
	r.ReplyEncoded()
}

// adminClientID is the client id with which Apache allows Produce requests to internal topics.
const adminClientID = "__admin_client"
