package ledger

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	history       = "history"
	historyStep   = 25 * time.Millisecond // between the timestamps of two records of a partition
	historyBatch  = 8                     // records
	historySample = 400                   // records that one reader reads
)

// History reads old records of a tiered topic during the faults. The bytes and the timestamp of a record follow from its offset.
// What must hold:
//
//   - each record is acknowledged with the next offset, so none is lost or written twice
//   - a search by time finds the exact offset
//   - a new reader gets the exact records from there on, and is never out of range
//
// It also creates other topics, and deletes each when it has a copy. The cluster checks in the end that their objects are gone.
type History struct {
	base
	c       *cluster.Cluster
	random  *rand.Rand
	began   time.Time
	client  *kgo.Client
	stop    context.CancelFunc
	running sync.WaitGroup

	ends                                [partitionCount]atomic.Int64 // of the acknowledged records
	searches, remoteRecords, topicsGone atomic.Int64
	remoteAtEnd                         int64
}

// NewHistory returns a ledger for a tiered cluster.
func NewHistory(c *cluster.Cluster, random *rand.Rand) *History {
	return &History{c: c, random: random}
}

func (l *History) record(partition int32, offset int64) *kgo.Record {
	sum := sha256.Sum256(fmt.Append(nil, partition, offset))
	return &kgo.Record{Topic: history, Partition: partition, Key: sum[:8], Value: bytes.Repeat(sum[:], 1+int(sum[0]%16)),
		Timestamp: l.began.Add(time.Duration(offset) * historyStep)}
}

// Start implements [Ledger].
func (l *History) Start() (err error) {
	if err := l.c.CreateTopic(history, partitionCount, map[string]*string{"local.retention.ms": new(fmt.Sprint(2 * l.c.Tiering.Milliseconds()))}); err != nil {
		return err
	}
	if l.client, err = kgo.NewClient(l.c.ClientOptions("producer-"+history,
		kgo.ProducerBatchCompression(kgo.NoCompression()), kgo.ProducerBatchMaxBytes(16<<10))...); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	l.began = time.Now().Truncate(time.Millisecond)
	l.running.Go(func() { l.produce(ctx) })
	for _, step := range []func(context.Context) error{l.readSample, l.deleteTopic} {
		l.running.Go(func() {
			for ; ctx.Err() == nil; time.Sleep(l.c.Tiering / 4) {
				if err := step(ctx); err != nil {
					l.c.Fail(err)
				}
			}
		})
	}
	return nil
}

func (l *History) produce(ctx context.Context) {
	for offset := int64(0); ctx.Err() == nil; offset++ {
		if offset%historyBatch == 0 {
			time.Sleep(time.Until(l.record(0, offset).Timestamp))
		}
		for partition := range int32(partitionCount) {
			l.client.Produce(context.Background(), l.record(partition, offset), func(r *kgo.Record, err error) {
				if err != nil || r.Offset != offset {
					l.c.Fail(errors.Join(fmt.Errorf("%s-%d: record %d is acknowledged with offset %d", history, partition, offset, r.Offset), err))
				}
				l.ends[partition].Store(offset + 1)
			})
		}
	}
}

// localStart returns the first offset on the leader's disk, or 0 if the leader does not respond.
func (l *History) localStart(ctx context.Context, partition int32) int64 {
	starts, _ := l.c.Admin.ListLocalLogStartOffsets(ctx, history)
	return max(0, starts[history][partition].Offset)
}

// readSample searches for a random record that has left the leader's disk, and reads from there. Every other sample crosses the
// border to the local part. A broker or a store that does not respond is no error.
func (l *History) readSample(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	partition := l.random.Int31n(partitionCount)
	localStart := l.localStart(ctx, partition)
	if localStart == 0 {
		return nil
	}
	next := l.random.Int63n(localStart)
	if l.random.Intn(2) == 0 {
		next = localStart - 1 - next%historySample
	}
	listed, _ := l.c.Admin.ListOffsetsAfterMilli(ctx, l.record(partition, next).Timestamp.UnixMilli()-1, history)
	if found, ok := listed.Lookup(history, partition); ok && found.Err == nil {
		l.searches.Add(1)
		if found.Offset != next {
			return fmt.Errorf("%s-%d: the search for the time of offset %d finds %d; the local start was %d", history, partition, next, found.Offset, localStart)
		}
	}
	client, err := kgo.NewClient(l.c.ClientOptions("reader-"+history, kgo.ConsumeResetOffset(kgo.NoResetOffset()),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{history: {partition: kgo.NewOffset().At(next)}}))...)
	if err != nil {
		return err
	}
	defer client.Close()
	for end := min(next+historySample, l.ends[partition].Load()); next < end && ctx.Err() == nil; {
		fetches := client.PollFetches(ctx)
		if err := fetches.Err(); errors.Is(err, kerr.OffsetOutOfRange) || errors.Is(err, kerr.UnknownServerError) || errors.Is(err, kerr.CorruptMessage) {
			return fmt.Errorf("%s-%d: read at offset %d: %w", history, partition, next, err)
		}
		for _, r := range fetches.Records() {
			if err := l.compare(r, next); err != nil {
				return err
			}
			next++
			if r.Offset < localStart {
				l.remoteRecords.Add(1)
			}
		}
	}
	return nil
}

func (l *History) compare(r *kgo.Record, offset int64) error {
	want := l.record(r.Partition, offset)
	if r.Offset != offset || !bytes.Equal(r.Key, want.Key) || !bytes.Equal(r.Value, want.Value) || !r.Timestamp.Equal(want.Timestamp) {
		return fmt.Errorf("%s-%d: record %d was expected, and offset %d was read with the time %v and the value %.40x",
			history, r.Partition, offset, r.Offset, r.Timestamp, r.Value)
	}
	return nil
}

// deleteTopic creates a topic, writes to it until it has a copy, and deletes it.
func (l *History) deleteTopic(running context.Context) error {
	name := fmt.Sprint("deleted-", l.topicsGone.Load())
	if err := l.c.CreateTopic(name, 1, nil); err != nil {
		return err
	}
	client, err := kgo.NewClient(l.c.ClientOptions("producer-" + name)...)
	if err != nil {
		return err
	}
	defer client.Close()
	for isCopied := false; !isCopied; time.Sleep(l.c.Tiering) {
		if running.Err() != nil {
			return nil
		}
		client.TryProduce(running, &kgo.Record{Topic: name}, nil)
		copied, _ := l.c.Admin.ListLatestRemoteOffsets(running, name)
		isCopied = copied[name][0].Offset > 0
	}
	return l.c.WaitFor("the deletion of "+name, func(ctx context.Context) error {
		if _, err := l.c.Admin.DeleteTopic(ctx, name); err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) {
			return err
		}
		l.topicsGone.Add(1)
		return nil
	})
}

// Check implements [Ledger]: records are still read from the store.
func (l *History) Check() error {
	before := l.remoteRecords.Load()
	return l.c.WaitFor("a read from the store, a search and a deleted topic", func(context.Context) error {
		if l.remoteRecords.Load() == before || l.searches.Load() == 0 || l.topicsGone.Load() == 0 {
			return errors.New(l.String())
		}
		return nil
	})
}

// Finish implements [Ledger].
func (l *History) Finish() error {
	l.stop()
	l.running.Wait()
	defer l.client.Close()
	return flush(l.client)
}

// ReadAgain implements [Ledger]. It first waits until all records have left the disks.
func (l *History) ReadAgain() error {
	lacking := func(offset func(partition int32) int64) (text string) {
		for partition := range int32(partitionCount) {
			if at, end := offset(partition), l.ends[partition].Load(); at != end {
				text += fmt.Sprintf("%s-%d from offset %d to %d; ", history, partition, at, end)
			}
		}
		return text
	}
	if err := l.c.WaitFor("the history to leave the disks", func(ctx context.Context) error {
		if local := lacking(func(partition int32) int64 { return l.localStart(ctx, partition) }); local != "" {
			return errors.New("they have " + local)
		}
		return nil
	}); err != nil {
		return err
	}
	var next [partitionCount]int64
	return readTopics(l.c, []string{history}, func(r *kgo.Record) error {
		next[r.Partition]++
		l.remoteAtEnd++
		return l.compare(r, next[r.Partition]-1)
	}, func() string { return lacking(func(partition int32) int64 { return next[partition] }) })
}

// Topics implements [Ledger].
func (l *History) Topics() map[string]int { return map[string]int{history: partitionCount} }

func (l *History) String() string {
	return fmt.Sprintf("history: %d records below the local start were read and compared during the faults, "+
		"and %d in the end; %d searches by time; %d topics with copies deleted",
		l.remoteRecords.Load(), l.remoteAtEnd, l.searches.Load(), l.topicsGone.Load())
}
