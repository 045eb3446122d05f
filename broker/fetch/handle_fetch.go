package fetch

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/network"
	"github.com/barnabas-broker/barnabas/broker/request"
	"github.com/barnabas-broker/barnabas/log"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/replication"
)

// fetch is one Fetch request, from decoding to its response.
//
// HandleFetch decodes the request and finds its partitions. The method fetch.tryComplete then reads all partitions and responds if there
// is enough data. Otherwise it parks the request with a waiter, which calls fetch.tryComplete again when enough bytes have arrived, the
// deadline has passed or the connection closes. In the last two cases the flag fetch.isLastRead is set, which makes that read the final one.
// After the response, fetch.release passes the memory on to another request.
//
// Invariant: only the call of fetch.tryComplete that sets fetch.ended sends the response.
type fetch struct {
	h *Handlers
	r *network.Request
	c *request.Client // the client that sent r
	*fetchBuffers

	session *session // nil if the request has no session
	number  int64    // the position of this request in its session, starting at 1
	full    bool     // a full fetch (KIP-227): the response lists every partition

	replica      bool // the request has a replica id, so it claims to come from a follower
	replicaID    int32
	replicaEpoch int64 // the follower's broker epoch
	// holdUntil is when a held fetch (see the field held) stops waiting. See earlyFollowerHold and starvedWait.
	holdUntil time.Time
	redirects bool   // the request comes from a consumer that can be redirected; see redirect.go
	rack      string // the consumer's rack, if it may be redirected to a follower in that rack (KIP-392); else ""
	upTo      log.UpTo
	minBytes  int64
	maxBytes  int64
	hardLimit bool // maxBytes is a hard limit (v0-v2): not even the first batch may exceed it
	deadline  time.Time

	mu         sync.Mutex // serializes calls of fetch.tryComplete
	waiter     *replication.Waiter
	isLastRead atomic.Bool // the next read is the last, for example because the deadline has passed
	// held is set while the fetch waits for something other than new records: for this broker to learn the follower's newer leader epoch,
	// or for memory to copy records.
	held            atomic.Bool
	lacksCopyMemory bool // the last read left out records, because there was no memory to convert or copy them
	ended           bool

	remoteBlockBytes int64 // memory reserved for downloaded blocks that the last read keeps in use; see reserveRemoteBlock

	// Before the broker rejects a consumer's position as beyond the end of a partition, it must confirm that it still leads; see
	// checkBeyondEnd. While that confirmation is in progress, the field confirming is a channel that is closed when the confirmation
	// ends. Afterwards, the field confirmation holds the result. Both are nil if the request needs no confirmation.
	confirmation *replication.Confirmation
	confirming   <-chan struct{}
	// lacksProof is set if the last read withheld the end of a partition because the leadership is unproven; see withhold.
	lacksProof bool
	// recordedTopic is the topic for which the present read has last called AuditAccess with success.
	recordedTopic string
}

// fetchBuffers holds the parts of a fetch whose size grows with the number of partitions. Later requests reuse them.
type fetchBuffers struct {
	req        protocol.FetchRequest // valid only until HandleFetch returns
	resp       protocol.FetchResponse
	partitions []fetchPartition
	results    []fetchResult         // one for each element of partitions
	gaps       []protocol.RecordsGap // the places in the encoded response where records are inserted
	owner      []int                 // for the i-th partition in resp, its index in results
}

// fetchPartition is one partition that a client asks for. Its strings do not point into the request's buffer.
type fetchPartition struct {
	key                fetchKey
	name               string // the topic's name; also set if the key identifies the topic by id
	fetchOffset        int64  // where the read starts: the client's offset, unless batches without records were passed
	logStartOffset     int64
	partitionMaxBytes  int32
	currentLeaderEpoch int32
	lastFetchedEpoch   int32
	member             *sessionPartition // nil without a session
	noted              bool              // fetch.reportFollowerOffset has already run for this partition in this request
}

// fetchResult is the result of reading one partition.
type fetchResult struct {
	out      protocol.FetchResponsePartition
	region   log.Region             // the records, as a byte range of a log file, unless they were copied
	source   *replication.Partition // the partition that was read, or nil if it was not found
	rejected bool                   // the partition is unknown or not authorized; such partitions come last in a response
	isAtEnd  bool                   // the read has succeeded, and the client has all records that it may read
	from     int                    // records that were copied or converted are at r.Scratch[from:to]
	to       int

	nextOffset    int64 // the offset after the records that were read
	hasEmptyBatch bool  // the read has found only a batch without records; see empty_batches.go

	followerEpoch int64 // the broker epoch of the follower in the client's rack, if there is one
	hasComeBack   bool  // the client was redirected for this partition before, and has returned to this broker

	isRemote  bool            // the records come from the object store, so waiting would not add to them
	pending   <-chan struct{} // if not nil, the read needs a download or a confirmation; closed when that has ended
	isBlocked bool            // the log's records cannot be served now, so they do not count toward the client's minimum of bytes
}

var fetches = sync.Pool{New: func() any { return &fetch{fetchBuffers: new(fetchBuffers)} }}

// HandleFetch serves API key 1, v0-v18. It returns the records of each partition, starting at a given offset. Needs Read on
// each topic, or ClusterAction for a replica.
//
//   - v3 limits the size of the whole response, but always returns at least one batch (KIP-74).
//   - v4 has the isolation level and the aborted transactions (KIP-98).
//   - v7 has sessions (KIP-227).
//   - v9 has the leader epoch that the client knows (KIP-320).
//   - v11 has the client's rack, and may direct it to a follower (KIP-392).
//   - v12 reports where a reader's log diverges from the leader's (KIP-595).
//   - v13 names topics by id (KIP-516).
//   - v16 names the new leader if this broker is not the leader (KIP-951).
func (h *Handlers) HandleFetch(r *network.Request) {
	f := fetches.Get().(*fetch)
	f.h, f.c, f.r = h, request.ClientOf(r), r
	continued, err := f.decode()
	if err != nil {
		f.release()
		r.HangUp(err)
		return
	}
	f.loadSettings()
	if code := f.openSession(continued); code != protocol.None {
		f.replyError(code)
		return
	}
	// An unknown isolation level fails the whole request, as in Apache Kafka. If the request has just created a session, we remove it
	// again, because the response does not tell the client its id.
	if f.req.IsolationLevel < 0 || f.req.IsolationLevel > 1 {
		if f.anyPartitionReadable() {
			if f.session != nil && f.full {
				f.h.sessions.remove(f.session.id, f.r.Session.Principal)
			}
			f.partitions, f.resp.SessionID = f.partitions[:0], f.req.SessionID
			f.replyError(protocol.ErrUnknownServerError)
			return
		}
	}
	f.req.Reset()
	f.tryComplete()
}

// release returns the memory of a completed request to the pool. If the request has waited, a timer or a waiter may still call a method
// of f. So f itself is not reused then, and its buffers move to a new fetch. The late call sees f.ended, and does not touch the buffers.
func (f *fetch) release() {
	b := f.fetchBuffers
	b.req.Reset()
	b.resp.Reset()
	clear(b.partitions)
	clear(b.results)
	b.partitions = b.partitions[:0]
	b.results = b.results[:0]
	b.gaps = b.gaps[:0]
	b.owner = b.owner[:0]
	// Drop large buffers. Otherwise the next request would hold this memory without having reserved it.
	if max(cap(b.partitions), cap(b.resp.Topics)) > 4096 {
		*b = fetchBuffers{}
	}
	if f.waiter != nil {
		f = new(fetch)
	}
	*f = fetch{fetchBuffers: b}
	fetches.Put(f)
}

// loadSettings copies the settings that apply to the whole request.
func (f *fetch) loadSettings() {
	f.replica, f.replicaID, f.replicaEpoch = f.req.ReplicaID >= 0, f.req.ReplicaID, f.req.ReplicaEpoch
	if f.replica {
		f.r.CountIn(&f.h.ByFollowers)
	} else {
		f.r.CountIn(&f.h.ByConsumers)
		f.c.Rack.NoteStated(f.req.RackID)
	}
	// Any client can put a replica id into its request, so the exemption from quotas also requires the permission of a broker.
	if f.replica && f.h.Decide(f.r, acl.ClusterAction, acl.Cluster()).Allowed {
		f.c.Rack.NoteBroker(f.replicaID)
		request.ExemptFromQuota(f.r)
	}
	f.holdUntil, f.rack = f.r.Received.Add(earlyFollowerHold), ""
	f.redirects = !f.replica && f.r.Version >= 11 && f.h.redirectsToFollowers()
	if f.redirects {
		f.rack = f.h.ReadRackOf(f.r, string(f.req.RackID))
	}
	f.hardLimit = f.r.Version <= 2
	if f.replica {
		f.minBytes, f.maxBytes = int64(min(f.req.MinBytes, f.req.MaxBytes)), int64(f.req.MaxBytes)
	} else {
		f.minBytes, f.maxBytes = request.ConsumerFetchBytes(f.r, f.req.MinBytes, f.req.MaxBytes)
	}
	f.upTo = log.UpToHighWatermark
	switch {
	case f.replica:
		f.upTo = log.UpToLogEnd
	case f.req.IsolationLevel == 1:
		f.upTo = log.UpToLastStable
	}
	if wait := f.req.MaxWaitMs; wait > 0 {
		f.deadline = f.r.WaitDeadline(wait)
	} else {
		f.isLastRead.Store(true)
	}
}

// operation returns the ACL operation that the request needs in order to read.
func (f *fetch) operation() acl.Operation {
	if f.replica {
		return acl.ClusterAction
	}
	return acl.Read
}

// openSession applies the request's session fields (KIP-227), and returns the error code for the whole request. The argument is the
// session that findSession returned, or nil.
//
// A full fetch reads the partitions that it names, and may create a session. An incremental fetch names only the partitions that it adds,
// changes or removes. openSession applies these changes to the session, and fetch.selectPartitions later chooses what to read.
func (f *fetch) openSession(session *session) protocol.ErrorCode {
	f.full = true
	usesIDs := f.r.Version >= 13
	id, epoch := f.req.SessionID, f.req.SessionEpoch
	if epoch == finalSessionEpoch || epoch == initialSessionEpoch {
		if id != 0 {
			f.h.sessions.remove(id, f.r.Session.Principal)
		}
		f.copyRequestPartitions(usesIDs)
		if epoch == initialSessionEpoch && f.r.Version >= 7 {
			f.createSession(usesIDs)
		}
		return protocol.None
	}
	if session == nil {
		return protocol.ErrFetchSessionIDNotFound
	}
	session.mu.Lock()
	defer session.mu.Unlock()
	if epoch != session.epoch {
		return protocol.ErrInvalidFetchSessionEpoch
	}
	if usesIDs != session.usesIDs {
		return protocol.ErrFetchSessionTopicIDError
	}
	f.copyRequestPartitions(usesIDs)
	memory := session.memory
	for i := range f.partitions {
		f.partitions[i].member = session.put(f.partitions[i])
	}
	for t := range f.req.Forgotten {
		forgotten := &f.req.Forgotten[t]
		key := fetchKey{id: forgotten.ID}
		if !usesIDs {
			key.name = string(forgotten.Name)
		}
		for _, n := range forgotten.Partitions {
			key.partition = n
			session.removePartition(key)
		}
	}
	session.epoch = request.NextSessionEpoch(session.epoch)
	if len(session.partitions) == 0 {
		// The session has no partitions left and ends. Partitions that the request names are served without a session.
		f.h.sessions.remove(id, f.r.Session.Principal)
		// Forget which follower uses this connection. The follower may now fetch over another connection, and this connection may be
		// closed as idle. The broker would otherwise conclude that the follower has disconnected.
		f.c.Follower.Store(0)
		return protocol.None
	}
	if session.memory != memory && !f.h.sessions.updateTotals(session) {
		return protocol.ErrFetchSessionIDNotFound
	}
	f.session, f.full = session, false
	session.requests++
	f.number = session.requests
	session.feed.Interrupt() // an earlier request that still waits gets its response now
	return protocol.None
}

// copyRequestPartitions copies the request's partitions to f.partitions. The topic names in the copy do not point into the
// request's buffer, so they stay valid after the handler returns.
func (f *fetch) copyRequestPartitions(usesIDs bool) {
	image := f.h.Image()
	for t := range f.req.Topics {
		asked := &f.req.Topics[t]
		key := fetchKey{id: asked.ID}
		var name string
		if usesIDs {
			if topic := image.TopicByID(asked.ID); topic != nil {
				name = topic.Name
			}
		} else {
			if topic := image.TopicBytes(asked.Name); topic != nil {
				name = topic.Name
			} else {
				name = string(asked.Name)
			}
			key.name = name
		}
		for i := range asked.Partitions {
			p := &asked.Partitions[i]
			key.partition = p.Partition
			f.partitions = append(f.partitions, fetchPartition{
				key: key, name: name, fetchOffset: p.FetchOffset, logStartOffset: p.LogStartOffset,
				partitionMaxBytes: p.PartitionMaxBytes, currentLeaderEpoch: p.CurrentLeaderEpoch,
				lastFetchedEpoch: p.LastFetchedEpoch,
			})
		}
	}
}

// createSession begins a session with the partitions of a full fetch, if there is room for it.
func (f *fetch) createSession(usesIDs bool) {
	feed := &replication.Feed{Follower: noFollower}
	if f.replica && !f.h.Decide(f.r, acl.ClusterAction, acl.Cluster()).Denied() {
		feed.Follower, feed.WakesForHighWatermark = f.replicaID, f.h.redirectsToFollowers()
	}
	f.session = f.h.sessions.create(f.partitions, f.r.Session.Principal, f.r.Session.Host, usesIDs, feed)
	f.number = 1
}

// anyPartitionReadable reports whether at least one partition exists on this broker and may be read by the client. Apache Kafka notices
// an unknown isolation level only if there is such a partition, and HandleFetch does the same.
func (f *fetch) anyPartitionReadable() bool {
	if !f.full {
		f.selectPartitions()
	}
	image := f.h.Image()
	for i := range f.partitions {
		if _, err := f.authorizeAndFindPartition(image, &f.partitions[i]); err == nil {
			return true
		}
	}
	return false
}
