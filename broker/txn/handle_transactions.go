package txn

import (
	"slices"
	"sync/atomic"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/coordinator"
	"github.com/barnabas-broker/barnabas/broker/group"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/pattern"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// fencedCode replaces PRODUCER_FENCED with INVALID_PRODUCER_EPOCH if the request version is lower than the parameter since.
// Those clients do not know the newer code.
func fencedCode(r *network.Request, code protocol.ErrorCode, since int16) int16 {
	if code == protocol.ErrProducerFenced && r.Version < since {
		code = protocol.ErrInvalidProducerEpoch
	}
	return int16(code)
}

// explainFencing gives the reason if code is PRODUCER_FENCED, which has two causes with different remedies.
func (h *Handlers) explainFencing(r *network.Request, code protocol.ErrorCode, id string, p Producer) {
	if code != protocol.ErrProducerFenced {
		return
	}
	reason := h.coordinator.whyFenced(id, p)
	r.Explain(code, network.Names{TransactionalID: id}, reason)
	r.Explain(protocol.ErrInvalidProducerEpoch, network.Names{TransactionalID: id}, reason) // see fencedCode
}

// initTransactionalProducer handles an InitProducerId with a transactional id.
func (h *Handlers) initTransactionalProducer(r *network.Request, req *kmsg.InitProducerIDRequest) {
	claim := r.NewClaim()
	respond := func(p Producer, code protocol.ErrorCode) {
		if !claim.Take() {
			return
		}
		h.explainFencing(r, code, *req.TransactionalID, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch})
		resp := kmsg.NewPtrInitProducerIDResponse()
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = fencedCode(r, code, 4), p.ID, p.Epoch
		r.Reply(resp)
	}
	id := *req.TransactionalID
	if !h.Authorize(r, acl.Write, acl.TransactionalID(id)) {
		respond(NoProducer, protocol.ErrTransactionalIDAuthorizationFailed)
		return
	}
	if id != "" {
		h.opts.WaitForTopic(r, StateTopic) // if this fails, the id has no coordinator and the response says so
	}
	owner := coordinator.OwnerOf(r.Session.Principal.String())
	h.coordinator.InitProducerID(r.Context(), owner, id, req.TransactionTimeoutMillis, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, respond)
}

// HandleAddPartitionsToTxn serves API key 24, v0-v5 (KIP-98, KIP-890). It adds partitions to a transaction. Up to v3 the
// request comes from clients and needs Write on the transactional id and on each topic. Later versions come from brokers and
// need ClusterAction; they can also just verify that partitions are in the transaction. Some clients send these versions
// too, and then need the same permissions as for v3.
func (h *Handlers) HandleAddPartitionsToTxn(r *network.Request) {
	req := r.Msg.(*kmsg.AddPartitionsToTxnRequest)
	if r.Version >= firstForBrokers {
		h.addPartitionsForBrokers(r, req)
		return
	}
	reply := func(codeOf func(topic string, partition int32) protocol.ErrorCode) {
		resp := kmsg.NewPtrAddPartitionsToTxnResponse()
		for _, t := range req.Topics {
			topic := kmsg.NewAddPartitionsToTxnResponseTopic()
			topic.Topic = t.Topic
			for _, p := range t.Partitions {
				out := kmsg.NewAddPartitionsToTxnResponseTopicPartition()
				out.Partition, out.ErrorCode = p, fencedCode(r, codeOf(t.Topic, p), 2)
				topic.Partitions = append(topic.Partitions, out)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		r.Reply(resp)
	}
	all := func(code protocol.ErrorCode) {
		h.explainFencing(r, code, req.TransactionalID, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch})
		reply(func(string, int32) protocol.ErrorCode { return code })
	}
	if !h.Authorize(r, acl.Write, acl.TransactionalID(req.TransactionalID)) {
		all(protocol.ErrTransactionalIDAuthorizationFailed)
		return
	}
	image := h.Image()
	rejected := map[protocol.TopicPartition]protocol.ErrorCode{}
	var partitions []protocol.TopicPartition
	for _, t := range req.Topics {
		allowed := !metadata.IsInternal(t.Topic) && h.Authorize(r, acl.Write, acl.Topic(t.Topic))
		for _, n := range t.Partitions {
			p := protocol.TopicPartition{Topic: t.Topic, Partition: n}
			partitions = append(partitions, p)
			if !allowed {
				rejected[p] = protocol.ErrTopicAuthorizationFailed
			} else if image.Partition(p) == nil {
				rejected[p] = protocol.ErrUnknownTopicOrPartition
			}
		}
	}
	if len(rejected) > 0 {
		reply(func(topic string, partition int32) protocol.ErrorCode {
			if code, ok := rejected[protocol.TopicPartition{Topic: topic, Partition: partition}]; ok {
				return code
			}
			return protocol.ErrOperationNotAttempted
		})
		return
	}
	claim := r.NewClaim()
	h.coordinator.AddPartitions(Partitions{
		TransactionalID: req.TransactionalID, Producer: Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, Partitions: partitions, Wait: true,
	}, func(code protocol.ErrorCode, _ []protocol.TopicPartition) {
		if claim.Take() {
			all(code)
		}
	})
}

// addPartitionsForBrokers serves v4 and later, which a partition leader sends before it appends a transactional batch. Only a
// request on a multiplexed connection is held. Apache Kafka's brokers send one request at a time for all their transactions.
func (h *Handlers) addPartitionsForBrokers(r *network.Request, req *kmsg.AddPartitionsToTxnRequest) {
	resp := kmsg.NewPtrAddPartitionsToTxnResponse()
	if !h.mayAddPartitions(r, req.Transactions) {
		resp.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
		r.Reply(resp)
		return
	}
	resp.Transactions = make([]kmsg.AddPartitionsToTxnResponseTransaction, len(req.Transactions))
	image := h.Image()
	left := replyAfter(len(req.Transactions), r, resp)
	for i := range req.Transactions {
		asked, out := &req.Transactions[i], &resp.Transactions[i]
		out.TransactionalID = asked.TransactionalID
		var partitions []protocol.TopicPartition
		// The variable unknown is set if this broker does not know one of the partitions, although the partition's leader
		// may already know it. Such a partition must not be added, because its marker could not be written.
		unknown := false
		for _, t := range asked.Topics {
			topic := kmsg.NewAddPartitionsToTxnResponseTransactionTopic()
			topic.Topic = t.Topic
			for _, n := range t.Partitions {
				partitions = append(partitions, protocol.TopicPartition{Topic: t.Topic, Partition: n})
				partition := kmsg.NewAddPartitionsToTxnResponseTransactionTopicPartition()
				partition.Partition, partition.ErrorCode = n, int16(protocol.ErrOperationNotAttempted)
				if image.Partition(partitions[len(partitions)-1]) == nil {
					partition.ErrorCode, unknown = int16(protocol.ErrUnknownTopicOrPartition), true
				}
				topic.Partitions = append(topic.Partitions, partition)
			}
			out.Topics = append(out.Topics, topic)
		}
		if unknown {
			left()
			continue
		}
		h.coordinator.AddPartitions(Partitions{
			TransactionalID: asked.TransactionalID, Producer: Producer{ID: asked.ProducerID, Epoch: asked.ProducerEpoch},
			Partitions: partitions, TransactionVersion: 2, Verify: asked.VerifyOnly, Wait: r.Conn.IsMultiplexed(),
		}, func(code protocol.ErrorCode, missing []protocol.TopicPartition) {
			isMissing := make(map[protocol.TopicPartition]bool, len(missing))
			for _, p := range missing {
				isMissing[p] = true
			}
			for t := range out.Topics {
				for n := range out.Topics[t].Partitions {
					p := &out.Topics[t].Partitions[n]
					p.ErrorCode = int16(code)
					if isMissing[protocol.TopicPartition{Topic: out.Topics[t].Topic, Partition: p.Partition}] {
						p.ErrorCode = int16(protocol.ErrTransactionAbortable)
						if req.Version < 5 {
							p.ErrorCode = int16(protocol.ErrInvalidTxnState)
						}
					}
				}
			}
			left()
		})
	}
	left()
}

// mayAddPartitions reports whether the sender of a request of v4 or later has ClusterAction or, failing that, the permissions
// that v3 would need. With an authorizer, Apache Kafka accepts only ClusterAction. This broker is more lenient because, if a
// cluster secret is configured, only brokers can have ClusterAction. A client that sends v4 or later would otherwise be
// unable to use transactions.
func (h *Handlers) mayAddPartitions(r *network.Request, transactions []kmsg.AddPartitionsToTxnRequestTransaction) bool {
	if !h.Decide(r, acl.ClusterAction, acl.Cluster()).Denied() {
		return true
	}
	if len(transactions) == 0 || slices.ContainsFunc(transactions, isBrokerOnlyEntry) {
		return h.Authorize(r, acl.ClusterAction, acl.Cluster()) // records the denial; allows the request if ACLs are in dry-run mode
	}
	for _, tx := range transactions {
		if !h.Authorize(r, acl.Write, acl.TransactionalID(tx.TransactionalID)) {
			return false
		}
		for _, t := range tx.Topics {
			if !h.Authorize(r, acl.Write, acl.Topic(t.Topic)) {
				return false
			}
		}
	}
	return true
}

// isBrokerOnlyEntry reports whether only a broker has a reason to send this entry: the entry is verify-only, or it adds a partition
// of an internal topic.
func isBrokerOnlyEntry(tx kmsg.AddPartitionsToTxnRequestTransaction) bool {
	return tx.VerifyOnly || slices.ContainsFunc(tx.Topics, func(t kmsg.AddPartitionsToTxnRequestTransactionTopic) bool { return metadata.IsInternal(t.Topic) })
}

// replyAfter returns a function that responds to r on its (n+1)th call. Each of n operations calls the function when it finishes,
// and the handler calls it once more after starting them all. So the response is sent even if n is 0.
func replyAfter(n int, r *network.Request, resp kmsg.Response) func() {
	claim := r.NewClaim()
	var left atomic.Int64
	left.Store(int64(n) + 1)
	return func() {
		if left.Add(-1) == 0 && claim.Take() {
			r.Reply(resp)
		}
	}
}

// HandleAddOffsetsToTxn serves API key 25, v0-v4 (KIP-98): offsets of a group will be committed with the transaction. Needs
// Write on the transactional id and Read on the group.
func (h *Handlers) HandleAddOffsetsToTxn(r *network.Request) {
	req := r.Msg.(*kmsg.AddOffsetsToTxnRequest)
	claim := r.NewClaim()
	respond := func(code protocol.ErrorCode) {
		if !claim.Take() {
			return
		}
		h.explainFencing(r, code, req.TransactionalID, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch})
		resp := kmsg.NewPtrAddOffsetsToTxnResponse()
		resp.ErrorCode = fencedCode(r, code, 2)
		r.Reply(resp)
	}
	switch {
	case !h.Authorize(r, acl.Write, acl.TransactionalID(req.TransactionalID)):
		respond(protocol.ErrTransactionalIDAuthorizationFailed)
		return
	case !h.Authorize(r, acl.Read, acl.Group(req.Group)):
		respond(protocol.ErrGroupAuthorizationFailed)
		return
	}
	h.opts.WaitForTopic(r, group.OffsetsTopic) // if this fails, so does PartitionFor
	partition, ok := h.opts.Groups.PartitionFor(req.Group)
	if !ok {
		respond(protocol.ErrCoordinatorNotAvailable)
		return
	}
	h.coordinator.AddPartitions(Partitions{
		TransactionalID: req.TransactionalID, Producer: Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch},
		Partitions: []protocol.TopicPartition{{Topic: group.OffsetsTopic, Partition: partition}}, Wait: true,
	}, func(code protocol.ErrorCode, _ []protocol.TopicPartition) { respond(code) })
}

// HandleEndTxn serves API key 26, v0-v5 (KIP-98, KIP-890). It commits or aborts a transaction. Needs Write on the
// transactional id.
func (h *Handlers) HandleEndTxn(r *network.Request) {
	req := r.Msg.(*kmsg.EndTxnRequest)
	claim := r.NewClaim()
	respond := func(p Producer, code protocol.ErrorCode) {
		if !claim.Take() {
			return
		}
		h.explainFencing(r, code, req.TransactionalID, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch})
		resp := kmsg.NewPtrEndTxnResponse()
		resp.ErrorCode, resp.ProducerID, resp.ProducerEpoch = fencedCode(r, code, 2), p.ID, p.Epoch
		r.Reply(resp)
	}
	if !h.Authorize(r, acl.Write, acl.TransactionalID(req.TransactionalID)) {
		respond(NoProducer, protocol.ErrTransactionalIDAuthorizationFailed)
		return
	}
	version := int16(0)
	if r.Version >= 5 {
		version = 2
	}
	h.coordinator.EndTxn(r.Context(), req.TransactionalID, Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}, req.Commit, version, respond)
}

// HandleTxnOffsetCommit serves API key 28, v0-v6 (KIP-98, KIP-447, KIP-890). It commits a group's offsets with a
// transaction. Needs Write on the transactional id, Read on the group and on each topic.
func (h *Handlers) HandleTxnOffsetCommit(r *network.Request) {
	req := r.Msg.(*kmsg.TxnOffsetCommitRequest)
	reject := func(code protocol.ErrorCode) {
		resp := kmsg.NewPtrTxnOffsetCommitResponse()
		for _, t := range req.Topics {
			topic := kmsg.NewTxnOffsetCommitResponseTopic()
			topic.Topic, topic.TopicID = t.Topic, t.TopicID
			for _, p := range t.Partitions {
				out := kmsg.NewTxnOffsetCommitResponseTopicPartition()
				out.Partition, out.ErrorCode = p.Partition, int16(code)
				topic.Partitions = append(topic.Partitions, out)
			}
			resp.Topics = append(resp.Topics, topic)
		}
		r.Reply(resp)
	}
	if !h.Authorize(r, acl.Write, acl.TransactionalID(req.TransactionalID)) {
		reject(protocol.ErrTransactionalIDAuthorizationFailed)
		return
	}
	if !h.Authorize(r, acl.Read, acl.Group(req.Group)) {
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	}
	h.opts.WaitForTopic(r, group.OffsetsTopic) // if this fails, the group has no coordinator
	h.verifyOffsets(req, func(v *log.Verification, code protocol.ErrorCode) {
		if code != protocol.None {
			reject(group.VerificationCode(code, r.Version))
			return
		}
		ctx := group.ContextOf(r)
		ctx.Verification = v
		h.opts.Groups.TxnOffsetCommit(ctx, req, h.opts.GroupHandlers.Lookup(r, acl.Read), func(resp *kmsg.TxnOffsetCommitResponse) {
			v.End()
			r.Reply(resp)
		})
	})
}

// firstOffsetsOfVersion2 is the first version of TxnOffsetCommit that does not need a preceding AddOffsetsToTxn (transaction
// version 2, KIP-890).
const firstOffsetsOfVersion2 = 5

// verifyOffsets checks whether the group's partition of __consumer_offsets is in the producer's transaction. It runs before
// the request goes to the group coordinator, because waiting there would hold up other commits too.
func (h *Handlers) verifyOffsets(req *kmsg.TxnOffsetCommitRequest, done func(*log.Verification, protocol.ErrorCode)) {
	partition, ok := h.opts.Groups.PartitionFor(req.Group)
	hosted := h.Replicas.Get(group.OffsetsTopic, partition)
	if !ok || hosted == nil {
		done(nil, protocol.ErrNotCoordinator)
		return
	}
	l, _, err := hosted.Leader(-1)
	if err != nil {
		done(nil, request.CodeOf(err))
		return
	}
	v, isOpen, err := l.BeginVerification(req.ProducerID, req.ProducerEpoch)
	if err != nil || isOpen {
		done(v, request.CodeOf(err))
		return
	}
	w := Write{ID: req.TransactionalID, Producer: Producer{ID: req.ProducerID, Epoch: req.ProducerEpoch}}
	if req.Version >= firstOffsetsOfVersion2 {
		w.Version = 2
	} else if !h.Config().Broker().Transaction.PartitionVerificationEnable {
		done(v, protocol.None)
		return
	}
	h.Verify(w, []protocol.TopicPartition{hosted.TopicPartition}, func(code protocol.ErrorCode, missing []protocol.TopicPartition) {
		if code == protocol.None && len(missing) > 0 {
			code = protocol.ErrTransactionAbortable
		}
		if code != protocol.None {
			v.End()
		}
		done(v, code)
	})
}

// HandleWriteTxnMarkers serves API key 27, v0-v2 (KIP-98, KIP-664, KIP-1228). It writes commit or abort markers, on behalf
// of a transaction coordinator or of an administrator. Needs Alter or ClusterAction on the cluster.
func (h *Handlers) HandleWriteTxnMarkers(r *network.Request) {
	req := r.Msg.(*kmsg.WriteTxnMarkersRequest)
	allowed := !h.Decide(r, acl.Alter, acl.Cluster()).Denied() || h.Authorize(r, acl.ClusterAction, acl.Cluster())
	resp := kmsg.NewPtrWriteTxnMarkersResponse()
	count := 0
	// Several markers for one producer share one entry in the response. Given several entries, Apache Kafka's coordinator
	// reads only the last.
	type place struct{ marker, topic int }
	responses, places := map[int64]int{}, make([]place, len(req.Markers))
	for i, m := range req.Markers {
		at, ok := responses[m.ProducerID]
		if !ok {
			at = len(resp.Markers)
			responses[m.ProducerID] = at
			marker := kmsg.NewWriteTxnMarkersResponseMarker()
			marker.ProducerID = m.ProducerID
			resp.Markers = append(resp.Markers, marker)
		}
		marker := &resp.Markers[at]
		places[i] = place{at, len(marker.Topics)}
		for _, t := range m.Topics {
			topic := kmsg.NewWriteTxnMarkersResponseMarkerTopic()
			topic.Topic = t.Topic
			for _, n := range t.Partitions {
				out := kmsg.NewWriteTxnMarkersResponseMarkerTopicPartition()
				out.Partition = n
				if !allowed {
					out.ErrorCode = int16(protocol.ErrClusterAuthorizationFailed)
				}
				topic.Partitions = append(topic.Partitions, out)
				count++
			}
			marker.Topics = append(marker.Topics, topic)
		}
	}
	if !allowed {
		r.Reply(resp)
		return
	}
	request.ExemptFromQuota(r)
	left := replyAfter(count, r, resp)
	if r.Conn.IsMultiplexed() { // markers that wait for a slow partition must not hold the memory that other markers need
		r.Park(network.ForMarkers, r.Received.Add(network.MaxCoordinatorWait), nil)
		r.Msg = req // for the audit log
	}
	for i, m := range req.Markers {
		marker := Marker{ProducerID: m.ProducerID, ProducerEpoch: m.ProducerEpoch, Commit: m.Committed,
			CoordinatorEpoch: m.CoordinatorEpoch, TransactionVersion: int16(m.TransactionVersion)}
		for t := range m.Topics {
			topic := &resp.Markers[places[i].marker].Topics[places[i].topic+t]
			topicID, leaderEpoch := topicIDOf(&m.Topics[t]), leaderEpochOf(&m.Topics[t])
			for n := range topic.Partitions {
				out := &topic.Partitions[n]
				p := protocol.TopicPartition{Topic: topic.Topic, Partition: out.Partition}
				if h.Image().Partition(p) == nil {
					out.ErrorCode = int16(protocol.ErrUnknownTopicOrPartition)
					left()
					continue
				}
				h.writeMarker(p, topicID, leaderEpoch, marker, func(err error) {
					out.ErrorCode = int16(request.CodeOf(err))
					left()
				})
			}
		}
	}
	left()
}

// HandleDescribeTransactions serves API key 65, v0 (KIP-664). It returns the state of transactional ids. Needs Describe on
// each id. It shows only the partitions of topics on which the client has Describe.
func (h *Handlers) HandleDescribeTransactions(r *network.Request) {
	req := r.Msg.(*kmsg.DescribeTransactionsRequest)
	resp := kmsg.NewPtrDescribeTransactionsResponse()
	image := h.Image()
	resp.TransactionStates = make([]kmsg.DescribeTransactionsResponseTransactionState, 0, len(req.TransactionalIDs))
	for _, id := range req.TransactionalIDs {
		out := kmsg.NewDescribeTransactionsResponseTransactionState()
		out.TransactionalID = id
		if !h.Authorize(r, acl.Describe, acl.TransactionalID(id)) {
			out.ErrorCode = int16(protocol.ErrTransactionalIDAuthorizationFailed)
			resp.TransactionStates = append(resp.TransactionStates, out)
			continue
		}
		if r.Rejects(id) {
			out.ErrorCode = request.ErrorCode(network.ErrRepeated)
			resp.TransactionStates = append(resp.TransactionStates, out)
			continue
		}
		d, code := h.coordinator.Describe(id)
		out.ErrorCode = int16(code)
		if code == protocol.None {
			out.State, out.TimeoutMillis, out.StartTimestamp = d.State.String(), d.TimeoutMs, d.StartMs
			out.ProducerID, out.ProducerEpoch = d.Producer.ID, d.Producer.Epoch
			for _, t := range d.Topics {
				if image.Topic(t.Topic) == nil || !h.Decide(r, acl.Describe, acl.Topic(t.Topic)).Allowed {
					continue
				}
				topic := kmsg.NewDescribeTransactionsResponseTransactionStateTopic()
				topic.Topic, topic.Partitions = t.Topic, t.Partitions
				out.Topics = append(out.Topics, topic)
				r.Charge(len(t.Topic) + 4*len(t.Partitions))
			}
		}
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	r.Reply(resp)
}

// transactionalIDSteps limits the work, in steps of the regular expression matcher, that one ListTransactions request may
// spend on matching transactional ids. A typical pattern takes a few steps for each character.
const transactionalIDSteps = 100_000_000

// transactionsMatching returns the transactions whose ids match a pattern; ok is false if that takes too many steps.
// Matching can be slow, so it works on a copy of the list and does not hold a lock of the coordinator.
func transactionsMatching(list []Description, ids *pattern.Pattern, steps int) (like []Description, ok bool) {
	m := ids.NewMatcher()
	for _, d := range list {
		if m.Match(d.TransactionalID, &steps) {
			like = append(like, d)
		}
		if steps < 0 {
			return nil, false
		}
	}
	return like, true
}

// HandleListTransactions serves API key 66, v0-v2 (KIP-664, KIP-994, KIP-1152). It returns the transactional ids that this
// broker coordinates. It lists only the ids on which the client has Describe.
func (h *Handlers) HandleListTransactions(r *network.Request) {
	req := r.Msg.(*kmsg.ListTransactionsRequest)
	resp := kmsg.NewPtrListTransactionsResponse()
	states, unknown := map[State]bool{}, []string{}
	for _, name := range req.StateFilters {
		if s, ok := ParseState(name); ok {
			states[s] = true
		} else {
			unknown = append(unknown, name)
		}
	}
	resp.UnknownStateFilters = unknown
	producers := make(map[int64]bool, len(req.ProducerIDFilters))
	for _, id := range req.ProducerIDFilters {
		producers[id] = true
	}
	var ids *pattern.Pattern
	if req.TransactionalIDPattern != nil && *req.TransactionalIDPattern != "" {
		var err error
		if ids, err = pattern.Compile(*req.TransactionalIDPattern); err != nil {
			resp.ErrorCode = int16(protocol.ErrInvalidRegularExpression)
			r.Reply(resp)
			return
		}
	}
	now := h.Clock.Now().UnixMilli()
	list, code := h.coordinator.List(func(d *Description) bool {
		return (len(req.StateFilters) == 0 || states[d.State]) && (len(producers) == 0 || producers[d.Producer.ID]) &&
			(r.Version < 1 || req.DurationFilterMillis < 0 || now-d.StartMs > req.DurationFilterMillis)
	})
	resp.ErrorCode = int16(code)
	list = slices.DeleteFunc(list, func(d Description) bool {
		return !h.Decide(r, acl.Describe, acl.TransactionalID(d.TransactionalID)).Allowed
	})
	if ids != nil {
		var ok bool
		if list, ok = transactionsMatching(list, ids, transactionalIDSteps); !ok {
			resp.ErrorCode = int16(protocol.ErrInvalidRegularExpression)
		}
	}
	for _, d := range list {
		out := kmsg.NewListTransactionsResponseTransactionState()
		out.TransactionalID, out.ProducerID, out.TransactionState = d.TransactionalID, d.Producer.ID, d.State.String()
		resp.TransactionStates = append(resp.TransactionStates, out)
	}
	r.Reply(resp)
}
