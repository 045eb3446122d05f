package ledger

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	partitionCount = 3
	keptRecords    = 500 // that are never deleted by DeleteRecords
	retainedBytes  = 1 << 19
	// retainedCount is how many records retention leaves at least. They are some thousand, but the newest may not be acknowledged yet.
	retainedCount = retainedBytes / 1000
)

// topic is one way to write, and what becomes of the records.
type topic struct {
	name       string
	idempotent bool
	acks       kgo.Acks
	codec      kgo.CompressionCodec
	config     map[string]*string
	deletes    bool
	tracks     []*track // by partition
}

func allTopics() []*topic {
	all, plain := kgo.AllISRAcks(), kgo.NoCompression()
	return []*topic{
		{name: idempotent, idempotent: true, acks: all, codec: plain},
		{name: "compressed", idempotent: true, acks: all, codec: kgo.Lz4Compression()},
		{name: "plain", acks: all, codec: plain},
		{name: trimmed, idempotent: true, acks: all, codec: plain, deletes: true},
		{name: retained, idempotent: true, acks: all, codec: plain, deletes: true,
			config: map[string]*string{"retention.bytes": kadm.StringPtr(strconv.Itoa(retainedBytes))}},
	}
}

const (
	idempotent = "idempotent"
	trimmed    = "trimmed"  // by DeleteRecords, also inside a batch
	retained   = "retained" // for a while, by retention.bytes
	leaderAcks = "leader-acks"
)

// Records are numbered records in topics of several kinds. One reader reads all of them, and a consumer group some, all the time.
// What must hold:
//
//   - every acknowledged record is at the offset that it was acknowledged with, and is read in its order
//   - idempotent producers leave no duplicates, also those that began in the middle
//   - DeleteRecords and retention delete no more than they may
//   - the group has skipped nothing
//   - what was read once is read again at the end: nothing was read that was not committed
type Records struct {
	c      *cluster.Cluster
	rate   int // records per second and partition
	topics []*topic
	random *rand.Rand

	clients            []*kgo.Client // of producers
	producing, reading context.Context
	stopProducing      context.CancelFunc
	stopReading        context.CancelFunc
	producers, readers sync.WaitGroup
}

// NewRecords returns a ledger for records. With onlyLeaderAcks all are written with acks=1; else those of one topic are if there is only one broker.
func NewRecords(c *cluster.Cluster, rate int, onlyLeaderAcks bool, random *rand.Rand) *Records {
	l := &Records{c: c, rate: rate, random: random, topics: allTopics()}
	byLeader := &topic{name: leaderAcks, acks: kgo.LeaderAck(), codec: kgo.NoCompression()}
	if onlyLeaderAcks {
		l.topics = []*topic{byLeader}
	} else if len(c.Nodes()) == 1 {
		l.topics = append(l.topics, byLeader)
	}
	l.producing, l.stopProducing = context.WithCancel(c.Context())
	l.reading, l.stopReading = context.WithCancel(c.Context())
	return l
}

// newTracks returns a track for each partition of the topic.
func (t *topic) newTracks() (tracks []*track) {
	for partition := range partitionCount {
		tracks = append(tracks, newTrack(fmt.Sprintf("%s-%d", t.name, partition), t.idempotent, t.deletes))
	}
	return tracks
}

func (l *Records) each(f func(*track)) {
	for _, topic := range l.topics {
		for _, t := range topic.tracks {
			f(t)
		}
	}
}

// note reports an error to the cluster.
func (l *Records) note(err error) {
	if err != nil {
		l.c.Fail(err)
	}
}

// Start implements [Ledger].
func (l *Records) Start() error {
	byName := map[string]*topic{}
	for _, t := range l.topics {
		t.tracks, byName[t.name] = t.newTracks(), t
		if err := l.c.CreateTopic(t.name, partitionCount, t.config); err != nil {
			return err
		}
	}
	for _, t := range l.topics {
		client, err := l.newProducer(t)
		if err != nil {
			return err
		}
		l.clients = append(l.clients, client)
		l.produce(l.producing, &l.producers, client, t, 0)
	}
	if l.topics[0].idempotent {
		l.producers.Go(func() { l.note(l.bearProducers(l.topics[0])) })
	}
	own := rand.New(rand.NewSource(l.random.Int63()))
	l.producers.Go(func() { l.maintain(own) })

	reader, err := l.newReader("reader", kgo.ConsumeTopics(l.names()...))
	if err != nil {
		return err
	}
	l.read(reader, func(r *kgo.Record) error { return byName[r.Topic].tracks[r.Partition].read(r) })
	for member := range 2 {
		client, err := l.newReader(fmt.Sprint("member-", member), kgo.ConsumerGroup("readers"),
			kgo.ConsumeTopics(slices.Collect(maps.Keys(l.Topics()))...), kgo.BlockRebalanceOnPoll(), kgo.AutoCommitInterval(time.Second))
		if err != nil {
			return err
		}
		l.read(client, func(r *kgo.Record) error { return byName[r.Topic].tracks[r.Partition].groupRead(r.Offset) })
	}
	return nil
}

func (l *Records) names() (names []string) {
	for _, t := range l.topics {
		names = append(names, t.name)
	}
	return names
}

func (l *Records) newProducer(t *topic) (*kgo.Client, error) {
	options := []kgo.Opt{kgo.DefaultProduceTopic(t.name), kgo.RequiredAcks(t.acks),
		kgo.ProducerBatchCompression(t.codec), kgo.ProducerLinger(5 * time.Millisecond),
		kgo.ProducerBatchMaxBytes(16 << 10), kgo.MaxBufferedRecords(1 << 20)}
	if !t.idempotent {
		options = append(options, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(1))
	} else if len(l.c.Nodes()) == 1 {
		// A producer that lost its state on the broker has to fail, not to begin anew.
		options = append(options, kgo.StopProducerOnDataLossDetected())
	}
	return kgo.NewClient(l.c.ClientOptions("producer-"+t.name, options...)...)
}

func (l *Records) newReader(name string, options ...kgo.Opt) (*kgo.Client, error) {
	return kgo.NewClient(l.c.ClientOptions(name, append(options, kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()))...)...)
}

// produce writes to all partitions of a topic at the rate wanted, and what is late as fast as it can, until ctx ends.
func (l *Records) produce(ctx context.Context, group *sync.WaitGroup, client *kgo.Client, topic *topic, producer uint32) {
	for partition, t := range topic.tracks {
		group.Go(func() {
			ticker := time.NewTicker(50 * time.Millisecond) // so that a batch has several records
			defer ticker.Stop()
			i := id{producer: producer}
			for began := time.Now(); ; {
				select {
				case <-ctx.Done():
					return
				case <-ticker.C:
				}
				for due := int64(time.Since(began).Seconds() * float64(l.rate)); i.number < due; i.number++ {
					client.Produce(context.Background(), &kgo.Record{Partition: int32(partition), Value: i.value()}, func(r *kgo.Record, err error) {
						if err != nil {
							l.note(fmt.Errorf("produce to %s: %w", t.name, err))
							return
						}
						sent, _ := idOf(r)
						l.note(t.acknowledged(sent, r.Offset))
					})
				}
			}
		})
	}
}

// bearProducers has new producers begin all the time. None may get an id that another has.
func (l *Records) bearProducers(topic *topic) error {
	for producer := uint32(1); l.producing.Err() == nil; producer++ {
		client, err := l.newProducer(topic)
		if err != nil {
			return err
		}
		life, end := context.WithTimeout(l.producing, 5*time.Second)
		var writing sync.WaitGroup
		l.produce(life, &writing, client, topic, producer)
		writing.Wait()
		end()
		if err := flush(client); err != nil {
			return err
		}
		client.Close()
	}
	return nil
}

// maintain deletes records and moves partitions between data directories. Whether a request succeeds does not matter.
func (l *Records) maintain(random *rand.Rand) {
	for l.producing.Err() == nil {
		ctx, cancel := context.WithTimeout(l.producing, 3*time.Second)
		if nodes := l.c.Nodes(); len(nodes[0].Disks) > 1 {
			var moves kadm.AlterReplicaLogDirsReq
			var moved kadm.TopicsSet
			moved.Add(l.topics[random.Intn(len(l.topics))].name, int32(random.Intn(partitionCount)))
			moves.Add(nodes[random.Intn(len(nodes))].Disks[random.Intn(len(nodes[0].Disks))].Dir, moved)
			l.c.Admin.AlterAllReplicaLogDirs(ctx, moves)
		}
		for _, t := range l.topics {
			var below kadm.Offsets
			for partition, track := range t.tracks {
				track.mu.Lock()
				if to := track.highest - keptRecords - int64(random.Intn(keptRecords)); t.name == trimmed && to > track.deletable {
					track.deletable = to
					below.AddOffset(t.name, int32(partition), to, -1)
				}
				track.mu.Unlock()
			}
			if len(below) > 0 {
				l.c.Admin.DeleteRecords(ctx, below)
			}
		}
		cancel()
		time.Sleep(time.Duration(random.Intn(1000)) * time.Millisecond)
	}
}

// read gives what a client reads to take, until the reading ends.
func (l *Records) read(client *kgo.Client, take func(*kgo.Record) error) {
	l.readers.Go(func() {
		for l.reading.Err() == nil {
			client.PollFetches(l.reading).EachRecord(func(r *kgo.Record) { l.note(take(r)) })
			client.AllowRebalance()
		}
		client.CloseAllowingRebalance()
	})
}

// Silent implements [Ledger].
func (l *Records) Silent(since time.Time) (silent string) {
	l.each(func(t *track) {
		t.mu.Lock()
		defer t.mu.Unlock()
		if !t.newest.After(since) {
			silent += t.name + " "
		}
	})
	return silent
}

// Check implements [Ledger]: the reader reaches the last acknowledged record, and each partition has a valid start offset.
func (l *Records) Check() error {
	marks := map[*track]int64{}
	l.each(func(t *track) { marks[t] = t.mark() })
	if err := l.c.WaitFor("the reader", func(context.Context) error {
		behind := ""
		for t, mark := range marks {
			behind += t.behind(mark)
		}
		if behind != "" {
			return errors.New("it lacks " + behind)
		}
		return nil
	}); err != nil {
		return err
	}
	return l.c.WaitFor("the starts of the partitions", func(ctx context.Context) error {
		starts, err := l.c.Admin.ListStartOffsets(ctx, l.names()...)
		if err != nil {
			return err
		}
		for _, topic := range l.topics {
			for partition, t := range topic.tracks {
				start, ok := starts.Lookup(topic.name, int32(partition))
				if !ok || start.Err != nil {
					return errors.Join(start.Err, fmt.Errorf("%s has no start", t.name))
				}
				t.mu.Lock()
				if start.Offset > t.limit() {
					defer l.note(fmt.Errorf("%s begins at offset %d, and records below %d may be deleted", t.name, start.Offset, t.limit()))
				}
				t.mu.Unlock()
			}
		}
		return nil
	})
}

// Finish implements [Ledger].
func (l *Records) Finish() error {
	l.stopProducing()
	l.producers.Wait()
	for _, client := range l.clients {
		if err := flush(client); err != nil {
			return errors.Join(err, l.c.Err())
		}
		client.Close()
	}
	if err := l.Check(); err != nil {
		return err
	}
	err := l.c.WaitFor("the group", func(context.Context) error {
		behind := ""
		l.each(func(t *track) {
			t.mu.Lock()
			defer t.mu.Unlock()
			if t.group < t.highest && !t.deletes {
				behind += fmt.Sprintf("%s: it is at offset %d of %d; ", t.name, t.group, t.highest)
			}
		})
		if behind != "" {
			return errors.New(behind)
		}
		return nil
	})
	l.stopReading()
	l.readers.Wait()
	l.each(func(t *track) {
		if err == nil && len(t.unread) > 0 {
			err = fmt.Errorf("%s: %d acknowledged records were not read", t.name, len(t.unread))
		}
	})
	return err
}

// ReadAgain implements [Ledger].
func (l *Records) ReadAgain() error {
	again, byName := map[string][]*track{}, map[string]*topic{}
	for _, t := range l.topics {
		again[t.name], byName[t.name] = t.newTracks(), t
		for partition, track := range again[t.name] {
			track.deletable = t.tracks[partition].limit()
		}
	}
	err := readTopics(l.c, l.names(), func(r *kgo.Record) error {
		t := again[r.Topic][r.Partition]
		if r.Offset < byName[r.Topic].tracks[r.Partition].position {
			return t.read(r)
		}
		return nil
	}, func() (left string) {
		for _, topic := range l.topics {
			for partition, t := range topic.tracks {
				left += again[topic.name][partition].behind(t.position)
			}
		}
		return left
	})
	for _, topic := range l.topics {
		for partition, t := range topic.tracks {
			if err == nil {
				err = t.same(again[topic.name][partition])
			}
		}
	}
	if err != nil {
		return fmt.Errorf("read again: %w", err)
	}
	return nil
}

// Topics implements [Ledger]. The group reads these too.
func (l *Records) Topics() map[string]int {
	topics := map[string]int{}
	for _, t := range l.topics {
		if !t.deletes { // replicas delete at their own times
			topics[t.name] = partitionCount
		}
	}
	return topics
}

func (l *Records) String() string {
	count := int64(0)
	l.each(func(t *track) {
		t.mu.Lock()
		defer t.mu.Unlock()
		count += t.acked
	})
	return fmt.Sprintf("%d records acknowledged", count)
}
