package fetch

import (
	"fmt"
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/reading"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/internal/base/limit"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/metadata"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// A leader redirects a consumer to the follower in the consumer's rack (KIP-392). A follower that cannot serve a consumer redirects it to
// the leader.
//
// A consumer may come back without having read anything, because it ignores redirections, cannot reach the other broker, or was sent
// back. If we redirected it again each time, it would never get a record. So each connection remembers its last redirection for each
// partition. If the consumer comes back, a leader serves it, and a follower returns an error.
//
// Invariant: a connection never gets two responses in a row for a partition that are only a redirection, without records or an error.
// There are two exceptions. The consumer's offset may have grown in between, which shows that it has read records. Or the second
// redirection may go to a follower with a higher broker epoch, for example because the follower has restarted.

const (
	// redirectPause is the minimum time before a consumer is redirected again, if it has come back without reading from the follower.
	redirectPause = 10 * time.Second
	// A consumer that cannot reach its follower may spend a long time on the attempt before it comes back to the leader. Its pause is
	// then extended by that time multiplied by lostTimeFactor, but at most by maxExtraPause.
	lostTimeFactor = 10
	maxExtraPause  = 30 * time.Minute
	// redirectSlots limits the redirections that one connection remembers. Partitions are hashed to slots. If two partitions share a
	// slot, the redirection of one of them may be delayed by one pause.
	redirectSlots = 2048
	// redirectionBytes is the memory of one slot that is in use.
	redirectionBytes = 112
)

var (
	// errAskLeader means that a follower cannot serve a consumer. fetch.redirectToLeader turns it into a redirection if it can.
	errAskLeader = fmt.Errorf("%w: only the leader can serve this fetch now", protocol.ErrNotLeaderOrFollower)
	redirectSeed = maphash.MakeSeed()
)

// redirections remembers the recent redirections of one connection. It is safe for concurrent use.
type redirections struct {
	lacksMemory atomic.Bool // the client exceeds its share of the memory for redirections, so the leader does not redirect it

	mu      sync.Mutex             // no other lock is taken while it is held
	pending map[uint16]redirection // by slot
}

// redirection is the last redirection of the partitions in one slot.
type redirection struct {
	pauseFrom time.Time // when redirectPause begins; in the future if the pause has been extended
	offset    int64     // the fetch offset at which the client was redirected; -1 once the pause has been extended
	// brokerEpoch is the highest broker epoch among the followers to which this slot has redirected. A follower with a higher epoch may
	// get a redirection even during the pause. If we stored only the latest epoch, two partitions that share the slot and have different
	// followers could take turns, and be redirected forever.
	brokerEpoch int64
	key         redirectKey // the partition that was redirected; other partitions may share its slot
	isServed    bool        // this broker has served that partition since the redirection
}

// redirectKey is a hash of a partition.
type redirectKey uint32

func (p *fetchPartition) redirectKey() redirectKey {
	return redirectKey(maphash.String(redirectSeed, p.name)) + redirectKey(p.key.partition)
}

func (k redirectKey) slot() uint16 { return uint16(k % redirectSlots) }

// isPending reports whether the slot remembers a redirection to a broker whose epoch is at least brokerEpoch.
func (r *redirections) isPending(slot uint16, brokerEpoch int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.pending[slot]
	return ok && last.brokerEpoch >= brokerEpoch
}

// hasReadElsewhere reports whether a client that now fetches at offset has received records from another broker since its last
// redirection. The key has to match, because the offset of another partition in the same slot says nothing about this partition.
func (r *redirections) hasReadElsewhere(key redirectKey, offset int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.pending[key.slot()]
	return ok && last.key == key && !last.isServed && offset > last.offset
}

// noteSent records that the client was redirected at the given fetch offset, and begins the pause.
func (r *redirections) noteSent(key redirectKey, offset, brokerEpoch int64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := key.slot()
	r.pending[slot] = redirection{pauseFrom: now, offset: offset, brokerEpoch: max(brokerEpoch, r.pending[slot].brokerEpoch), key: key}
}

// noteUnread is called if a client has come back and there are records at its fetch offset. If that offset is the same as at the
// redirection, the client got nothing from the follower, and noteUnread extends the pause; see lostTimeFactor.
func (r *redirections) noteUnread(slot uint16, offset int64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.pending[slot]; ok && last.offset == offset {
		extra := min(lostTimeFactor*now.Sub(last.pauseFrom), maxExtraPause)
		r.pending[slot] = redirection{pauseFrom: now.Add(extra), offset: -1, brokerEpoch: last.brokerEpoch, isServed: true}
	}
}

func (r *redirections) forget(slot uint16) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, slot)
}

// noteServed records that this broker has served a partition itself. If the pause has ended, it forgets the last redirection, so that the
// next fetch can be redirected again.
func (r *redirections) noteServed(key redirectKey, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.pending[key.slot()]
	switch {
	case !ok:
	case now.Sub(last.pauseFrom) >= redirectPause:
		delete(r.pending, key.slot())
	case last.key == key:
		last.isServed = true
		r.pending[key.slot()] = last
	}
}

// redirectedClients passes the redirections of a client's closed connection on to its next connection. It recognizes the client by a hash
// of its address and client id. Otherwise a client that ignores redirections and opens a new connection for each fetch would never get a
// record. redirectedClients also counts the memory of the redirections of all open connections.
type redirectedClients struct {
	memory *mempool.Account

	mu   sync.Mutex            // lock order: this lock, then redirections.mu
	last [64]*redirectedClient // the latest connection of each client, indexed by hash; a collision replaces the entry
	open []*redirectedClient   // the connections that were open at the last call of count, and newer connections
}

// redirectedClient is one connection with its redirections. Its fields do not change.
type redirectedClient struct {
	hash  uint64
	owner limit.Client
	conn  *reading.Conn
	since time.Time
	sent  *redirections
}

// begin returns the redirections for a new connection. If the client's previous connection is closed and was registered here less than
// redirectPause ago, the new connection takes over its redirections. Otherwise it starts with none.
func (all *redirectedClients) begin(session *network.Session, clientID string, conn *reading.Conn, now time.Time) *redirections {
	hash := maphash.Comparable(redirectSeed, session.Host) ^ maphash.String(redirectSeed, clientID)
	next := &redirectedClient{hash: hash, owner: session.Client(), conn: conn, since: now, sent: &redirections{pending: map[uint16]redirection{}}}
	all.mu.Lock()
	defer all.mu.Unlock()
	slot := hash % uint64(len(all.last))
	if last := all.last[slot]; last != nil && last.hash == hash && !last.conn.IsOpen() && now.Sub(last.since) < redirectPause {
		next.sent = last.sent
	}
	all.last[slot], all.open = next, append(all.open, next)
	return next.sent
}

// count is called periodically. It updates the memory account, and sets lacksMemory for the connections of each client that uses more
// than its share.
func (all *redirectedClients) count() {
	all.mu.Lock()
	defer all.mu.Unlock()
	all.open = slices.DeleteFunc(all.open, func(c *redirectedClient) bool { return !c.conn.IsOpen() })
	var held limit.Pool
	for _, c := range all.open {
		c.sent.mu.Lock()
		held.Add(c.owner, int64(len(c.sent.pending))*redirectionBytes)
		c.sent.mu.Unlock()
	}
	all.memory.Set(held.Held())
	most := all.memory.Limit()
	for _, c := range all.open {
		own := held.HeldBy(c.owner)
		// A client's share is a part of the memory that the other clients leave free. Between two calls of count, the others can exceed
		// their own shares and fill the whole limit, which would leave nothing for this client. So we count at most 7/8 of the limit as
		// theirs.
		others := min(held.Held()-own, most/8*7)
		c.sent.lacksMemory.Store(own > limit.Share(most, others, limit.CannotWait))
	}
}

// redirections returns the redirections of the request's connection, and creates them at the first call.
func (f *fetch) redirections() *redirections {
	if f.c.Redirections.Load() == nil {
		f.c.Redirections.CompareAndSwap(nil, f.h.redirected.begin(f.r.Session, f.r.ClientID, f.c.Reading, f.h.Clock.Now()))
	}
	return f.c.Redirections.Load().(*redirections)
}

// redirectsToFollowers reports whether consumers may be sent to a follower in their rack.
func (h *Handlers) redirectsToFollowers() bool { return h.Config().Broker().Replication.IsRackAware() }

// redirectToFollower redirects the consumer to an in-sync follower in the consumer's rack, by setting the preferred read replica in res.
// It returns false if this broker has to serve the consumer itself.
func (f *fetch) redirectToFollower(image *metadata.Image, partition *replication.Partition, l *log.Log, p *fetchPartition, res *fetchResult) bool {
	if f.rack == "" || f.h.Config().Broker().Rack == f.rack || p.fetchOffset < l.LogStartOffset() {
		return false
	}
	nearest := partition.NearestReplica(p.fetchOffset, func(id int32) bool { return f.canReach(image, id) && image.Broker(id).Rack == f.rack })
	if nearest < 0 {
		return false
	}
	res.followerEpoch = image.Broker(nearest).Epoch
	// A client that has come back from a redirection is normally served here until the pause ends. But some clients do read from the
	// follower, and still ask the leader again: kafka-python does so after each response of its follower. Such a client does not count as
	// having come back, and is redirected again at once. Otherwise most of its records would come from the leader, in another zone.
	key := p.redirectKey()
	res.hasComeBack = f.redirections().isPending(key.slot(), res.followerEpoch) && !f.redirections().hasReadElsewhere(key, p.fetchOffset)
	if res.hasComeBack || f.redirections().lacksMemory.Load() {
		return false
	}
	// The follower may not know the present high watermark yet. Send it to the follower now. Otherwise the follower could tell the
	// consumer that the partition ends earlier than this response says.
	partition.SendHighWatermark(nearest)
	res.out.PreferredReadReplica = nearest
	f.setResponseOffsets(&res.out, l)
	return true
}

// redirectToLeader is called after a consumer's read has failed with err. If this broker is not the leader, and the read might succeed at
// the leader, it redirects the consumer to the leader. An error alone would not make the consumer go there: franz-go and KafkaJS stay
// with their follower after an error, and several clients reset their offset after OFFSET_OUT_OF_RANGE.
//
// The first result is the leader's id for the field PreferredReadReplica, or -1 if there is no redirection. The second result is the
// error for the response. It is nil if the response is only a redirection.
func (f *fetch) redirectToLeader(image *metadata.Image, p *fetchPartition, res *fetchResult, err error) (int32, error) {
	state := image.Partition(protocol.TopicPartition{Topic: p.name, Partition: p.key.partition})
	if state == nil || (res.source != nil && res.source.Role().Leader == f.h.NodeID) {
		return -1, err
	}
	switch request.CodeOf(err) {
	case protocol.ErrOffsetOutOfRange, protocol.ErrNotLeaderOrFollower:
		err = errAskLeader
	case protocol.ErrKafkaStorageError, protocol.ErrCorruptMessage:
	default:
		return -1, err
	}
	if state.Leader == f.h.NodeID || !f.canReach(image, state.Leader) {
		return -1, err
	}
	// This client has no rack, so no leader has redirected it here. It probably came because its metadata is outdated. We keep the error,
	// because the error makes the client refresh its metadata.
	if f.rack == "" {
		return state.Leader, err
	}
	// If the client has ignored our last redirection, it gets the error this time.
	res.hasComeBack = f.redirections().isPending(p.redirectKey().slot(), metadata.UnknownEpoch)
	if res.hasComeBack {
		return state.Leader, err
	}
	f.reportFailure(p, res, err)
	res.region.Release()
	*res = fetchResult{source: res.source, out: emptyResponse(p)}
	return state.Leader, nil
}

// canReach reports whether a broker is alive, and has the listener of the request.
func (f *fetch) canReach(image *metadata.Image, id int32) bool {
	if !image.IsAlive(id) {
		return false
	}
	_, ok := image.Broker(id).Endpoint(f.r.Session.Listener.Endpoints())
	return ok
}

// noteRedirections updates the connection's redirections from the results of the last read. It is called only for a response that reaches
// the client with its partitions, and so not for a throttled response.
func (f *fetch) noteRedirections() {
	now := f.h.Clock.Now()
	// This loop extends pauses, and must run before the next loop, in which noteServed deletes the redirections whose pause has ended. In
	// a single loop, one partition could delete a redirection before another partition in the same slot has extended its pause.
	for i := range f.results {
		res, p := &f.results[i], &f.partitions[i]
		if res.hasComeBack && !res.isAtEnd {
			f.redirections().noteUnread(p.redirectKey().slot(), p.fetchOffset, now)
		}
	}
	for i := range f.results {
		res, p := &f.results[i], &f.partitions[i]
		switch {
		case res.hasComeBack && res.out.PreferredReadReplica >= 0:
			// Only redirectToLeader gives this result: the client has ignored our last redirection, so it now gets an error too. Forget
			// that redirection, so that the next response can be a plain redirection again.
			f.redirections().forget(p.redirectKey().slot())
		case res.out.PreferredReadReplica >= 0:
			f.redirections().noteSent(p.redirectKey(), p.fetchOffset, res.followerEpoch, now)
		case res.hasComeBack, res.out.RecordsSize > 0 && f.c.Redirections.Load() != nil:
			// Record that this broker has served the records, even if the client has not come back from a redirection. For example, the
			// leader serves a client whose offset the follower does not have yet. The client's offset then grows, and hasReadElsewhere
			// would otherwise conclude that the client has read from the follower.
			f.redirections().noteServed(p.redirectKey(), now)
		}
	}
}
