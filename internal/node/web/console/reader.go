package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"time"

	"github.com/barnabas-broker/barnabas/acl"
	"github.com/barnabas-broker/barnabas/broker/interbroker"
	"github.com/barnabas-broker/barnabas/internal/base/mempool"
	"github.com/barnabas-broker/barnabas/internal/base/pace"
	"github.com/barnabas-broker/barnabas/internal/base/suggest"
	"github.com/barnabas-broker/barnabas/internal/client/records"
	"github.com/barnabas-broker/barnabas/internal/client/search"
	"github.com/barnabas-broker/barnabas/protocol/fault"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sync/semaphore"
)

const (
	// ClientID is the client id under which quotas and the audit log know the console.
	ClientID = "barnabas-console"
	// MaxResponseBytes is the largest broker response that the console reads. A larger batch of records is not shown.
	MaxResponseBytes = 8 << 20

	fetchBytes        = 1 << 20   // of one fetch, unless a batch is larger
	decompressedBytes = 32 << 20  // limit on the decompressed records of one batch
	headerBytes       = 256 << 10 // a record's headers are shown and searched only up to this total size
	searchedJSONBytes = 1 << 20   // of a decoded key or value that is searched

	// scanSlice is how long a search works before it rests for as long.
	scanSlice = 400 * time.Microsecond
	// maxTurn is how long a search may keep its slots. It then queues again, so that a slow filter blocks no other person.
	maxTurn = 250 * time.Millisecond
)

// readersOf limits the record pages that one user can load concurrently; the constant readers is the limit for all users
// together. Each such page may need tens of megabytes.
const (
	readersOf = 2
	readers   = 6
)

var errBusy = inputError("too many record pages are loading at the moment: reload this page")

// beginRead waits for a place among the record pages that are being loaded and the records that are being encoded. Without a login,
// several people may count as one user. A page of a search ends within seconds, so they take turns.
func (v *pageRequest) beginRead() (end func(), err error) {
	ctx, cancel := context.WithTimeout(v.ctx, pageTimeout/3)
	defer cancel()
	leaveOwn, err := v.h.reads.Acquire(ctx, v.who.Client(), readersOf)
	if err != nil {
		return nil, errBusy
	}
	leaveAll, err := v.h.reads.Acquire(ctx, "all users", readers)
	if err != nil {
		leaveOwn()
		return nil, errBusy
	}
	return func() {
		leaveAll()
		leaveOwn()
	}, nil
}

// scanSlots is what all searches of a node share. Both queues are in the order of arrival.
type scanSlots struct {
	memory  *mempool.Account
	fetches *semaphore.Weighted // responses in memory; it has memory.Max bytes
	// processors has half of the node's. With their rests, searches take at most a quarter of its CPU time, or half of one processor.
	processors *semaphore.Weighted
}

func newScanSlots(memory *mempool.Account) scanSlots {
	return scanSlots{memory: memory, fetches: semaphore.NewWeighted(memory.Max()),
		processors: semaphore.NewWeighted(int64(max(1, runtime.GOMAXPROCS(0)/2)))}
}

// slotBytes is the most that a search holds during its turn: a response, and one decompressed batch.
const slotBytes = MaxResponseBytes + decompressedBytes

// slotWeight returns how much of fetches a search takes, so that as many run as fit the memory now, and at least one.
func (s scanSlots) slotWeight() int64 { return s.memory.Max() / max(1, s.memory.Limit()/slotBytes) }

// reader reads and decodes records of one topic, as the person who looks at the page. It implements [records.Cluster], and is
// not safe for concurrent use.
type reader struct {
	search.Scanner
	decoder
	topic *topicMetadata

	partition    int32 // that is being read
	slotWeight   int64 // 0 without a slot
	wasThrottled bool
	workingSince time.Time
}

func (v *pageRequest) newReader(t *topicMetadata, query search.Query) *reader {
	r := &reader{decoder: decoder{visit: v}, topic: t}
	r.Scanner = search.Scanner{Query: query, CodecOf: r.codecOf, Pause: r.rest,
		Limits: search.Limits{BatchBytes: decompressedBytes, HeaderBytes: headerBytes, JSONBytes: searchedJSONBytes}}
	return r
}

func (r *reader) rest() {
	if worked := time.Since(r.workingSince); worked > scanSlice {
		time.Sleep(min(worked, 20*scanSlice))
		r.workingSince = time.Now()
	}
}

// read passes the matches of a range to found, and returns the offset up to which it has searched.
func (r *reader) read(wanted records.Range, found func(*search.Record) error) (reached int64, err error) {
	defer fault.Recover(&err)
	defer r.releaseFetchSlot()
	r.partition, reached = wanted.Partition, wanted.Start
	options := records.ReadOptions{FixedEnd: true, Timeout: pageTimeout / 2, FetchBytes: fetchBytes, NoRetries: true, PassDeleted: true, MarksAborted: true}
	for err = errTurnOver; errors.Is(err, errTurnOver); wanted.Start = reached {
		err = records.ReadChunks(r.visit.ctx, r, []records.Range{wanted}, options, func(chunks []records.Chunk) (err error) {
			reached, err = r.scanTurn(chunks, found)
			return err
		})
	}
	switch {
	case errors.Is(err, kerr.TopicAuthorizationFailed):
		err = &deniedError{acl.Read, acl.Topic(wanted.Topic)}
	case errors.Is(err, context.DeadlineExceeded) && r.wasThrottled:
		err = errThrottled
	case interbroker.IsTooLarge(err):
		err = fmt.Errorf("the record batch at offset %d is larger than %s, which is too much for this page; %s prints it", reached,
			sizeText(MaxResponseBytes), suggest.Command("barnabas consume %s -p %d --offset %d --exit", wanted.Topic, r.partition, reached).Bare())
	}
	return reached, err
}

var errTurnOver = errors.New("the turn is over")

// scanTurn searches the chunks of one fetch, and charges the time to the person's quota.
func (r *reader) scanTurn(chunks []records.Chunk, found func(*search.Record) error) (reached int64, err error) {
	v := r.visit
	reached = chunks[0].Start
	if err := v.h.scans.processors.Acquire(v.ctx, 1); err != nil {
		return reached, err
	}
	began := time.Now()
	r.workingSince = began
	turn, cancel := context.WithTimeoutCause(v.ctx, maxTurn, errTurnOver)
	defer cancel()
	for i := 0; err == nil && i < len(chunks); i++ {
		if err = r.Scan(turn, &chunks[i], found); err == nil {
			reached = chunks[i].End
		} else if errors.Is(err, errTurnOver) {
			reached = r.Reached
		}
	}
	v.h.scans.processors.Release(1)
	r.releaseFetchSlot()
	interrupted := pace.Sleep(v.ctx, v.who.ChargeRequestTime(ClientID, time.Since(began)/2)) // without the rests
	return reached, cmp.Or(interrupted, err)
}

// Request responds to Metadata with what the page has looked up already.
func (r *reader) Request(context.Context, kmsg.Request) (kmsg.Response, error) {
	leader, err := r.topic.leader(r.partition)
	partitions := []kmsg.MetadataResponseTopicPartition{{Partition: r.partition, Leader: leader}}
	return &kmsg.MetadataResponse{Topics: []kmsg.MetadataResponseTopic{{Topic: &r.topic.name, Partitions: partitions}}}, err
}

// RequestBroker takes a slot for each Fetch. It waits for the end of a throttle without one, so that the quota of one person
// does not delay the searches of others.
func (r *reader) RequestBroker(ctx context.Context, id int32, req kmsg.Request) (kmsg.Response, error) {
	r.releaseFetchSlot()
	if _, isFetch := req.(*kmsg.FetchRequest); !isFetch {
		return r.visit.newOpsClient().RequestBroker(ctx, id, req)
	}
	conn := r.visit.connTo(id)
	conn.fetching.Lock()
	defer conn.fetching.Unlock()
	if pace.Sleep(ctx, time.Until(conn.throttledUntil)) != nil {
		return nil, cmp.Or(r.visit.ctx.Err(), errThrottled)
	}
	scans := r.visit.h.scans
	weight := scans.slotWeight()
	if err := scans.fetches.Acquire(ctx, weight); err != nil {
		return nil, err
	}
	r.slotWeight = weight
	scans.memory.Add(min(weight, slotBytes))
	req.SetVersion(11) // with the topic's name
	resp, err := sendRequest[*kmsg.FetchResponse](r.visit.cluster, id, req)
	if err == nil {
		r.wasThrottled = r.wasThrottled || resp.ThrottleMillis > 0
		conn.throttledUntil = time.Now().Add(time.Duration(resp.ThrottleMillis) * time.Millisecond)
	}
	return resp, err
}

var errThrottled = errors.New("your quota allows no more reads at the moment")

func (r *reader) releaseFetchSlot() {
	if r.slotWeight > 0 {
		r.visit.h.scans.memory.Add(-min(r.slotWeight, slotBytes))
		r.visit.h.scans.fetches.Release(r.slotWeight)
	}
	r.slotWeight = 0
}
