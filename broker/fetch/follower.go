package fetch

import (
	"errors"
	"slices"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// earlyFollowerHold is how long a follower's fetch waits if it names a leader epoch that this broker does not know yet. If
// this broker refused the fetch at once, an Apache Kafka follower would back off for a whole second.
const earlyFollowerHold = 100 * time.Millisecond

// rackAwareSelector sends consumers to a replica in their own rack (KIP-392).
const rackAwareSelector = "org.apache.kafka.common.replica.RackAwareReplicaSelector"

// checkFollower rejects a fetch from a broker that is not a replica of the partition, or that has a stale broker epoch.
func (f *fetch) checkFollower(image *metadata.Image, p *fetchPartition, role *replication.Role) error {
	if f.replicaID == role.Leader || !slices.Contains(role.Replicas, f.replicaID) {
		if p.currentLeaderEpoch >= 0 {
			return protocol.ErrUnknownLeaderEpoch // the follower may know a newer assignment than this broker
		}
		return protocol.ErrNotLeaderOrFollower
	}
	if broker := image.Broker(f.replicaID); broker != nil && f.replicaEpoch >= 0 && f.replicaEpoch < broker.Epoch {
		return protocol.ErrNotLeaderOrFollower
	}
	return nil
}

// shouldDelayFollowerError reports whether a follower's fetch should wait instead of getting err. See earlyFollowerHold.
func (f *fetch) shouldDelayFollowerError(err error) bool {
	if !f.replica || f.late.Load() || !errors.Is(err, protocol.ErrUnknownLeaderEpoch) || time.Now().After(f.holdUntil) {
		return false
	}
	f.held.Store(true)
	return true
}

// reportFollowerOffset reports a follower's fetch offset to the partition, once per request. This may raise the high watermark, so
// reportFollowerOffset also updates the offsets in the response.
func (f *fetch) reportFollowerOffset(partition *replication.Partition, l *log.Log, role *replication.Role, p *fetchPartition, res *fetchResult) {
	if p.noted {
		return
	}
	p.noted = true
	err := partition.NoteFetch(role.LeaderEpoch, replication.FollowerFetch{
		Broker: f.replicaID, BrokerEpoch: f.replicaEpoch, Offset: p.fetchOffset, LogStartOffset: p.logStartOffset,
		Received: f.r.Received,
	})
	if err == nil {
		f.c.Follower.Store(f.replicaID + 1)
		setResponseOffsets(&res.out, l)
	}
}

// followerHasStaleOffsets reports whether the follower does not know the partition's current high watermark or log start offset. Such a
// fetch is answered at once, so that consumers that read from the follower do not lag behind.
func (f *fetch) followerHasStaleOffsets(p *fetchPartition, res *fetchResult) bool {
	if f.session == nil {
		return false
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	e := f.session.partitions[p.key]
	if e == nil {
		return true
	}
	told := e.Value.(*sessionPartition)
	return told.highWatermark != res.out.HighWatermark || told.logStartOffset != res.out.LogStartOffset
}

// redirectToRackReplica directs the consumer to a follower in its own rack. It reports false if there is none, or if this broker
// is in that rack itself.
func (f *fetch) redirectToRackReplica(image *metadata.Image, partition *replication.Partition, l *log.Log, p *fetchPartition, res *fetchResult) bool {
	if f.h.Config().Broker().Rack == f.rack {
		return false
	}
	nearest := partition.NearestReplica(p.fetchOffset, func(id int32) bool {
		broker := image.Broker(id)
		if broker == nil || broker.Fenced || broker.Rack != f.rack {
			return false
		}
		_, reachable := broker.Endpoint(f.r.Session.Listener.Endpoints())
		return reachable
	})
	if nearest < 0 {
		return false
	}
	res.out.PreferredReadReplica = nearest
	setResponseOffsets(&res.out, l)
	return true
}

func setResponseOffsets(out *protocol.FetchResponsePartition, l *log.Log) {
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = l.HighWatermark(), l.LastStableOffset(), l.LogStartOffset()
}

// mustEndFollowerWait reports whether a follower's fetch must stop waiting because this broker has just become the leader of a
// partition. The waiting fetch does not include that partition, and the follower can add it only in its next request. See
// hurriedWait.
func (f *fetch) mustEndFollowerWait() bool {
	now := time.Now()
	return now.UnixNano() < f.h.hurryUntil.Load() && now.Sub(f.r.Received) >= hurriedWait
}

// createSession creates a session. A follower's session gets a [replication.Feed], which tracks the partitions that have
// changed, because a broker follows thousands of partitions and most of them are idle.
func (f *fetch) createSession(usesIDs bool) {
	var feed *replication.Feed
	if f.replica && !f.h.Decide(f.r, acl.ClusterAction, acl.Cluster()).Refused() {
		feed = &replication.Feed{Broker: f.replicaID}
	}
	f.session = f.h.sessions.create(f.partitions, f.r.Session.Principal, usesIDs, feed != nil, feed)
	if !f.hasFeed() {
		return
	}
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	f.session.replicaEpoch = f.replicaEpoch
	for _, e := range f.session.partitions {
		f.addToFeed(e.Value.(*sessionPartition))
	}
}

// hasFeed reports whether the session has a feed. If so, the fetch reads only the partitions that have changed.
func (f *fetch) hasFeed() bool { return f.session != nil && f.session.feed != nil }

// addToFeed adds a partition to the session's feed. If this broker does not host the partition, the partition goes into
// session.unhosted instead, and addNewlyHostedPartitions tries again later. The caller must hold the session's lock.
func (f *fetch) addToFeed(p *sessionPartition) {
	p.read = f.session.reads
	name := p.name
	if f.session.usesIDs {
		if topic := f.h.Image().TopicByID(p.key.id); topic != nil {
			name = topic.Name
		}
	}
	hosted := f.h.Replicas.Get(name, p.key.partition)
	if p.entry != nil {
		if p.entry.IsOf(hosted) {
			return
		}
		// The entry is stale: the replica was removed from this broker, and may have been created again.
		p.entry.Remove()
		p.entry = nil
	}
	if hosted != nil {
		p.entry = f.session.feed.Add(hosted, p)
		delete(f.session.unhosted, p)
		return
	}
	if f.session.unhosted == nil {
		f.session.unhosted = map[*sessionPartition]struct{}{}
	}
	f.session.unhosted[p] = struct{}{}
}

// addNewlyHostedPartitions adds those partitions of session.unhosted that this broker now hosts to the feed and to the fetch. The caller
// must hold the session's lock.
func (f *fetch) addNewlyHostedPartitions() {
	for p := range f.session.unhosted {
		if e := f.session.partitions[p.key]; e == nil || e.Value.(*sessionPartition) != p {
			delete(f.session.unhosted, p)
		} else if p.read != f.session.reads {
			if f.addToFeed(p); p.entry != nil {
				f.partitions = append(f.partitions, p.fetchPartition)
			}
		}
	}
}

// selectFollowerPartitions selects the partitions that a follower's incremental fetch reads: those that the request names, and
// those that have changed. The caller must hold the session's lock.
func (f *fetch) selectFollowerPartitions() {
	f.session.reads++
	for i := range f.partitions {
		if e := f.session.partitions[f.partitions[i].key]; e != nil {
			f.addToFeed(e.Value.(*sessionPartition))
		}
	}
	named := len(f.partitions)
	if f.session.replicaEpoch != f.replicaEpoch {
		// The follower has registered with a new broker epoch. The leader lets only the newest registration into the ISR, so
		// every partition must see a fetch with the new epoch.
		f.session.replicaEpoch = f.replicaEpoch
		for key := range f.session.partitions {
			f.session.markForReread(key)
		}
	}
	f.addNewlyHostedPartitions()
	f.addChangedPartitionsLocked()
	// Rotate the list so that the changed partitions come before those listed in the request. The changed ones include
	// partitions for which the last response had no room.
	slices.Reverse(f.partitions[:named])
	slices.Reverse(f.partitions[named:])
	slices.Reverse(f.partitions)
}

// addChangedPartitions adds the partitions that have changed since the last read.
func (f *fetch) addChangedPartitions() {
	f.session.mu.Lock()
	defer f.session.mu.Unlock()
	f.addChangedPartitionsLocked()
}

func (f *fetch) addChangedPartitionsLocked() {
	for _, entry := range f.session.feed.Take() {
		p := entry.Owner.(*sessionPartition)
		if e := f.session.partitions[p.key]; e == nil || e.Value.(*sessionPartition) != p {
			continue // it has left the session
		}
		isRead := p.read == f.session.reads
		if f.addToFeed(p); !isRead {
			f.partitions = append(f.partitions, p.fetchPartition)
		}
	}
}

// parkOnFeed parks the request until a partition of the session changes, and then calls fetch.tryComplete to read again. It returns
// false, without parking, if a partition has already changed.
func (f *fetch) parkOnFeed() bool {
	if f.waiter != nil {
		f.h.Sockets.Timers.Stop(&f.expired)
	}
	f.waiter = replication.Wait(nil, f.upTo, 1, func() { go f.tryComplete() }) // woken by the feed alone
	if !f.session.feed.Wait(f.waiter.Fire) {
		f.waiter.Cancel()
		return false
	}
	f.armDeadlineAndClose(f.waiter)
	return true
}

// markForReread makes the next request read a partition again, even if that request does not name it. The session's lock is
// held.
func (f *session) markForReread(key fetchKey) {
	if e := f.partitions[key]; e != nil {
		if entry := e.Value.(*sessionPartition).entry; entry != nil {
			entry.Mark()
		}
	}
}
