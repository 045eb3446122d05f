package share

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/broker/share/locks"
	"github.com/barnabas-broker/barnabas/broker/share/sharestate"
	"github.com/barnabas-broker/barnabas/internal/config"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// shareFetch is a ShareFetch request under way. It has a goroutine of its own.
type shareFetch struct {
	h        *Handlers
	r        *network.Request
	session  sessionRequest
	settings config.GroupSettings
	request  locks.Acquisition // a template; each partition fills in the remaining fields
	minBytes int64
	maxBytes int64
	deadline time.Time
	wake     chan struct{} // buffered, capacity 1
	closed   chan struct{} // closed when the connection closes

	partitions []sharestate.Key
	resp       *kmsg.ShareFetchResponse
	topics     map[protocol.UUID]int  // the index of each topic in resp.Topics
	slots      map[sharestate.Key]int // the index of each partition within its topic's entry
	found      bool                   // the response contains records, a partition-level error or a throttle time
	// unavailable has the partitions whose records the object store has failed to serve in the last attempt. Their error waits like
	// an empty response: consumers ask again at once, and the store needs time to come back.
	unavailable []sharestate.Key
}

func (f *shareFetch) wakeUp() {
	select {
	case f.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// maxShareFetchBytes is a soft limit on the record bytes in one response, because they are held in memory.
const maxShareFetchBytes = 4 << 20

// maxWaitingAcks is how many more partitions than its session has a request may acknowledge, and still wait for records.
const maxWaitingAcks = 256

// HandleShareFetch serves API key 78, v1-v2 (KIP-932). It acquires records for a member of a share group, and applies its
// acknowledgements of earlier records. Needs Read on the group and on each topic.
//
// The sizes of the response, the quota and the order of the partitions follow the rules of Fetch, see request/fetching.go. Both
// MinBytes and the quota are checked before records are acquired: a record that is acquired and not sent would lose a delivery.
func (h *Handlers) HandleShareFetch(r *network.Request) {
	req := r.Msg.(*kmsg.ShareFetchRequest)
	f := &shareFetch{h: h, r: r, resp: kmsg.NewPtrShareFetchResponse(), wake: make(chan struct{}, 1), closed: make(chan struct{}),
		topics: map[protocol.UUID]int{}, slots: map[sharestate.Key]int{}}
	reject := func(err error) {
		f.resp.ErrorCode, f.resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
		r.Reply(f.resp)
	}
	f.session = sessionRequest{shareMember: shareMember{stringOrEmpty(req.GroupID), stringOrEmpty(req.MemberID)},
		client: shareClientOf(r), connection: r.Conn.ID(),
		epoch: req.ShareSessionEpoch, fetches: true}
	if !h.Authorize(r, acl.Read, acl.Group(f.session.group)) {
		reject(protocol.ErrGroupAuthorizationFailed)
		return
	}
	acks := newShareAcks(h, r, req.IsRenewAck)
	for _, t := range req.Topics {
		for _, p := range t.Partitions {
			f.session.add = append(f.session.add, sharestate.Key{Group: f.session.group, Topic: t.TopicID, Partition: p.Partition})
			batches := make([]locks.Acknowledgement, len(p.AcknowledgementBatches))
			for i, a := range p.AcknowledgementBatches {
				batches[i] = locks.Acknowledgement{First: a.FirstOffset, Last: a.LastOffset, Types: a.AcknowledgeTypes}
			}
			acks.add(t.TopicID, p.Partition, batches)
		}
	}
	for _, t := range req.ForgottenTopicsData {
		for _, n := range t.Partitions {
			f.session.forget = append(f.session.forget, sharestate.Key{Group: f.session.group, Topic: t.TopicID, Partition: n})
		}
	}
	switch {
	case f.session.epoch == shareSessionOpens && len(acks.partitions) > 0:
		reject(protocol.Errorf(protocol.ErrInvalidRequest, "An initial request of a share session cannot have acknowledgements."))
		return
	case req.ShareAcquireMode < 0 || req.ShareAcquireMode > 1:
		reject(protocol.Errorf(protocol.ErrInvalidRequest, "Unknown share acquire mode %d.", req.ShareAcquireMode))
		return
	}
	partitions, code := h.shared.findOrOpenSession(&f.session)
	if code != protocol.None {
		reject(code)
		return
	}
	f.settings = h.GroupSettings(f.session.group)
	f.resp.AcquisitionLockTimeoutMillis = int32(f.settings.ShareRecordLockDuration.Milliseconds())
	f.partitions = partitions
	f.minBytes, f.maxBytes = request.ConsumerFetchBytes(r, req.MinBytes, min(req.MaxBytes, maxShareFetchBytes))
	f.request = locks.Acquisition{MaxRecords: int64(req.MaxRecords), Exactly: req.ShareAcquireMode == 1, BatchSize: int64(req.BatchSize)}
	f.deadline = r.WaitDeadline(req.MaxWaitMillis)
	wanted := f.session.epoch != shareSessionCloses && !req.IsRenewAck && req.MaxRecords > 0 && req.MaxBytes > 0
	// The wait for records has no reservation, so it must keep little more of the request than the session accounts for.
	f.session.add, f.session.forget = nil, nil
	if len(acks.partitions) > len(partitions)+maxWaitingAcks {
		f.deadline = r.Received
	}
	r.Park(network.ForCoordinator, r.Received.Add(network.MaxCoordinatorWait), nil)
	go func() {
		acks.applyAndWait(f.session.shareMember)
		for i := range acks.partitions {
			acks.partitions[i].batches = nil
		}
		// At f.deadline the fetch makes a last attempt, which must still notice a disconnect. So fetch keeps that deadline itself.
		r.Park(network.ForSharedRecords, network.OwnDeadline, func() { close(f.closed) })
		if f.session.epoch == shareSessionCloses {
			h.shared.closeMemberSession(f.session.shareMember)
		}
		if f.session.epoch == shareSessionOpens {
			f.verifyStates(f.partitions)
		} else if len(f.session.added) > 0 {
			f.verifyStates(f.session.added)
		}
		if wanted {
			f.fetch()
		}
		f.addAckResults(acks)
		r.Reply(f.resp)
	}()
}

func stringOrEmpty(s *string) string {
	if s == nil {
		return ""
	}
	return *s
}

// verifyStates is called for the partitions that are new in a session. For each one whose state is in memory and not idle, it checks with
// the share coordinator that the state is still current. Records may still be delayed, or locked by a former member, which keeps the
// state in memory although the group may have been deleted or its offsets reset since then.
func (f *shareFetch) verifyStates(keys []sharestate.Key) {
	var busy []*sharedPartition
	f.h.shared.mu.Lock()
	for _, key := range keys {
		if p := f.h.shared.partitions[key]; p != nil && p.isLoaded() && p.unusableError() == nil {
			busy = append(busy, p)
		}
	}
	f.h.shared.mu.Unlock()
	verified := make(chan struct{}, len(busy))
	for _, p := range busy {
		p.verifyEpochIfBusy(func() { verified <- struct{}{} })
	}
	late := time.NewTimer(shareStateTimeout / 2)
	defer late.Stop()
	for range busy {
		select {
		case <-verified:
		case <-late.C:
			return
		case <-f.closed:
			return
		}
	}
}

// fetch acquires records. It waits for them until there are f.minBytes or the deadline has passed.
func (f *shareFetch) fetch() {
	w := f.session.watch
	if w.mu.TryLock() {
		defer w.mu.Unlock()
	} else { // an earlier fetch of the session still waits
		w = newSessionWatch(f.session.group)
		defer w.feed.Close()
	}
	upTo := shareReadsUpTo(&f.settings)
	for !w.feed.IsClosed() { // it is closed when the session ends
		isLast := f.minBytes <= 0 || !time.Now().Before(f.deadline)
		view := fetchView{access: f.h.AccessViewOf(f.r), limits: shareLimits(&f.settings), upTo: upTo, logFailures: f.h.Replicas.LogFailures()}
		partitions := f.findStates(w, w.selectActive(f.partitions, view))
		missing := int64(0)
		if !isLast && !f.found {
			missing = f.missingBytes(partitions)
		}
		if missing == 0 {
			f.acquire(w, partitions)
		}
		if f.found || isLast {
			break
		}
		changed := replication.Wait(nil, upTo, missing, f.wakeUp)
		w.feed.Notify(changed)
		isOpen := f.wait()
		changed.Cancel()
		if !isOpen {
			break
		}
	}
	for _, key := range f.unavailable {
		f.failPartition(key, log.ErrRemoteUnavailable)
	}
	if f.session.epoch == shareSessionOpens { // the first response of a session lists all partitions
		for _, key := range f.partitions {
			f.responsePartition(key)
		}
	}
}

// findStates returns the partitions whose state is loaded and may be read, and sets the errors of the others.
func (f *shareFetch) findStates(w *sessionWatch, active []*watchedPartition) []*watchedPartition {
	type lookup struct {
		shared *sharedPartition
		err    error
	}
	// All loads begin before the first wait, because each may ask another broker.
	lookups := make([]lookup, 0, 16)
	for _, p := range active {
		shared, err := f.findAuthorizedPartition(p.key)
		lookups = append(lookups, lookup{shared, err})
	}
	usable := make([]*watchedPartition, 0, len(active))
	for i, p := range active {
		shared, err := lookups[i].shared, lookups[i].err
		if err == nil {
			w.watch(p, shared)
			err = f.awaitLoaded(shared)
		}
		if err == nil {
			usable = append(usable, p)
		} else if !errors.Is(err, protocol.ErrCoordinatorNotAvailable) { // then the partition just returns no records
			f.failPartition(p.key, err)
		}
	}
	return usable
}

// findAuthorizedPartition authorizes and finds a partition, and begins to load it if it is new.
func (f *shareFetch) findAuthorizedPartition(key sharestate.Key) (*sharedPartition, error) {
	topic := f.h.Image().TopicByID(key.Topic)
	if topic == nil {
		return nil, protocol.ErrUnknownTopicID
	}
	if !f.h.Authorize(f.r, acl.Read, acl.Topic(topic.Name)) {
		return nil, protocol.ErrTopicAuthorizationFailed
	}
	return f.h.shared.get(key)
}

// awaitLoaded waits until a partition is loaded or its load counts as slow, and audits the access.
func (f *shareFetch) awaitLoaded(p *sharedPartition) error {
	if !p.isLoaded() {
		select {
		case <-p.ready:
		case <-time.After(time.Until(p.slowAt)):
		case <-f.closed:
			return protocol.ErrNetworkException
		}
	}
	if !p.isLoaded() {
		return protocol.ErrCoordinatorNotAvailable
	}
	unusable := p.unusableError()
	auditErr := f.h.AuditAccess(f.r, f.h.Image(), acl.Read, p.hosted.Topic)
	return cmp.Or(unusable, auditErr)
}

// missingBytes returns how many more bytes the partitions must have before records are acquired. As in Apache Kafka, all records
// from the first available one count, also those that are locked or finished.
func (f *shareFetch) missingBytes(partitions []*watchedPartition) int64 {
	if f.minBytes <= 1 {
		return 0 // any record is enough
	}
	sum := int64(0)
	for _, p := range partitions {
		before := sum
		sum = p.shared.addAvailableBytes(sum, f.maxBytes, &f.settings)
		if sum >= f.minBytes {
			return 0
		}
		p.shared.wasFetched.Store(true)
		p.isActive = sum > before
	}
	return f.minBytes - sum
}

// acquire acquires the available records. Among the partitions that are fetched for the first time, it takes records from only
// one; the next fetch gets the others. Apache Kafka does the same, because it responds as soon as it has loaded the first one.
//
// Records that are near the delivery limit share the response with no other partition. A partition that is passed over keeps its
// rank, so it comes before those that have returned records.
func (f *shareFetch) acquire(w *sessionWatch, partitions []*watchedPartition) {
	f.unavailable = nil
	if len(partitions) == 0 {
		return
	}
	granted := f.reserveMemory()
	left, bytes := f.request, granted
	defer func() { f.r.HoldConverted(int64(granted - bytes)) }()
	left.Member = f.session.member
	tookNew, isFull := false, granted == 0
	for _, p := range partitions {
		isNew := !p.shared.wasFetched.Swap(true)
		if isFull || (isNew && tookNew) {
			continue
		}
		got, err := p.shared.acquire(f.r, left, bytes, &f.settings)
		if _, isPending := errors.AsType[*log.PendingError](err); isPending {
			continue // the partition stays active, and the end of the download wakes the request
		}
		if errors.Is(err, log.ErrDamaged) {
			continue // the same, with the end of the repair
		}
		if errors.Is(err, protocol.ErrCoordinatorNotAvailable) {
			continue
		}
		if errors.Is(err, log.ErrRemoteUnavailable) {
			f.unavailable = append(f.unavailable, p.key)
			continue
		}
		if err != nil {
			f.failPartition(p.key, err)
			continue
		}
		if got.throttle > 0 {
			// A response with records has no throttle time, because it would hold up their acknowledgements.
			if !left.HasOthers {
				request.Throttle(f.r, got.throttle)
			}
			f.found, isFull = true, true
			continue
		}
		if len(got.batches) == 0 {
			p.isActive = got.isNearLimit
			continue
		}
		w.order.MoveToEnd(&p.rank)
		f.found, left.HasOthers = true, true
		tookNew = tookNew || isNew
		out := f.responsePartition(p.key)
		out.Records = got.records
		bytes -= len(got.records)
		f.r.Charge(len(got.records))
		request.ClientOf(f.r).Activity.CountRead(p.shared.hosted.Topic, len(got.records))
		for _, batch := range got.batches {
			left.MaxRecords -= batch.Last - batch.First + 1
			out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset: batch.First, LastOffset: batch.Last, DeliveryCount: batch.Deliveries})
		}
		isFull = got.isNearLimit || left.MaxRecords <= 0 || bytes <= 0
	}
}

// starvedWait is how long a fetch that has found no memory for records waits before it tries again.
const starvedWait = 100 * time.Millisecond

// reserveMemory reserves the memory for the records of the response, and returns how many bytes it has got. Without any,
// no record is acquired, and the partitions stay active for the next attempt.
func (f *shareFetch) reserveMemory() int {
	wanted := max(f.maxBytes, 1) // a tiny quota rounds to 0 bytes, and must still give a throttle time
	granted := int(f.r.ReserveConverted(wanted))
	if granted == 0 {
		time.AfterFunc(starvedWait, f.wakeUp)
	}
	return granted
}

// wait blocks until there may be new records or the deadline passes. It returns false if the connection closes or the broker
// stops.
func (f *shareFetch) wait() bool {
	timer := time.NewTimer(time.Until(f.deadline))
	defer timer.Stop()
	select {
	case <-f.wake:
	case <-timer.C:
	case <-f.closed:
		return false
	case <-f.h.Ctx.Done():
		return false
	}
	return true
}

// failPartition sets the error of a partition in the response.
func (f *shareFetch) failPartition(key sharestate.Key, err error) {
	f.found = true
	out := f.responsePartition(key)
	out.ErrorCode, out.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
	if protocol.ErrorCode(out.ErrorCode) == protocol.ErrNotLeaderOrFollower {
		leader, endpoint := f.h.leaderAndEndpoint(f.r, key.Topic, key.Partition)
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = leader.LeaderID, leader.LeaderEpoch
		if endpoint != nil && !slices.ContainsFunc(f.resp.NodeEndpoints, func(e kmsg.ShareFetchResponseNodeEndpoint) bool { return e.NodeID == endpoint.NodeID }) {
			out := kmsg.NewShareFetchResponseNodeEndpoint()
			out.NodeID = endpoint.NodeID
			out.Host = endpoint.Host
			out.Port = endpoint.Port
			out.Rack = nullable(endpoint.Rack)
			f.resp.NodeEndpoints = append(f.resp.NodeEndpoints, out)
		}
	}
}

// leaderAndEndpoint returns the leader of a partition, and the address at which the client can reach it, nil if it
// cannot. It never names this broker, which has just rejected the request: the share coordinator may know of a newer leader.
func (h *Handlers) leaderAndEndpoint(r *network.Request, topic protocol.UUID, partition int32) (protocol.LeaderIDAndEpoch, *protocol.NodeEndpoint) {
	var leader *protocol.LeaderIDAndEpoch
	var endpoints []protocol.NodeEndpoint
	if t := h.Image().TopicByID(topic); t != nil {
		h.AddLeaderHint(r, t.Name, partition, &leader, &endpoints)
	}
	switch {
	case leader == nil || leader.LeaderID == h.NodeID:
		return protocol.LeaderIDAndEpoch{LeaderID: -1, LeaderEpoch: -1}, nil
	case len(endpoints) == 0:
		return *leader, nil
	}
	return *leader, &endpoints[0]
}

func nullable(s string) *string {
	if s == "" {
		return nil
	}
	return &s
}

// responsePartition returns the entry for a partition in the response, adding it if needed. The pointer is valid until the next call.
func (f *shareFetch) responsePartition(key sharestate.Key) *kmsg.ShareFetchResponseTopicPartition {
	t, ok := f.topics[key.Topic]
	if !ok {
		t = len(f.resp.Topics)
		f.topics[key.Topic] = t
		f.resp.Topics = append(f.resp.Topics, kmsg.ShareFetchResponseTopic{TopicID: key.Topic})
	}
	topic := &f.resp.Topics[t]
	i, ok := f.slots[key]
	if !ok {
		i = len(topic.Partitions)
		f.slots[key] = i
		out := kmsg.NewShareFetchResponseTopicPartition()
		out.Partition, out.Records = key.Partition, []byte{}
		out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = -1, -1 // the default would name broker 0
		topic.Partitions = append(topic.Partitions, out)
	}
	return &topic.Partitions[i]
}

// addAckResults adds the outcome of the acknowledgements to the response.
func (f *shareFetch) addAckResults(acks *shareAcks) {
	for i := range acks.partitions {
		p := &acks.partitions[i]
		out := f.responsePartition(sharestate.Key{Group: f.session.group, Topic: p.topic, Partition: p.partition})
		out.AcknowledgeErrorCode, out.AcknowledgeErrorMessage = request.ErrorCode(p.err), request.MessageOf(p.err)
	}
}
