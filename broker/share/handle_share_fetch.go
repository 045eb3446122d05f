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
	maxBytes int
	deadline time.Time
	wake     chan struct{} // buffered, capacity 1
	closed   chan struct{} // closed when the connection closes

	partitions []sharestate.Key
	resp       *kmsg.ShareFetchResponse
	topics     map[protocol.UUID]int  // the index of each topic in resp.Topics
	slots      map[sharestate.Key]int // the index of each partition within its topic's entry
	found      bool                   // the response contains records or a partition-level error
}

func (f *shareFetch) wakeUp() {
	select {
	case f.wake <- struct{}{}:
	default: // a wake-up is already pending
	}
}

// maxShareFetchBytes is a soft limit on the record bytes in one response, because they are held in memory.
const maxShareFetchBytes = 4 << 20

// HandleShareFetch, key 78, v1-v2 (KIP-932): acquires records for a member of a share group, and applies its
// acknowledgements of earlier records. Needs Read on the group and on each topic.
func (h *Handlers) HandleShareFetch(r *network.Request) {
	req := r.Msg.(*kmsg.ShareFetchRequest)
	f := &shareFetch{h: h, r: r, resp: kmsg.NewPtrShareFetchResponse(), wake: make(chan struct{}, 1), closed: make(chan struct{}),
		topics: map[protocol.UUID]int{}, slots: map[sharestate.Key]int{}}
	refuse := func(err error) {
		f.resp.ErrorCode, f.resp.ErrorMessage = request.ErrorCode(err), request.MessageOf(err)
		r.Reply(f.resp)
	}
	f.session = sessionRequest{shareMember: shareMember{stringOrEmpty(req.GroupID), stringOrEmpty(req.MemberID)}, client: shareClientOf(r), connection: r.Conn.ID(),
		epoch: req.ShareSessionEpoch, fetches: true}
	if !h.Authorize(r, acl.Read, acl.Group(f.session.group)) {
		refuse(protocol.ErrGroupAuthorizationFailed)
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
		refuse(protocol.Errorf(protocol.ErrInvalidRequest, "An initial request of a share session cannot have acknowledgements."))
		return
	case req.ShareAcquireMode < 0 || req.ShareAcquireMode > 1:
		refuse(protocol.Errorf(protocol.ErrInvalidRequest, "Unknown share acquire mode %d.", req.ShareAcquireMode))
		return
	}
	partitions, code := h.shared.findOrOpenSession(&f.session)
	if code != protocol.None {
		refuse(code)
		return
	}
	f.settings = h.GroupSettings(f.session.group)
	f.resp.AcquisitionLockTimeoutMillis = int32(f.settings.ShareRecordLockDuration.Milliseconds())
	f.partitions = partitions
	f.maxBytes = min(int(req.MaxBytes), int(h.Config().Broker().Network.FetchMaxBytes), maxShareFetchBytes)
	f.request = locks.Acquisition{MaxRecords: int64(req.MaxRecords), Exactly: req.ShareAcquireMode == 1, BatchSize: int64(req.BatchSize)}
	f.deadline = r.Received.Add(time.Duration(req.MaxWaitMillis) * time.Millisecond)
	wanted := f.session.epoch != shareSessionCloses && !req.IsRenewAck && req.MaxRecords > 0 && req.MaxBytes > 0
	if !r.OnClose(func() { close(f.closed) }) {
		close(f.closed)
	}
	h.Sockets.Memory.Release(r.DetachMemory())
	go func() {
		acks.applyAndWait(f.session.shareMember)
		if f.session.epoch == shareSessionCloses {
			h.shared.closeMemberSession(f.session.shareMember)
		}
		if f.session.epoch == shareSessionOpens {
			f.verifyStates()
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

// verifyStates is called for a new session. For each of its partitions whose state is in memory and not idle, it checks with
// the share coordinator that the state is still current. Records may still be locked by a former member, which keeps the
// state in memory although the group may have been deleted or its offsets reset since then.
func (f *shareFetch) verifyStates() {
	var busy []*sharedPartition
	f.h.shared.mu.Lock()
	for _, key := range f.partitions {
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

// fetch acquires records, and waits for them if there are none.
func (f *shareFetch) fetch() {
	w := f.session.watch
	if w.mu.TryLock() {
		defer w.mu.Unlock()
	} else { // an earlier fetch of the session still waits
		w = newSessionWatch(f.session.group)
		defer w.feed.Close()
	}
	upTo := log.UpToHighWatermark
	if f.settings.ShareReadCommitted {
		upTo = log.UpToLastStable
	}
	for !w.feed.IsClosed() { // it is closed when the session ends
		view := fetchView{f.h.AccessViewOf(f.r), shareLimits(&f.settings), upTo, f.h.Replicas.LogFailures()}
		if f.acquire(f.findStates(w, w.selectActive(f.partitions, view, f.session.epoch))); f.found {
			break
		}
		changed := replication.Wait(nil, upTo, 1, f.wakeUp)
		w.feed.Notify(changed)
		isWoken := f.wait()
		if changed.Cancel(); !isWoken {
			break
		}
	}
	if f.session.epoch == shareSessionOpens { // the first response of a session lists all partitions
		for _, key := range f.partitions {
			f.responsePartition(key)
		}
	}
}

// findStates returns the partitions whose state is loaded and may be read, and answers the others with their errors.
func (f *shareFetch) findStates(w *sessionWatch, active []*watchedPartition) []*watchedPartition {
	usable := make([]*watchedPartition, 0, len(active))
	for _, p := range active {
		shared, err := f.findAuthorizedPartition(p.key)
		if err == nil {
			w.watch(p, shared)
			usable = append(usable, p)
		} else if !errors.Is(err, protocol.ErrCoordinatorNotAvailable) { // then the partition just returns no records
			f.failPartition(p.key, err)
		}
	}
	return usable
}

// findAuthorizedPartition authorizes and finds a partition, and waits until it is loaded.
func (f *shareFetch) findAuthorizedPartition(key sharestate.Key) (*sharedPartition, error) {
	topic := f.h.Image().TopicByID(key.Topic)
	if topic == nil {
		return nil, protocol.ErrUnknownTopicID
	}
	if !f.h.Authorize(f.r, acl.Read, acl.Topic(topic.Name)) {
		return nil, protocol.ErrTopicAuthorizationFailed
	}
	p, err := f.h.shared.get(key)
	if err != nil {
		return nil, err
	}
	select {
	case <-p.ready:
		return p, cmp.Or(p.unusableError(), f.h.AuditAccess(f.r, f.h.Image(), acl.Read, topic.Name))
	case <-f.closed:
		return nil, protocol.ErrNetworkException
	}
}

// acquire acquires the available records. Among the partitions that are fetched for the first time, it takes records from only
// one; the next fetch gets the others. Apache Kafka does the same, because it responds as soon as it has loaded the first one.
func (f *shareFetch) acquire(partitions []*watchedPartition) {
	if len(partitions) == 0 {
		return
	}
	left, bytes := f.request, f.reserveMemory()
	granted := bytes
	defer func() { f.r.HoldConverted(int64(granted - bytes)) }()
	tookNew := false
	for _, p := range partitions {
		isNew := !p.shared.wasFetched.Swap(true)
		if left.MaxRecords <= 0 || bytes <= 0 || isNew && tookNew {
			continue
		}
		got, err := p.shared.acquire(f.r.Session.Principal.Name, f.session.member, left, bytes, &f.settings)
		if _, isPending := errors.AsType[*log.PendingError](err); isPending {
			continue // the partition stays active, and the end of the download wakes the request
		}
		if errors.Is(err, protocol.ErrCoordinatorNotAvailable) {
			continue
		}
		if err != nil {
			f.failPartition(p.key, err)
			continue
		}
		if len(got.batches) == 0 {
			p.isActive = false
			continue
		}
		f.found = true
		tookNew = tookNew || isNew
		out := f.responsePartition(p.key)
		out.Records = got.records
		bytes -= len(got.records)
		f.r.Charge(len(got.records))
		for _, batch := range got.batches {
			left.MaxRecords -= batch.Last - batch.First + 1
			out.AcquiredRecords = append(out.AcquiredRecords, kmsg.ShareFetchResponseTopicPartitionAcquiredRecord{
				FirstOffset: batch.First, LastOffset: batch.Last, DeliveryCount: batch.Deliveries})
		}
	}
}

// starvedWait is how long a fetch that has found no memory for records waits before it tries again.
const starvedWait = 100 * time.Millisecond

// reserveMemory reserves the memory for the records of the response, and returns how many bytes it has got. Without any,
// no record is acquired, and the partitions stay active for the next attempt.
func (f *shareFetch) reserveMemory() int {
	granted := int(f.r.ReserveConverted(int64(f.maxBytes)))
	if granted == 0 {
		time.AfterFunc(starvedWait, f.wakeUp)
	}
	return granted
}

// wait blocks until there may be new records. It returns false if the deadline passes, the connection closes or the broker
// stops.
func (f *shareFetch) wait() bool {
	left := time.Until(f.deadline)
	if left <= 0 {
		return false
	}
	timer := time.NewTimer(left)
	defer timer.Stop()
	select {
	case <-f.wake:
		return true
	case <-timer.C:
	case <-f.closed:
	case <-f.h.Ctx.Done():
	}
	return false
}

// failPartition answers a partition with an error.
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
// cannot.
func (h *Handlers) leaderAndEndpoint(r *network.Request, topic protocol.UUID, partition int32) (protocol.LeaderIDAndEpoch, *protocol.NodeEndpoint) {
	var leader *protocol.LeaderIDAndEpoch
	var endpoints []protocol.NodeEndpoint
	if t := h.Image().TopicByID(topic); t != nil {
		h.NameLeader(r, t.Name, partition, &leader, &endpoints)
	}
	switch {
	case leader == nil:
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
