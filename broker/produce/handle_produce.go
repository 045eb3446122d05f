package produce

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/quota"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// produce is one Produce request, from decoding to its response.
//
// Every request passes through [produce.appendAll], which calls [produce.admit] for each partition. Admitted records are appended at
// once, or they join the connection's run of requests that are appended together (see [coalescedRequests]).
//
// If the records of a partition must first be replicated or synced, [produce.parkUntilAcked] parks the request: the handler returns, and
// another goroutine responds later, when the wait of the last partition has ended. Such a produce value does not return to the pool,
// because callbacks may still use it.
type produce struct {
	h    *Handlers
	c    *Connection
	r    *network.Request
	req  protocol.ProduceRequest
	resp protocol.ProduceResponse

	mayJoinRun bool          // see Connection.fitsRun
	failed     bool          // some partition got an error
	waits      []produceWait // partitions whose acknowledgement has to wait
	// verified lists the partitions that receive transactional batches, in the order of the request, each with the result of its
	// verification. It is cleared after the last append.
	verified     []verifiedPartition
	nextVerified int // the index in verified at which verificationOf continues its search

	mu   sync.Mutex // guards left. Lock order: mu, then the mutex of the network.Conn
	left int        // how many of waits have not ended; the request has its response when this reaches 0

	// unproven has a key for each partition that lacked a proof of leadership when produce.awaitProof began. The value is the error with
	// which the partition is rejected. If the proof arrived during the wait, there is no error. The map is not created if no partition
	// lacked a proof.
	unproven map[*replication.Partition]error

	coordinatorResult chan verifyResult // nil unless the coordinator has been asked
	schemaDeadline    time.Time         // when to stop waiting for the schema registry; zero until the first lookup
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
	isLarge, err := p.decode()
	if err != nil {
		p.release()
		r.HangUp(err)
		return
	}
	request.ChargeQuota(r, quota.Produce, float64(len(r.Body)+r.OmittedBytes))
	if p.req.Acks == 1 && !h.Replicas.HasLease() {
		p.awaitProof()
	}
	// The client may have closed the connection while we waited for the proof. It then sends this request and the following ones again on
	// a new connection. If we appended them here too, the records could be stored twice.
	if p.unproven != nil && r.Conn.IsAbandoned() {
		p.release()
		r.HangUp(replication.ErrUnproven)
		return
	}
	p.mayJoinRun = c.fitsRun(p)
	if !p.mayJoinRun {
		c.Flush()
	}
	// check sends the request to the transaction coordinator, if one is needed, and does not wait for the response.
	checked := p.check()
	// A large request cannot be detached, because its reserved memory is released when this handler returns.
	if !isLarge && c.detach(p, checked) {
		return
	}
	// This request stays in the reading goroutine. Earlier requests that were detached must be appended before it.
	if c.lastDetached() != nil {
		r.Wait(network.ForCoordinator, network.OwnDeadline, func(context.Context) { c.AwaitAppends() })
	}
	p.appendAll(checked)
}

// release returns p to the pool. The caller must not use p afterwards.
func (p *produce) release() {
	p.req.Reset()
	p.resp.Reset()
	// Drop a large buffer. Otherwise the next request would hold this memory without having reserved it.
	if cap(p.resp.Partitions) > 4096 {
		p.resp = protocol.ProduceResponse{}
	}
	clear(p.waits)
	p.waits = p.waits[:0]
	p.h = nil
	p.c = nil
	p.r = nil
	p.failed = false
	p.unproven = nil
	p.schemaDeadline = time.Time{}
	produces.Put(p)
}

// appendAll appends the records of every partition that [produce.admit] accepts. It responds at once if no partition has to wait for
// its acknowledgement. If the request joins a run, [Connection.Flush] appends its records and responds instead.
func (p *produce) appendAll(checked checkedRequest) {
	p.awaitCoordinator()
	var counts appendCounts
	for t := range p.req.Topics {
		asked := &p.req.Topics[t]
		if len(asked.Partitions) == 0 {
			continue // Apache Kafka also omits such a topic from the response
		}
		topic := p.checkTopic(checked.image, asked)
		p.resp.AddTopic(topic.name, topic.id)
		for i := range asked.Partitions {
			records, out := asked.Partitions[i].Records, p.resp.AddPartition(asked.Partitions[i].Index)
			partition, opts, err := p.admit(&checked, &topic, &asked.Partitions[i], out, &counts)
			if err == nil && p.mayJoinRun && p.c.joinRun(p, partition, log.GroupAppend{Records: records, Options: opts}) {
				return // such a request has only this one partition
			}

			// Earlier requests of the connection may still wait in a run. We append them first, even if these records are rejected.
			// Otherwise the log would learn of a producer's batches and rejections in a different order than the producer sent them.
			p.c.Flush()
			if err == nil {
				err = p.append(partition, records, opts, out, &counts)
			}
			// The producer may retry the rejected batch, and may have sent later batches already. A log that does not know the producer yet
			// would accept them, and they would overtake the retry. RecordRejected makes the log reject them instead. The call is not needed
			// if the whole request is invalid (checked.err), because its retry would fail again.
			if err != nil && checked.err == nil {
				p.h.logs.RecordRejected(protocol.TopicPartition{Topic: topic.name, Partition: out.Index}, topic.id, records, err)
			}
			if err != nil {
				p.failPartition(out, err, len(records))
				p.c.target = cachedPartition{} // the partition may no longer be on this broker
			}
		}
	}
	p.h.logs.StartSyncs()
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

// append writes the admitted records of one partition.
func (p *produce) append(partition *replication.Partition, records []byte, opts log.AppendOptions, out *protocol.ProduceResponsePartition,
	counts *appendCounts) error {
	info, err := partition.Append(records, p.req.Acks, opts)
	counts.countProduces(partition, 1)
	if err == nil {
		counts.countRecords(&info)
	}
	return p.onAppended(partition, &info, err, out)
}

// onAppended fills in a partition's response after an append. If the records cannot be acknowledged yet, it adds the partition to
// p.waits. If the append has failed, info is not used, and onAppended returns err, which the caller puts into the response.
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
	// With acks=1, the leadership may be moving to another broker just now. The request then has to wait for replication too.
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
	// Name the present leader (KIP-951). We skip that if the request lacked a proof, because this broker's metadata may be outdated.
	if out.ErrorCode == protocol.ErrNotLeaderOrFollower && p.r.Version >= 10 && p.unproven == nil {
		p.h.AddLeaderHint(p.r, p.resp.Topics[len(p.resp.Topics)-1].Name, out.Index, &out.CurrentLeader, &p.resp.NodeEndpoints)
	}
}

// rejectedByLog reports whether the response to a failed append includes the log start offset. As in Apache Kafka, it does for most errors
// with which a log rejects records. The exceptions are the error codes below, and malformed records.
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

// countCodes counts the error code of each partition for the request's metrics.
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
