package ledger

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const compacted = "compacted"

// Compacted is a topic that is compacted all the time. Of each key, the newest acknowledged record or a later one must be there.
type Compacted struct {
	base
	c      *cluster.Cluster
	client *kgo.Client

	stop    context.CancelFunc
	writing sync.WaitGroup

	mu     sync.Mutex
	newest [partitionCount]map[uint32]placed // by key
	acked  time.Time
}

type placed struct {
	id     id
	offset int64
}

// NewCompacted returns a ledger for a compacted topic.
func NewCompacted(c *cluster.Cluster) *Compacted { return &Compacted{c: c} }

// Start implements [Ledger].
func (l *Compacted) Start() (err error) {
	if err := l.c.CreateTopic(compacted, partitionCount,
		map[string]*string{"cleanup.policy": kadm.StringPtr("compact"), "min.cleanable.dirty.ratio": kadm.StringPtr("0.01"),
			"segment.ms": kadm.StringPtr("5000")}); err != nil {
		return err
	}
	if l.client, err = kgo.NewClient(l.c.ClientOptions(compacted, kgo.DefaultProduceTopic(compacted))...); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	for partition := range int32(partitionCount) {
		l.newest[partition] = map[uint32]placed{}
		l.writing.Go(func() {
			for i := (id{}); ctx.Err() == nil; i.number++ {
				l.produce(partition, i)
				time.Sleep(10 * time.Millisecond)
			}
		})
	}
	return nil
}

func (l *Compacted) produce(partition int32, i id) {
	key := []byte(fmt.Sprint(i.key()))
	l.client.Produce(context.Background(), &kgo.Record{Partition: partition, Key: key, Value: i.value()}, func(r *kgo.Record, err error) {
		if err != nil {
			l.c.Fail(fmt.Errorf("produce to %s: %w", compacted, err))
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		l.acked = time.Now()
		if before, ok := l.newest[partition][i.key()]; !ok || before.offset < r.Offset {
			l.newest[partition][i.key()] = placed{i, r.Offset}
		}
	})
}

// Silent implements [Ledger].
func (l *Compacted) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acked.After(since) {
		return ""
	}
	return compacted
}

// Check implements [Ledger]: it reads the topic from its start up to the newest record of each key.
func (l *Compacted) Check() error {
	type place struct {
		partition int32
		key       uint32
	}
	missing := map[place]placed{}
	l.mu.Lock()
	for partition, newest := range l.newest {
		for key, p := range newest {
			missing[place{int32(partition), key}] = p
		}
	}
	l.mu.Unlock()
	return readTopics(l.c, []string{compacted}, func(r *kgo.Record) error {
		i, err := idOf(r)
		if err != nil {
			return err
		}
		at := place{r.Partition, i.key()}
		if want, ok := missing[at]; ok && r.Offset == want.offset && i != want.id {
			return fmt.Errorf("%s-%d: offset %d has record %v and was acknowledged for %v", compacted, r.Partition, r.Offset, i, want.id)
		} else if ok && r.Offset >= want.offset {
			delete(missing, at)
		}
		return nil
	}, func() string {
		for at, p := range missing {
			return fmt.Sprintf("the newest records of %d keys, of which one is %v at offset %d of %s-%d", len(missing), p.id, p.offset, compacted, at.partition)
		}
		return ""
	})
}

// Finish implements [Ledger].
func (l *Compacted) Finish() error {
	l.stop()
	l.writing.Wait()
	defer l.client.Close()
	if err := flush(l.client); err != nil {
		return err
	}
	return l.Check()
}

// ReadAgain implements [Ledger].
func (l *Compacted) ReadAgain() error { return l.Check() }

func (l *Compacted) String() string {
	highest := int64(0)
	for _, newest := range l.newest {
		for _, p := range newest {
			highest = max(highest, p.offset)
		}
	}
	return fmt.Sprintf("compacted: the newest record of each key was there; offsets up to %d", highest)
}
