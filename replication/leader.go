package replication

import (
	"slices"
	"time"
)

// leader is the state machine for one partition that this broker leads, during one leader epoch. It decides how far the
// records are committed and which replicas should be in sync. It does no I/O: the caller passes each event to the step
// method and acts on the result.
//
// A fetch at an offset proves that the replica has all records below that offset, so we call it the replica's proven offset. The
// high watermark is the smallest proven offset of the in-sync replicas. While a change of the ISR is on its way to the
// controller, the high watermark waits for the members of both the old and the proposed ISR.
//
// An in-sync follower may stop fetching, and subscribe to the partition on a replica stream (see [StreamSender]). The offsets
// that it acknowledges on the stream then count as proven offsets.
//
// Invariant: a follower has at most one subscription, and the leader ignores acknowledgements for any other subscription. So a late
// acknowledgement from an old connection changes nothing. The subscription ends when the follower sends a fetch or leaves the ISR, so
// an acknowledgement never lets a follower join the ISR.
//
// A follower joins the ISR only by a fetch, never because time passes: only a fetch proves that its log still works and
// has all its records. A follower that has left the ISR is ignored until it fetches again. The leader does not know why
// the controller removed it: its disk may have failed, or it may have restarted and lost records.
//
// A follower goes through these states:
//
//  1. Behind: it is outside the ISR, and the high watermark ignores it.
//  2. Keeping up: it has recently had the whole log. The high watermark waits for it, so that it has a chance to join.
//  3. Proposed: it has reached the high watermark, and the controller has been asked to add it.
//  4. In sync: it stays in this state until the controller has confirmed its removal, and is then behind again.
//
// Invariant: the high watermark never falls, and never rises above the proven offset of a replica that the controller may have in
// the ISR. The controller may elect any such replica, so each must have all committed records.
//
// Invariant: at most one proposal is pending. A proposal names the partition epoch on which it is based. If a delayed request
// reaches the controller after any other change of the partition, the controller rejects it.
type leader struct {
	self       int32
	epochStart int64 // log end offset at which the leader epoch began
	maxLag     time.Duration
	// The function eligible reports whether a broker with the given broker epoch may be in an ISR.
	eligible func(broker int32, epoch int64) bool

	partitionEpoch int32
	isr            []int32 // the ISR that the controller has confirmed
	proposed       []int32 // the ISR proposed to the controller; nil if no proposal is pending
	minInSync      int
	proposeFrom    time.Time // after a rejection, no new proposal is made before this time
	// isHeld is true while the controller relies on a replica outside the ISR to have all committed records. It does so when that
	// replica has crashed, and it cannot tell whether this leader has crashed too. Nothing is committed then; see releaseLists.
	isHeld bool

	logEnd        int64
	highWatermark int64
	followers     []follower
	measuredAt    time.Time // see measureDelays

	// hasEndedSubscription is set when a subscription ends. Partition.stepLeader resets it and wakes the streams, so that the
	// stream with that subscription notices the end and notifies its follower.
	hasEndedSubscription bool
}

// subscriptionID identifies a subscription among all streams of this broker. The zero value means no subscription.
type subscriptionID struct {
	stream int64 // StreamSender.id
	serial int64 // assigned by the leader; the number that the follower gives a subscription is not unique over time
}

// follower is what the leader knows of another replica.
type follower struct {
	broker         int32
	epoch          int64 // broker epoch in its latest fetch; -1 if unknown
	provenOffset   int64 // offset of its latest fetch; -1 before the first fetch and after it leaves the ISR
	logStart       int64
	fetchedAt      time.Time // time of its latest fetch
	logEndAtFetch  int64     // the leader's log end offset at that fetch
	caughtUpAt     time.Time // the latest time at which it is known to have had the whole log
	disconnectedAt time.Time // when it closed its connection; zero if it has fetched since
	leftISRAt      time.Time // when it left the ISR; fetch requests that arrived before then are ignored
	subscription   subscriptionID
	delay          FollowerDelay // accumulated since the last tick
}

// event is something that happened to a partition. The kind field determines which other fields are used: the comment on
// each field lists the kinds that use it. Every kind uses now and logEnd.
type event struct {
	kind eventKind
	now  time.Time

	logEnd int64 // the leader's log end offset

	offset      int64 // appended: the first appended offset; fetched, subscribed, acknowledged: the offset that the follower proves
	broker      int32 // fetched, subscribed, acknowledged, disconnected: the follower
	brokerEpoch int64
	logStart    int64
	asked       time.Time // fetched: when the request arrived

	subscription subscriptionID // subscribed, acknowledged; disconnected: only the field stream is set, to 0 if no stream was closed

	partitionEpoch int32   // controllerDecided, proposalRejected
	isr, replicas  []int32 // controllerDecided
	minInSync      int     // controllerDecided, minInSyncChanged
	isHeld         bool    // controllerDecided
}

type eventKind uint8

const (
	appended          eventKind = iota // records were appended
	synced                             // the leader has synced records; the state machine knows nothing of that, but Partition.stepLeader does
	fetched                            // a follower has sent a fetch
	subscribed                         // a follower asks for the records on a replica stream
	acknowledged                       // a follower has acknowledged records on a replica stream
	disconnected                       // a follower has closed its connection
	ticked                             // time has passed
	controllerDecided                  // a command, or the response to a proposal, has delivered a new ISR
	proposalRejected                   // the controller has rejected the proposal made in this partition epoch
	minInSyncChanged                   // min.insync.replicas has changed
)

// isrProposal is an ISR change that a leader requests from the controller.
type isrProposal struct {
	partitionEpoch  int32 // partition epoch of the state on which the proposal is based
	isr             []int32
	brokerEpochs    []int64 // broker epoch of each member of isr, -1 if unknown
	isExpansion     bool
	isRelease       bool // the ISR stays the same; see leader.releaseLists
	isAfterDataLoss bool // the replica that leaves lacks committed records
}

// rejectedBackoff is how long a leader waits after a rejected proposal before it makes another.
const rejectedBackoff = 500 * time.Millisecond

// newLeader begins a leader epoch at logEnd, with the ISR of a controllerDecided event.
func newLeader(self int32, e event, logEnd, highWatermark int64, maxLag time.Duration, eligible func(int32, int64) bool) *leader {
	l := &leader{
		self: self, epochStart: logEnd, maxLag: maxLag, eligible: eligible, partitionEpoch: -1, logEnd: logEnd, highWatermark: highWatermark,
	}
	l.step(e)
	return l
}

// step processes an event. It returns the high watermark and, if the ISR should change, a proposal for the controller.
func (l *leader) step(e event) (highWatermark int64, isrChange *isrProposal) {
	// measureDelays and the loop below compare the event with the previous log end offset, so they run before l.logEnd changes.
	l.measureDelays(&e)
	for i := range l.followers {
		if f := &l.followers[i]; e.logEnd > l.logEnd && f.provenOffset == l.logEnd {
			f.caughtUpAt = e.now // the follower had the whole log until now, however old its last fetch
		}
	}
	l.logEnd = max(l.logEnd, e.logEnd)
	switch e.kind {
	case fetched:
		f := l.follower(e.broker)
		// A fetch that arrived before the follower left the ISR says nothing about its log now: the follower may have restarted
		// and lost records since.
		if f == nil || e.asked.Before(f.leftISRAt) {
			return l.highWatermark, nil
		}
		if l.hasReturned(f, &e) {
			f.caughtUpAt, f.fetchedAt = time.Time{}, time.Time{}
		}
		l.setSubscription(f, subscriptionID{})
		f.noteFetch(&e)
		if isrChange = l.removeAfterDataLoss(f, e.now); isrChange == nil {
			isrChange = l.expandISR(f, e.now)
		}
	case subscribed:
		if f := l.follower(e.broker); f != nil && l.maySubscribe(f, &e) {
			l.setSubscription(f, e.subscription)
			f.noteFetch(&e)
		}
	case acknowledged:
		if f := l.follower(e.broker); f != nil && f.subscription == e.subscription {
			f.noteAcknowledgement(&e)
		}
	case disconnected:
		// A follower has several connections. If it copies this partition on a stream, only the end of that stream counts.
		if f := l.follower(e.broker); f != nil && (f.subscription.stream == 0 || f.subscription.stream == e.subscription.stream) {
			f.disconnectedAt = e.now
		}
	case ticked:
		if isrChange = l.shrinkISR(e.now); isrChange == nil {
			isrChange = l.releaseLists(e.now)
		}
	case controllerDecided:
		l.applyControllerState(&e)
	case proposalRejected:
		if e.partitionEpoch == l.partitionEpoch && l.proposed != nil {
			l.proposed, l.proposeFrom = nil, e.now.Add(rejectedBackoff)
		}
	case minInSyncChanged:
		l.setMinInSync(e.minInSync)
	}
	l.advanceHighWatermark(e.now)
	return l.highWatermark, isrChange
}

// isSettled reports whether ticked events can be skipped, because no proposal is pending and all followers are in the ISR
// and have the whole log.
func (l *leader) isSettled() bool {
	if l.proposed != nil || l.isHeld || len(l.isr) != len(l.followers)+1 {
		return false
	}
	for i := range l.followers {
		if l.followers[i].provenOffset != l.logEnd {
			return false
		}
	}
	return true
}

// followersReadyToJoin returns the followers that may need only one more fetch to join the ISR. A follower can have the whole log and
// still be outside the ISR, for example if another ISR change was in flight at its last fetch. Its later fetches no longer list the
// partition, because nothing has changed. So the caller must make its fetch session read the partition again.
//
// The result includes followers that do not seem eligible. After a follower's restart, the leader may have ignored the only fetch with
// the new broker epoch, and would judge the follower by its old epoch.
func (l *leader) followersReadyToJoin(now time.Time) (brokers []int32) {
	if l.proposed != nil || now.Before(l.proposeFrom) {
		return nil
	}
	for i := range l.followers {
		f := &l.followers[i]
		if (f.provenOffset < 0 || f.provenOffset == l.logEnd) && !slices.Contains(l.isr, f.broker) {
			brokers = append(brokers, f.broker)
		}
	}
	return brokers
}

func (l *leader) follower(broker int32) *follower {
	for i := range l.followers {
		if l.followers[i].broker == broker {
			return &l.followers[i]
		}
	}
	return nil
}

// hasReturned reports whether a follower outside the ISR fetches for the first time since it left the ISR, closed its connection
// or registered again. It must then catch up anew, like a new replica. If the leader still treated it as having kept up, the
// high watermark would stall for up to maxLag while the follower copies the records that it missed.
func (l *leader) hasReturned(f *follower, e *event) bool {
	return (f.provenOffset < 0 || !f.disconnectedAt.IsZero() || f.epoch != e.brokerEpoch) &&
		!slices.Contains(l.isr, f.broker) && !slices.Contains(l.proposed, f.broker)
}

// noteFetch records that the follower has all records below its fetch offset, and updates the time at which it last had the whole
// log.
func (f *follower) noteFetch(e *event) {
	switch {
	case e.offset >= e.logEnd:
		f.caughtUpAt = e.now
	case e.offset >= f.logEndAtFetch && f.fetchedAt.After(f.caughtUpAt):
		f.caughtUpAt = f.fetchedAt // the follower now has all records that the leader had at the previous fetch
	}
	f.epoch, f.provenOffset, f.logStart = e.brokerEpoch, e.offset, e.logStart
	f.fetchedAt, f.logEndAtFetch, f.disconnectedAt = e.now, e.logEnd, time.Time{}
}

// maySubscribe reports whether a stream may serve the follower: the follower must be in the ISR, be eligible, and have all
// committed records. A subscription below the proven offset is rejected, because it may have arrived late on a connection that
// the follower has given up. If the follower has really lost records, its next fetch shows that.
func (l *leader) maySubscribe(f *follower, e *event) bool {
	return slices.Contains(l.isr, f.broker) && l.eligible(f.broker, e.brokerEpoch) && e.offset >= max(f.provenOffset, l.highWatermark)
}

func (l *leader) setSubscription(f *follower, id subscriptionID) {
	if f.subscription != (subscriptionID{}) {
		l.hasEndedSubscription = true
	}
	f.subscription = id
}

// noteAcknowledgement records an offset that the follower has acknowledged on a stream.
//
// A fetching follower counts as caught up if each fetch reaches logEndAtFetch, the log end offset that the leader had at the previous
// fetch. On a busy stream, many frames are in flight, so an acknowledgement never reaches the log end offset from the time of the
// previous acknowledgement. The same rule would thus remove a healthy follower from the ISR. So logEndAtFetch stays fixed as a goal,
// and moves only when an acknowledgement has reached it.
func (f *follower) noteAcknowledgement(e *event) {
	switch {
	case e.offset < f.provenOffset:
	case e.offset < f.logEndAtFetch:
		f.provenOffset, f.logStart, f.disconnectedAt = e.offset, e.logStart, time.Time{}
	default:
		f.noteFetch(e)
	}
}

// hasKeptUp reports whether the follower has the whole log, or was caught up within the last maxLag and still seems to be
// running (see seemsDead).
func (l *leader) hasKeptUp(f *follower, now time.Time) bool {
	return f.provenOffset == l.logEnd || (now.Sub(f.caughtUpAt) <= l.maxLag && !l.seemsDead(f, now))
}

// reconnectTimeout is how long writers wait for a follower that has closed its connection. A follower that has only lost the
// connection reconnects sooner than this; Apache Kafka's followers reconnect after one second.
const reconnectTimeout = 1500 * time.Millisecond

// seemsDead reports whether the process of a follower has probably ended. Without this guess, writers with acks=all would wait until
// the follower's session with the controller expires, which takes seconds. All of these must be true:
//
//   - The follower closed its connection at least reconnectTimeout ago, and has not come back.
//   - It has lacked records for at least a third of reconnectTimeout.
//   - It is outside the ISR, or the ISR would still have min.insync.replicas members without it.
func (l *leader) seemsDead(f *follower, now time.Time) bool {
	return !f.disconnectedAt.IsZero() && now.Sub(f.disconnectedAt) >= reconnectTimeout && now.Sub(f.caughtUpAt) >= reconnectTimeout/3 &&
		(len(l.isr) > l.minInSync || !slices.Contains(l.isr, f.broker))
}

// holdsHighWatermark reports whether the high watermark waits for the follower.
func (l *leader) holdsHighWatermark(f *follower, now time.Time) bool {
	if slices.Contains(l.isr, f.broker) || slices.Contains(l.proposed, f.broker) {
		return true
	}
	// A follower that has kept up is about to join the ISR. Joining requires reaching the high watermark. If the high
	// watermark did not wait for this follower, it might never join under a continuous stream of writes.
	return f.provenOffset >= 0 && l.hasKeptUp(f, now) && l.eligible(f.broker, f.epoch)
}

// advanceHighWatermark raises the high watermark. It does not move while fewer replicas are in sync than min.insync.replicas, as in
// Kafka: records on too few replicas are not committed. The controller relies on that for eligible leader replicas (KIP-966).
func (l *leader) advanceHighWatermark(now time.Time) {
	if len(l.isr) < l.minInSync || l.isHeld {
		return
	}
	to := l.logEnd
	for i := range l.followers {
		if f := &l.followers[i]; f.provenOffset < to && l.holdsHighWatermark(f, now) {
			to = f.provenOffset
		}
	}
	l.highWatermark = max(l.highWatermark, to)
}

// expandISR proposes to add a follower to the ISR, if it has kept up. The follower must have all records below the high
// watermark. It must also have all records from before this leader epoch, because the previous leader may have committed more of
// them than this leader's high watermark shows.
func (l *leader) expandISR(f *follower, now time.Time) *isrProposal {
	if l.proposed != nil || slices.Contains(l.isr, f.broker) || now.Before(l.proposeFrom) || !l.hasKeptUp(f, now) ||
		f.provenOffset < 0 || f.provenOffset < l.highWatermark || f.provenOffset < l.epochStart || !l.eligible(f.broker, f.epoch) {
		return nil
	}
	return l.propose(append(slices.Clone(l.isr), f.broker))
}

// removeAfterDataLoss proposes to remove an in-sync follower that lacks committed records, which means that it has lost data on its
// disk. If that follower became leader, all replicas would lose those records.
func (l *leader) removeAfterDataLoss(f *follower, now time.Time) *isrProposal {
	if l.proposed != nil || f.provenOffset >= l.highWatermark || !slices.Contains(l.isr, f.broker) || now.Before(l.proposeFrom) {
		return nil
	}
	p := l.propose(slices.DeleteFunc(slices.Clone(l.isr), func(broker int32) bool { return broker == f.broker }))
	p.isAfterDataLoss = true
	return p
}

// shrinkISR proposes to remove followers from the ISR that have not kept up or whose process has ended.
func (l *leader) shrinkISR(now time.Time) *isrProposal {
	if l.proposed != nil || len(l.isr) < 2 || now.Before(l.proposeFrom) {
		return nil
	}
	isr := slices.Clone(l.isr)
	// drop removes late followers, as long as the ISR has more than least members. A follower that exceeds maxLag is always
	// removed. A follower that only seems dead is not removed if the ISR would fall below min.insync.replicas.
	drop := func(isLate func(*follower) bool, least int) {
		for _, broker := range l.isr {
			if f := l.follower(broker); f != nil && len(isr) > least && f.provenOffset != l.logEnd && isLate(f) {
				isr = slices.DeleteFunc(isr, func(b int32) bool { return b == broker })
			}
		}
	}
	drop(func(f *follower) bool { return now.Sub(f.caughtUpAt) > l.maxLag }, 0)
	drop(func(f *follower) bool { return l.seemsDead(f, now) }, l.minInSync)
	if len(isr) == len(l.isr) {
		return nil
	}
	return l.propose(isr)
}

// releaseLists proposes the present ISR if only the controller's lists keep the leader from committing. The proposal shows the
// controller that this leader runs, and it empties the lists.
func (l *leader) releaseLists(now time.Time) *isrProposal {
	if !l.isHeld || len(l.isr) < l.minInSync || l.proposed != nil || now.Before(l.proposeFrom) {
		return nil
	}
	p := l.propose(l.isr)
	p.isRelease = true
	return p
}

func (l *leader) propose(isr []int32) *isrProposal {
	l.proposed = isr
	p := &isrProposal{partitionEpoch: l.partitionEpoch, isr: isr, brokerEpochs: make([]int64, len(isr)), isExpansion: len(isr) > len(l.isr)}
	for i, broker := range isr {
		p.brokerEpochs[i] = -1
		if f := l.follower(broker); f != nil {
			p.brokerEpochs[i] = f.epoch
		}
	}
	return p
}

func (l *leader) setMinInSync(n int) { l.minInSync = min(n, len(l.followers)+1) }

// applyControllerState applies the controller's partition state, unless that state is not newer than the current one. It drops any
// pending proposal, because the controller rejects proposals based on an older state.
func (l *leader) applyControllerState(e *event) {
	if e.partitionEpoch <= l.partitionEpoch {
		return
	}
	for i := range l.followers {
		if f := &l.followers[i]; slices.Contains(l.isr, f.broker) && !slices.Contains(e.isr, f.broker) {
			// The follower has left the ISR. It must prove by a new fetch which records it has.
			f.provenOffset, f.leftISRAt = -1, e.now
			l.setSubscription(f, subscriptionID{})
		}
	}
	l.partitionEpoch, l.isr, l.proposed, l.isHeld = e.partitionEpoch, e.isr, nil, e.isHeld
	defer l.setMinInSync(e.minInSync) // deferred, because it needs the new number of followers
	followers := make([]follower, 0, len(e.replicas))
	for _, broker := range e.replicas {
		if broker == l.self {
			continue
		}
		if f := l.follower(broker); f != nil {
			followers = append(followers, *f)
			continue
		}
		f := follower{broker: broker, epoch: -1, provenOffset: -1, logStart: -1}
		if slices.Contains(e.isr, broker) {
			f.caughtUpAt = e.now // an ISR member gets maxLag to send its first fetch
		}
		followers = append(followers, f)
	}
	l.followers = followers
}
