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

// A leader redirects a consumer to the follower in its rack (KIP-392), and a follower that cannot serve it redirects it to the leader.
//
// Invariant: a connection is never redirected twice in a row for a partition, unless its offset has grown in between, or the second
// time is to a process that has registered later. Any other client that comes back ignores redirections, cannot reach the other broker,
// or has been sent back. So the leader serves it, and a follower returns an error.

const (
	// redirectPause is the least time between two redirections to the follower of a partition, if the client has not read there.
	redirectPause = 10 * time.Second
	// If a client has waited for a follower in vain, the pause grows by a multiple of that wait, up to a limit.
	vainWaitFactor = 10
	maxExtraPause  = 30 * time.Minute
	// redirectSlots bounds the memory of a connection. A partition that shares its slot may be redirected one pause later.
	redirectSlots = 2048
	// redirectionBytes is the memory of one slot that is in use.
	redirectionBytes = 112
)

var (
	errAskLeader = fmt.Errorf("%w: only the leader can serve this fetch now", protocol.ErrNotLeaderOrFollower)
	redirectSeed = maphash.MakeSeed()
)

// redirections are those of one connection.
type redirections struct {
	lacksMemory atomic.Bool // the client has used up its share, so leaders serve it themselves

	mu      sync.Mutex             // a leaf
	pending map[uint16]redirection // by slot
}

// redirection is the last one of a partition.
type redirection struct {
	pauseFrom time.Time
	offset    int64 // at which the client was sent away; -1 once the pause has been extended
	// brokerEpoch is that of the follower. It never falls, so partitions that share a slot cannot allow each other's redirections forever.
	brokerEpoch int64
	key         redirectKey // of the partition, which may share its slot with others
	isServed    bool        // this broker has served that partition since
}

// redirectKey is a hash of a partition.
type redirectKey uint32

func (p *fetchPartition) redirectKey() redirectKey {
	return redirectKey(maphash.String(redirectSeed, p.name)) + redirectKey(p.key.partition)
}

func (k redirectKey) slot() uint16 { return uint16(k % redirectSlots) }

// isPending reports whether the client has been redirected to the process with brokerEpoch, or to a later one.
func (r *redirections) isPending(slot uint16, brokerEpoch int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.pending[slot]
	return ok && last.brokerEpoch >= brokerEpoch
}

// hasReadElsewhere reports whether a client that fetches at offset has got records from another broker since its last redirection.
// The key has to match, because the offset of another partition in the same slot says nothing about this one.
func (r *redirections) hasReadElsewhere(key redirectKey, offset int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, ok := r.pending[key.slot()]
	return ok && last.key == key && !last.isServed && offset > last.offset
}

func (r *redirections) noteSent(key redirectKey, offset, brokerEpoch int64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	slot := key.slot()
	r.pending[slot] = redirection{pauseFrom: now, offset: offset, brokerEpoch: max(brokerEpoch, r.pending[slot].brokerEpoch), key: key}
}

// noteUnread extends the pause if the client has read nothing since its redirection, although there are records at its offset.
func (r *redirections) noteUnread(slot uint16, offset int64, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last, ok := r.pending[slot]; ok && last.offset == offset {
		extra := min(vainWaitFactor*now.Sub(last.pauseFrom), maxExtraPause)
		r.pending[slot] = redirection{pauseFrom: now.Add(extra), offset: -1, brokerEpoch: last.brokerEpoch, isServed: true}
	}
}

func (r *redirections) forget(slot uint16) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.pending, slot)
}

// noteServed records that this broker has served a partition itself. It allows the next redirection, if the pause has ended.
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

// redirectedClients finds the last connection of a client, by a hash of its address and id. Without it, a client that ignores
// redirections and connects anew for each fetch would never get a record.
type redirectedClients struct {
	memory *mempool.Account

	mu   sync.Mutex // before redirections.mu
	last [64]*redirectedClient
	open []*redirectedClient // as of the last count, and those that have begun since
}

// redirectedClient is immutable.
type redirectedClient struct {
	hash  uint64
	owner limit.Client
	conn  *reading.Conn
	since time.Time
	sent  *redirections
}

// begin returns the redirections for a new connection. They are those of the client's last one, if that is recent and closed.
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

// count updates the account, and marks the connections of the clients that hold more than their share of it.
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
		others := min(held.Held()-own, most/8*7) // they can exceed their shares between two counts, which must not lock this client out
		c.sent.lacksMemory.Store(own > limit.Share(most, others, limit.CannotWait))
	}
}

func (f *fetch) redirections() *redirections {
	if f.c.Redirections.Load() == nil {
		f.c.Redirections.CompareAndSwap(nil, f.h.redirected.begin(f.r.Session, f.r.ClientID, f.c.Reading, f.h.Clock.Now()))
	}
	return f.c.Redirections.Load().(*redirections)
}

// redirectsToFollowers reports whether consumers may be sent to a follower in their rack.
func (h *Handlers) redirectsToFollowers() bool { return h.Config().Broker().Replication.IsRackAware() }

// redirectToFollower directs the consumer to a follower in its own rack. It reports false if this broker has to serve it.
func (f *fetch) redirectToFollower(image *metadata.Image, partition *replication.Partition, l *log.Log, p *fetchPartition, res *fetchResult) bool {
	if f.rack == "" || f.h.Config().Broker().Rack == f.rack || p.fetchOffset < l.LogStartOffset() {
		return false
	}
	nearest := partition.NearestReplica(p.fetchOffset, func(id int32) bool { return f.canReach(image, id) && image.Broker(id).Rack == f.rack })
	if nearest < 0 {
		return false
	}
	res.followerEpoch = image.Broker(nearest).Epoch
	// Some clients follow a redirection, but soon ask the leader again: kafka-python does so after each response of its follower.
	// Such a client is redirected again at once. If the leader served it for the rest of the pause, most of its records would
	// cross zones.
	key := p.redirectKey()
	res.hasComeBack = f.redirections().isPending(key.slot(), res.followerEpoch) && !f.redirections().hasReadElsewhere(key, p.fetchOffset)
	if res.hasComeBack || f.redirections().lacksMemory.Load() {
		return false
	}
	partition.SendHighWatermark(nearest) // the consumer must not find an earlier end there
	res.out.PreferredReadReplica = nearest
	f.setResponseOffsets(&res.out, l)
	return true
}

// redirectToLeader changes the result of a read that has failed on a broker that is not the leader. An error alone would not do:
// franz-go and KafkaJS stay with their follower after it, and several clients reset their offset after OFFSET_OUT_OF_RANGE.
// It returns the error that remains, and the leader or -1.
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
	if f.rack == "" { // the client may never have been redirected, and just have old metadata
		return state.Leader, err
	}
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

// noteRedirections is called for a response that is sent. One that is throttled has no partitions, and does not count.
func (f *fetch) noteRedirections() {
	now := f.h.Clock.Now()
	for i := range f.results { // first, because another partition of the same slot would end the pause
		res, p := &f.results[i], &f.partitions[i]
		if res.hasComeBack && !res.isAtEnd {
			f.redirections().noteUnread(p.redirectKey().slot(), p.fetchOffset, now)
		}
	}
	for i := range f.results {
		res, p := &f.results[i], &f.partitions[i]
		switch {
		case res.hasComeBack && res.out.PreferredReadReplica >= 0: // a follower has no reason to pause
			f.redirections().forget(p.redirectKey().slot())
		case res.out.PreferredReadReplica >= 0:
			f.redirections().noteSent(p.redirectKey(), p.fetchOffset, res.followerEpoch, now)
		case res.hasComeBack, res.out.RecordsSize > 0 && f.c.Redirections.Load() != nil:
			// The leader also serves a client while the follower lacks its offset. Those records raise the offset too, and must
			// not look like a read from the follower.
			f.redirections().noteServed(p.redirectKey(), now)
		}
	}
}
