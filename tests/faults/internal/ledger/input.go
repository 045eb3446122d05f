package ledger

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	words     = "words"
	wordCount = 50 // different ones
)

// Input is a topic of words that applications read: [Copies], [Counts], [Librdkafka], [Members] and [Shares]. Each record is "WORD NUMBER".
type Input struct {
	base
	c      *cluster.Cluster
	rate   int // records a second
	random *rand.Rand

	client  *kgo.Client
	stop    context.CancelFunc
	writing sync.WaitGroup
	newest  atomic.Int64             // when a record was last acknowledged, in Unix nanoseconds
	records [partitionCount][]string // all values, once Finish has returned
}

// NewInput returns the input of applications. Its Finish comes before theirs.
func NewInput(c *cluster.Cluster, rate int, random *rand.Rand) *Input {
	return &Input{c: c, rate: rate, random: random}
}

// Start implements [Ledger].
func (in *Input) Start() (err error) {
	if err := in.c.CreateTopic(words, partitionCount, nil); err != nil {
		return err
	}
	if in.client, err = kgo.NewClient(in.c.ClientOptions(words, kgo.DefaultProduceTopic(words))...); err != nil {
		return err
	}
	var ctx context.Context
	ctx, in.stop = context.WithCancel(in.c.Context())
	in.writing.Go(func() {
		ticker := time.NewTicker(time.Second / time.Duration(in.rate))
		defer ticker.Stop()
		for n := 0; ctx.Err() == nil; n++ {
			<-ticker.C
			value := fmt.Sprintf("word-%d %d", in.random.Intn(wordCount), n)
			in.client.Produce(context.Background(), &kgo.Record{Partition: int32(n % partitionCount), Value: []byte(value)}, func(_ *kgo.Record, err error) {
				if err != nil {
					in.c.Fail(fmt.Errorf("write the input: %w", err))
				}
				in.newest.Store(time.Now().UnixNano())
			})
		}
	})
	return nil
}

// Silent implements [Ledger].
func (in *Input) Silent(since time.Time) string {
	if in.newest.Load() > since.UnixNano() {
		return ""
	}
	return words
}

// Finish implements [Ledger].
func (in *Input) Finish() error {
	in.stop()
	in.writing.Wait()
	defer in.client.Close()
	if err := flush(in.client); err != nil {
		return err
	}
	left := 0
	if err := in.c.WaitFor("the ends of the input", func(ctx context.Context) error {
		ends, err := in.c.Admin.ListEndOffsets(ctx, words)
		if err = errors.Join(err, ends.Error()); err != nil {
			return err
		}
		left = 0
		for _, end := range ends[words] {
			left += int(end.Offset)
		}
		return nil
	}); err != nil {
		return err
	}
	return readTopics(in.c, []string{words}, func(r *kgo.Record) error {
		in.records[r.Partition] = append(in.records[r.Partition], string(r.Value))
		left--
		return nil
	}, missing(&left))
}

// compareCopy compares the committed records of a topic with the input, after Finish.
func (in *Input) compareCopy(topic string) error {
	left := 0
	for _, list := range in.records {
		left += len(list)
	}
	var read [partitionCount]int
	return readTopics(in.c, []string{topic}, func(r *kgo.Record) error {
		list, i := in.records[r.Partition], read[r.Partition]
		read[r.Partition]++
		left--
		if i >= len(list) || list[i] != string(r.Value) {
			return fmt.Errorf("%s: record %d of partition %d, at offset %d, is %q, and the input has %q",
				topic, i, r.Partition, r.Offset, r.Value, list[min(i, len(list)):min(i+1, len(list))])
		}
		return nil
	}, missing(&left), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
}

// Topics implements [Ledger].
func (in *Input) Topics() map[string]int { return map[string]int{words: partitionCount} }

func (in *Input) String() string {
	count := 0
	for _, list := range in.records {
		count += len(list)
	}
	return fmt.Sprintf("%d records of input", count)
}

// missing says how many records are left to read.
func missing(left *int) func() string {
	return func() string {
		if *left <= 0 {
			return ""
		}
		return fmt.Sprint(*left, " records")
	}
}
