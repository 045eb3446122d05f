package records

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol/fault"
)

const (
	fetchBytes     = 16 << 20
	partitionBytes = 1 << 20
	retryPause     = 100 * time.Millisecond
	// remoteWait is the longest wait of a fetch. A fetch asks for no minimum of bytes, so it waits only for a repair, or for a read
	// from remote storage on brokers that have no limit of their own for that.
	remoteWait = 5 * time.Second
)

// Range is the offsets from Start up to End, without End, of one partition.
type Range struct {
	Topic      string
	Partition  int32
	Start, End int64
}

// ReadOptions are the options of [Read].
type ReadOptions struct {
	Committed bool          // leave out the records of aborted transactions, and wait at those of open ones
	FixedEnd  bool          // never read beyond the end of a range, although keys of a compacted topic may then be missing
	Timeout   time.Duration // fail after this time without progress in any partition

	FetchBytes  int  // the size of the fetches from all leaders together; 0 is fetchBytes for each
	NoRetries   bool // the first error of a request ends the read
	PassDeleted bool // offsets below the log start offset give a chunk with IsDeleted, and no error; only for ReadChunks
	// MarksAborted finds the [Outcome] of records without Committed too. A broker names aborted transactions only to a fetch
	// of committed records. So from the first transactional batch on, each fetch is one, and a second fetch reads what that
	// has withheld above the last stable offset. Not before, because such a fetch can be far slower in remote storage.
	// With Committed, it only delays those fetches in the same way.
	MarksAborted bool
	// IsBulk lets the fetches of a partition grow, for a caller that needs all records of its ranges. With a fixed size, a partition
	// gives only partitionBytes in each round trip, however fast the link is.
	IsBulk bool
}

// Cluster sends the requests of [ReadChunks].
type Cluster interface {
	kmsg.Requestor
	RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error)
}

type kgoCluster struct{ *kgo.Client }

// RequestBroker implements Cluster.
func (c kgoCluster) RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	return c.Broker(int(id)).Request(ctx, req)
}

// ReadError says that a partition was not read to its end.
type ReadError struct {
	Topic     string
	Partition int32
	Offset    int64 // the first one that was not read
	Err       error
}

// Rest names what was not read, such as "orders-0 from offset 700 on".
func (e *ReadError) Rest() string {
	return fmt.Sprintf("%s-%d from offset %d on", e.Topic, e.Partition, e.Offset)
}

func (e *ReadError) Error() string { return fmt.Sprintf("cannot read %s: %v", e.Rest(), e.Err) }

func (e *ReadError) Unwrap() error { return e.Err }

var (
	errTruncated  = errors.New("the partition has lost records that were read already, by an unclean election")
	errRemote     = errors.New("the broker has not got the records from its remote storage in time")
	errNoProgress = errors.New("no partition has advanced in time")
)

// Read passes the records of the ranges to each, in order within a partition, without control records. It returns nil only
// if it has read all ranges. Otherwise it returns a [ReadError], the error of each, or that of ctx. A partition may be in
// only one range.
//
// Compaction can remove a record of the range before Read comes to it, in favour of a newer one beyond the end. So when a
// response lacks offsets, the end of the range moves to the end of the partition in that response, which is above every
// record that compaction has used. Each key that the partition has all the time is therefore read. Read ends when it has
// caught up, or has reached records that are not compacted yet.
//
// Read sends Fetch requests itself. The library's consumer does not report whether an empty poll means a leader with errors,
// a quota, or offsets without records.
func Read(ctx context.Context, client *kgo.Client, ranges []Range, options ReadOptions, each func([]*kgo.Record) error) error {
	decompressor := kgo.DefaultDecompressor()
	return ReadChunks(ctx, kgoCluster{client}, ranges, options, func(chunks []Chunk) error {
		for _, c := range chunks {
			read, err := c.decode(decompressor)
			if err == nil && len(read) > 0 {
				err = each(read)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

// ReadChunks is [Read] for a caller that decodes the batches itself. each gets the chunks of one round of fetches, and may keep them.
func ReadChunks(ctx context.Context, cluster Cluster, ranges []Range, options ReadOptions, each func([]Chunk) error) error {
	r := newReader(cluster, ranges, options)
	err := r.run(ctx, each)
	if errors.Is(err, errNoProgress) {
		c := r.unread[max(0, slices.IndexFunc(r.unread, func(c *cursor) bool { return IsStall(c.err) }))]
		return c.failure(cmp.Or(c.err, context.DeadlineExceeded))
	}
	return err
}

// run fetches until all is read, or until an error. After errNoProgress, each unread cursor has its own reason.
func (r *reader) run(ctx context.Context, each func([]Chunk) error) error {
	options := r.options
	for progressed := time.Now(); len(r.unread) > 0; {
		r.chunks = nil
		moved, err := r.fetchOnce(ctx)
		if len(r.chunks) > 0 {
			if err := each(r.chunks); err != nil {
				return err
			}
		}
		switch {
		case err != nil:
			return err
		case moved:
			progressed = time.Now()
		case ctx.Err() != nil:
			return ctx.Err()
		case options.NoRetries && r.unread[0].err != nil && !errors.Is(r.unread[0].err, errRemote) && !errors.Is(r.unread[0].err, ErrHeldBack):
			return r.unread[0].failure(r.unread[0].err)
		case time.Since(progressed) >= options.Timeout:
			return errNoProgress
		case r.nextRound() == r.round || r.round == unstableRound:
			time.Sleep(retryPause)
		}
	}
	return nil
}

// cursor is the unread part of a range: Start is the next offset to fetch.
type cursor struct {
	Range
	topicID kadm.TopicID // set once, so that a new topic of the same name is an error
	leader  int32        // -1 if it has to be looked up
	epoch   int32        // leader epoch of the offset before Start; -1 if unknown
	err     error        // why the last fetch failed, or nil
	fatal   error        // why no further fetch can help, or nil

	hasAdvanced bool // by the response that is being handled
	isUnstable  bool // the last fetch has stopped at the last stable offset; only with MarksAborted
}

// failure notes an error that ends the read of the partition, and returns it as a [ReadError].
func (c *cursor) failure(err error) error {
	c.fatal = err
	return &ReadError{Topic: c.Topic, Partition: c.Partition, Offset: c.Start, Err: err}
}

// noteRetriable notes an error that may pass, and returns nil. It returns any other error.
func (c *cursor) noteRetriable(err error) error {
	if code, ok := errors.AsType[*kerr.Error](err); ok && !code.Retriable && code != kerr.FencedLeaderEpoch {
		return c.failure(err)
	}
	c.err = err
	c.leader = -1
	return nil
}

// reader is one call of ReadChunks.
type reader struct {
	cluster Cluster
	options ReadOptions
	maxWait time.Duration // of a fetch
	chunks  []Chunk       // of the current round
	unread  []*cursor

	partitionBytes int32 // the limit of each partition in a fetch

	round           roundKind
	hasTransactions bool // a plainRound has stopped at a transactional batch; only with MarksAborted
}

func newReader(cluster Cluster, ranges []Range, options ReadOptions) *reader {
	// A fetch of damaged records waits as long as it may. Its response must come before the timeout, or the broker would seem to be down.
	r := &reader{cluster: cluster, options: options, maxWait: min(remoteWait, options.Timeout/3), partitionBytes: partitionBytes}
	for _, one := range ranges {
		if one.Start < one.End {
			r.unread = append(r.unread, &cursor{Range: one, leader: -1, epoch: -1})
		}
	}
	return r
}

// roundKind says what the fetches of one round ask for.
type roundKind int

const (
	plainRound    roundKind = iota // all records
	stableRound                    // the records below the last stable offset, with the aborted transactions
	unstableRound                  // all records, only for the cursors with isUnstable
)

func (r *reader) nextRound() roundKind {
	switch {
	case slices.ContainsFunc(r.unread, func(c *cursor) bool { return c.isUnstable }):
		return unstableRound
	case r.hasTransactions || (r.options.Committed && !r.options.MarksAborted):
		return stableRound
	}
	return plainRound
}

// fetchOnce sends one fetch to each leader, and reports whether any partition has advanced. It returns the first fatal error, but
// notes all of them in their cursors. A caller that goes on with the other partitions would otherwise need a round for each.
func (r *reader) fetchOnce(ctx context.Context) (moved bool, err error) {
	limited, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	if err := r.findLeaders(limited); err != nil {
		return false, err
	}
	r.round = r.nextRound()
	byLeader := map[int32][]*cursor{}
	for _, c := range r.unread {
		if c.leader >= 0 && (c.isUnstable || r.round != unstableRound) {
			byLeader[c.leader] = append(byLeader[c.leader], c)
		}
		c.isUnstable = false
	}
	leaders := slices.Sorted(maps.Keys(byLeader))
	responses := make([]*kmsg.FetchResponse, len(leaders))
	errs := make([]error, len(leaders))
	var wg sync.WaitGroup
	began := time.Now()
	for i, leader := range leaders {
		wg.Go(func() {
			defer fault.Recover(&errs[i])
			resp, err := r.cluster.RequestBroker(limited, leader, r.buildFetchRequest(byLeader[leader], len(leaders)))
			responses[i], _ = resp.(*kmsg.FetchResponse)
			errs[i] = err
		})
	}
	wg.Wait()
	took := time.Since(began)
	for i, leader := range leaders {
		advanced, fatal := r.handleFetchResponse(ctx, byLeader[leader], responses[i], errs[i])
		moved, err = moved || advanced, cmp.Or(err, fatal)
	}
	r.unread = takeTurns(r.unread)
	if r.options.IsBulk {
		r.partitionBytes = nextPartitionBytes(r.partitionBytes, moved && took < r.options.Timeout/8)
	}
	return moved, err
}

// nextPartitionBytes returns the limit of a partition for the next round. It grows only after a round that was far from its timeout,
// because a slow link could never deliver a large response in time.
func nextPartitionBytes(last int32, wasFast bool) int32 {
	if wasFast {
		return min(2*last, fetchBytes)
	}
	return max(last/2, partitionBytes)
}

// takeTurns returns the unfinished cursors, with those last that have just advanced. A response has room for only some partitions.
// Retention would overtake the others if they waited for the end of these.
func takeTurns(cursors []*cursor) []*cursor {
	var waiting, served []*cursor
	for _, c := range cursors {
		switch {
		case c.Start >= c.End:
		case c.hasAdvanced:
			served = append(served, c)
		default:
			waiting = append(waiting, c)
		}
		c.hasAdvanced = false
	}
	return append(waiting, served...)
}

func (r *reader) findLeaders(ctx context.Context) (fatal error) {
	topics := map[string]bool{}
	for _, c := range r.unread {
		if c.leader < 0 {
			topics[c.Topic] = true
		}
	}
	if len(topics) == 0 {
		return nil
	}
	req := kmsg.NewPtrMetadataRequest()
	for name := range topics {
		req.Topics = append(req.Topics, kmsg.MetadataRequestTopic{Topic: &name})
	}
	resp, err := req.RequestWith(ctx, r.cluster)
	described := map[string]kmsg.MetadataResponseTopic{}
	for i := 0; err == nil && i < len(resp.Topics); i++ {
		if t := resp.Topics[i]; t.Topic != nil {
			slices.SortFunc(t.Partitions, func(a, b kmsg.MetadataResponseTopicPartition) int { return cmp.Compare(a.Partition, b.Partition) })
			described[*t.Topic] = t
		}
	}
	for _, c := range r.unread {
		if c.leader >= 0 {
			continue
		}
		topic := described[c.Topic]
		i, ok := slices.BinarySearchFunc(topic.Partitions, c.Partition, func(p kmsg.MetadataResponseTopicPartition, n int32) int {
			return cmp.Compare(p.Partition, n)
		})
		if ok && topic.Partitions[i].Leader >= 0 {
			c.leader = topic.Partitions[i].Leader
			c.topicID = cmp.Or(c.topicID, topic.TopicID)
			continue
		}
		failure := c.noteRetriable(cmp.Or(err, kerr.ErrorForCode(topic.ErrorCode), error(kerr.LeaderNotAvailable)))
		fatal = cmp.Or(fatal, failure)
	}
	return fatal
}

// buildFetchRequest returns a fetch without a session. A topic can be in it several times, as in those of Java's client.
func (r *reader) buildFetchRequest(cursors []*cursor, leaders int) *kmsg.FetchRequest {
	req := kmsg.NewPtrFetchRequest()
	req.ReplicaID = -1
	req.SessionEpoch = -1
	req.MaxBytes = fetchBytes
	if r.options.FetchBytes > 0 {
		req.MaxBytes = int32(max(r.options.FetchBytes/leaders, partitionBytes))
	}
	req.MaxWaitMillis = int32(r.maxWait.Milliseconds())
	if r.round == stableRound {
		req.IsolationLevel = 1
	}
	for i, c := range cursors {
		if i == 0 || cursors[i-1].Topic != c.Topic {
			req.Topics = append(req.Topics, kmsg.FetchRequestTopic{Topic: c.Topic, TopicID: c.topicID})
		}
		p := kmsg.NewFetchRequestTopicPartition()
		p.Partition = c.Partition
		p.FetchOffset = c.Start
		p.LastFetchedEpoch = c.epoch
		p.PartitionMaxBytes = r.partitionBytes
		topic := &req.Topics[len(req.Topics)-1]
		topic.Partitions = append(topic.Partitions, p)
	}
	return req
}

// handleFetchResponse advances the cursors of one leader by its response, or by the error of its request.
func (r *reader) handleFetchResponse(ctx context.Context, cursors []*cursor, resp *kmsg.FetchResponse, err error) (moved bool, firstFatal error) {
	type key struct {
		topic     string
		topicID   kadm.TopicID // from v13 on, a response has the id instead of the name
		partition int32
	}
	responses := map[key]*kmsg.FetchResponseTopicPartition{}
	mayWithhold := false // a quota or the size limit may be the reason why a partition has no data
	if err == nil {
		err = kerr.ErrorForCode(resp.ErrorCode)
		mayWithhold = resp.ThrottleMillis > 0
		for _, t := range resp.Topics {
			for i, p := range t.Partitions {
				responses[key{topic: t.Topic, topicID: t.TopicID, partition: p.Partition}] = &t.Partitions[i]
				mayWithhold = mayWithhold || len(p.RecordBatches) > 0
			}
		}
	}
	for _, c := range cursors {
		p := cmp.Or(responses[key{topic: c.Topic, partition: c.Partition}], responses[key{topicID: c.topicID, partition: c.Partition}])
		before := c.Start
		var fatal error
		switch {
		case err != nil || p == nil:
			fatal = c.noteRetriable(err)
		case p.ErrorCode == kerr.OffsetOutOfRange.Code && r.options.PassDeleted:
			fatal = r.passDeleted(ctx, c)
		case p.ErrorCode != 0:
			fatal = c.noteRetriable(kerr.ErrorForCode(p.ErrorCode))
		case p.DivergingEpoch.EndOffset >= 0:
			fatal = c.failure(errTruncated)
		case len(p.RecordBatches) > 0:
			fatal = r.splitBatches(c, p)
		case resp.Version >= 11 && p.PreferredReadReplica >= 0: // no sign of an empty range; the leader serves the next fetch
		case p.HighWatermark < 0:
			c.err = ErrHeldBack
		case r.options.Committed && isBehindOpenTransaction(c.Start, p):
			c.err = ErrOpenTransaction
		case r.endsAboveStable(c, p):
			c.isUnstable = c.Start >= p.LastStableOffset || !mayWithhold
		case !mayWithhold && r.readableEnd(p) >= c.End: // the high watermark of a new leader can still be lower
			fatal = r.handleEmptyFetch(ctx, c)
		}
		firstFatal = cmp.Or(firstFatal, fatal)
		c.hasAdvanced = c.Start > before
		moved = moved || c.hasAdvanced
	}
	return moved, firstFatal
}

// isBehindOpenTransaction reports whether a partition has records from an offset on that a fetch of committed records cannot get yet.
func isBehindOpenTransaction(offset int64, p *kmsg.FetchResponseTopicPartition) bool {
	return 0 <= p.LastStableOffset && p.LastStableOffset <= offset && offset < p.HighWatermark
}

// endsAboveStable reports whether a range has wanted records that the fetches of this round cannot get.
func (r *reader) endsAboveStable(c *cursor, p *kmsg.FetchResponseTopicPartition) bool {
	return r.round == stableRound && !r.options.Committed && p.LastStableOffset >= 0 && p.LastStableOffset < c.End
}

// handleEmptyFetch ends a range of which the leader has sent nothing, although all of it is readable: compaction has removed
// the rest. Apache Kafka gives the same response when a read from remote storage (KIP-405) takes too long. So the range stays
// if it begins below the first offset on the leader's own disk.
func (r *reader) handleEmptyFetch(ctx context.Context, c *cursor) error {
	local, err := r.listOffset(ctx, c, earliestLocal)
	if err == nil && c.Start < local {
		err = errRemote
	}
	if err != nil {
		return c.noteRetriable(err)
	}
	r.chunks = append(r.chunks, c.advance(c.End, nil))
	return nil
}

// passDeleted moves a cursor that is out of range to the log start offset, if that is ahead of it.
func (r *reader) passDeleted(ctx context.Context, c *cursor) error {
	start, err := r.listOffset(ctx, c, earliest)
	if err != nil || start <= c.Start {
		return c.noteRetriable(cmp.Or(err, error(kerr.OffsetOutOfRange)))
	}
	chunk := c.advance(start, nil)
	chunk.IsDeleted, c.epoch = true, -1
	r.chunks = append(r.chunks, chunk)
	return nil
}

// The timestamps that ask for the log start offset, and for the first offset on the leader's disk.
const earliest, earliestLocal = -2, -4

func (r *reader) listOffset(ctx context.Context, c *cursor, timestamp int64) (int64, error) {
	const earliestLocalVersion = 8 // brokers without this version of ListOffsets have no remote storage
	ctx, cancel := context.WithTimeout(ctx, r.options.Timeout)
	defer cancel()
	p := kmsg.NewListOffsetsRequestTopicPartition()
	p.Partition = c.Partition
	p.Timestamp = timestamp
	req := kmsg.NewPtrListOffsetsRequest()
	req.Topics = []kmsg.ListOffsetsRequestTopic{{Topic: c.Topic, Partitions: []kmsg.ListOffsetsRequestTopicPartition{p}}}
	resp, err := r.cluster.RequestBroker(ctx, c.leader, req)
	if err != nil || (timestamp == earliestLocal && resp.GetVersion() < earliestLocalVersion) {
		return 0, err
	}
	topics := resp.(*kmsg.ListOffsetsResponse).Topics
	if len(topics) != 1 || len(topics[0].Partitions) != 1 {
		return 0, kerr.UnknownTopicOrPartition
	}
	return topics[0].Partitions[0].Offset, kerr.ErrorForCode(topics[0].Partitions[0].ErrorCode)
}

// readableEnd returns the offset up to which the partition could be read at the time of a response.
func (r *reader) readableEnd(p *kmsg.FetchResponseTopicPartition) int64 {
	if r.options.Committed && p.LastStableOffset >= 0 {
		return p.LastStableOffset
	}
	return p.HighWatermark
}
