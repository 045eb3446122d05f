package ledger

import (
	"context"
	"encoding/binary"
	"fmt"
	"math/rand"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	transactional = "transactional"
	abortEvery    = 5
	crashEvery    = 200 // transactions, about
)

// What became of a transaction.
const (
	notCommitted int32 = iota // its client has not asked for that: no reader may see it
	asked                     // to commit, without a response: all of it or nothing
	committed
)

// transaction is one transaction of one producer, with what readers have seen of it.
type transaction struct {
	state atomic.Int32
	seen  [partitionCount]uint8
}

// recordsOf is how many records a transaction has in each partition.
func recordsOf(number int) int { return 1 + number%3 }

// Transactions are short ones on all partitions of a topic, whose clients crash now and then. What must hold for readers of committed
// records: they see nothing of a transaction that was aborted, or before it was to be committed; of the others they see all or nothing,
// once and in order. No transaction stays open.
type Transactions struct {
	c      *cluster.Cluster
	random *rand.Rand

	stopProducing     context.CancelFunc
	reading           context.Context
	stopReading       context.CancelFunc
	finished          atomic.Bool
	reader, running   sync.WaitGroup
	mu                sync.Mutex
	producers         [][]*transaction
	newest            time.Time // when one ended
	count, aborted    int       // committed and aborted ones
	crashes, failures int       // failures are transactions that ended with an error, because a broker was offline
}

// NewTransactions returns a ledger for the transactions of some producers.
func NewTransactions(c *cluster.Cluster, producers int, random *rand.Rand) *Transactions {
	return &Transactions{c: c, random: random, producers: make([][]*transaction, producers)}
}

// Count returns how many transactions have ended.
func (l *Transactions) Count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.count
}

// Start implements [Ledger].
func (l *Transactions) Start() error {
	if err := l.c.CreateTopic(transactional, partitionCount, nil); err != nil {
		return err
	}
	l.reading, l.stopReading = context.WithCancel(l.c.Context())
	l.reader.Go(func() {
		if err := l.read(l.reading, func() bool { return l.finished.Load() && l.lastSeen() }); err != nil {
			l.c.Fail(fmt.Errorf("the last transactions cannot be read: %w", err))
		}
	})
	var producing context.Context
	producing, l.stopProducing = context.WithCancel(l.c.Context())
	for producer := range l.producers {
		own := rand.New(rand.NewSource(l.random.Int63()))
		l.running.Go(func() { l.produce(producing, producer, own) })
	}
	return nil
}

// Silent implements [Ledger].
func (l *Transactions) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest.After(since) {
		return ""
	}
	return transactional
}

func (l *Transactions) begin(producer int) (number int, tx *transaction) {
	l.mu.Lock()
	defer l.mu.Unlock()
	tx = new(transaction)
	l.producers[producer] = append(l.producers[producer], tx)
	return len(l.producers[producer]) - 1, tx
}

func (l *Transactions) open(id string, timeout time.Duration, more ...kgo.Opt) (*kgo.Client, *cluster.Connections) {
	connections := new(cluster.Connections)
	client, err := kgo.NewClient(l.c.ClientOptions(id, append(more, l.c.Dialer(connections), kgo.TransactionalID(id), kgo.DefaultProduceTopic(transactional),
		kgo.TransactionTimeout(timeout), kgo.ProducerLinger(0))...)...)
	if err != nil {
		panic(err) // options that do not fit together
	}
	return client, connections
}

func (l *Transactions) openProducer(producer int) (*kgo.Client, *cluster.Connections) {
	var options []kgo.Opt
	if producer%2 == 1 { // before KIP-890
		options = append(options, kgo.MaxVersions(kversion.V3_8_0()))
	}
	return l.open(fmt.Sprint("producer-", producer), time.Minute, options...)
}

// abandon leaves a transaction open whose transactional id is not used again, so that only its timeout can end it.
func (l *Transactions) abandon(producer int) {
	number, _ := l.begin(producer)
	client, connections := l.open(fmt.Sprintf("abandoned-%d-%d", producer, number), 3*time.Second)
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	defer context.AfterFunc(ctx, func() { connections.Crash(client) })()
	if err := client.BeginTransaction(); err == nil {
		client.ProduceSync(ctx, transactionRecords(producer, number)...)
	}
	connections.Crash(client)
}

// produce runs one transaction after the other until ctx ends. Now and then the client crashes in the middle of one, or
// is taken for dead and goes on beside its successor.
func (l *Transactions) produce(ctx context.Context, producer int, random *rand.Rand) {
	var old sync.WaitGroup
	defer old.Wait()
	for ctx.Err() == nil {
		client, connections := l.openProducer(producer)
		for ctx.Err() == nil {
			l.c.Pace()
			commit, crashes := random.Intn(abortEvery) != 0, random.Intn(crashEvery) == 0
			if !crashes {
				if l.one(client, connections, producer, commit) != nil {
					break
				}
				continue
			}
			l.mu.Lock()
			l.crashes++
			l.mu.Unlock()
			if random.Intn(20) == 0 {
				l.abandon(producer)
			}
			delay := time.Duration(random.Int63n(int64(20 * time.Millisecond)))
			if random.Intn(2) == 0 {
				old.Go(func() { // a zombie
					for l.one(client, connections, producer, commit) == nil && ctx.Err() == nil {
					}
					client.Close()
				})
				time.Sleep(delay)
			} else {
				time.AfterFunc(delay, func() { connections.Crash(client) })
				l.one(client, connections, producer, commit)
				time.Sleep(delay)
			}
			break
		}
		old.Go(client.Close)
	}
}

// one runs one transaction. A client that is stuck in it crashes.
func (l *Transactions) one(client *kgo.Client, connections *cluster.Connections, producer int, commit bool) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	defer context.AfterFunc(ctx, func() { connections.Crash(client) })() // kgo waits longer than ctx for what may have been written
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		switch {
		case err != nil:
			l.failures++
			return
		case !commit:
			l.aborted++
		}
		l.count++
		l.newest = time.Now()
	}()
	if err := client.BeginTransaction(); err != nil {
		return err
	}
	// The number is taken when the client has its epoch. Until then its predecessor can still commit, with higher numbers.
	number, tx := l.begin(producer)
	if err := client.ProduceSync(ctx, transactionRecords(producer, number)...).FirstErr(); err != nil {
		return err
	}
	if commit {
		tx.state.Store(asked)
	}
	began := time.Now()
	if err := client.EndTransaction(ctx, kgo.TransactionEndTry(commit)); err != nil {
		return err
	}
	l.c.Waits.Note(fmt.Sprint("producer-", producer), "the end of a transaction", began)
	if commit {
		tx.state.Store(committed)
	}
	return nil
}

func transactionRecords(producer, number int) (list []*kgo.Record) {
	value := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(producer)), uint32(number))
	for partition := range int32(partitionCount) {
		for range recordsOf(number) {
			list = append(list, &kgo.Record{Partition: partition, Value: value})
		}
	}
	return list
}

// read reads committed records from the start until done says that all is read.
func (l *Transactions) read(ctx context.Context, done func() bool) error {
	client, err := kgo.NewClient(l.c.ClientOptions("reader-"+transactional, kgo.ConsumeTopics(transactional), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.FetchMaxWait(500*time.Millisecond))...)
	if err != nil {
		return err
	}
	defer client.Close()
	last := make([][partitionCount]uint32, len(l.producers))
	for !done() {
		polling, cancel := context.WithTimeout(ctx, time.Second)
		fetches := client.PollFetches(polling)
		cancel()
		if ctx.Err() != nil {
			return ctx.Err()
		}
		fetches.EachRecord(func(r *kgo.Record) {
			producer, number := binary.BigEndian.Uint32(r.Value), binary.BigEndian.Uint32(r.Value[4:])
			l.mu.Lock()
			tx := l.producers[producer][number]
			l.mu.Unlock()
			name := fmt.Sprintf("offset %d of %s-%d: transaction %d of producer %d", r.Offset, transactional, r.Partition, number, producer)
			if tx.state.Load() == notCommitted {
				l.c.Fail(fmt.Errorf("%s can be read and was not to be committed", name))
			}
			if number < last[producer][r.Partition] {
				l.c.Fail(fmt.Errorf("%s comes after %d", name, last[producer][r.Partition]))
			}
			last[producer][r.Partition] = number
			tx.seen[r.Partition]++
			if int(tx.seen[r.Partition]) > recordsOf(int(number)) {
				l.c.Fail(fmt.Errorf("%s can be read twice", name))
			}
		})
	}
	return nil
}

// Check implements [Ledger]: readers of committed records get on.
func (l *Transactions) Check() error { return l.c.Err() }

// Finish implements [Ledger]. A last transaction of each producer ends what is open.
func (l *Transactions) Finish() error {
	l.stopProducing()
	l.running.Wait()
	for producer := range l.producers {
		if err := l.c.WaitFor(fmt.Sprint("the last transaction of producer ", producer), func(context.Context) error {
			client, connections := l.openProducer(producer)
			defer client.Close()
			return l.one(client, connections, producer, true)
		}); err != nil {
			return err
		}
	}
	l.finished.Store(true)
	late := time.AfterFunc(cluster.WaitTimeout, l.stopReading)
	l.reader.Wait()
	late.Stop()
	l.check()
	return l.c.Err()
}

// ReadAgain implements [Ledger].
func (l *Transactions) ReadAgain() error {
	for _, list := range l.producers {
		for _, tx := range list {
			clear(tx.seen[:])
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), cluster.WaitTimeout)
	defer cancel()
	if err := l.read(ctx, l.lastSeen); err != nil {
		return fmt.Errorf("the transactions cannot be read again: %w", err)
	}
	l.check()
	return l.c.Err()
}

// lastSeen says whether the last transaction of each producer has been read.
func (l *Transactions) lastSeen() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, list := range l.producers {
		tx, count := list[len(list)-1], recordsOf(len(list)-1)
		for _, seen := range tx.seen {
			if int(seen) < count {
				return false
			}
		}
	}
	return true
}

// check compares what was read with the responses that the producers received.
func (l *Transactions) check() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for producer, list := range l.producers {
		for number, tx := range list {
			state, first := tx.state.Load(), tx.seen[0]
			for partition, seen := range tx.seen {
				if seen != first || (seen != 0 && int(seen) != recordsOf(number)) || (seen == 0 && state == committed) {
					l.c.Fail(fmt.Errorf("transaction %d of producer %d, state %d: %d of %d records can be read in partition %d, %d in partition 0",
						number, producer, state, seen, recordsOf(number), partition, first))
				}
			}
		}
	}
}

// Topics implements [Ledger].
func (l *Transactions) Topics() map[string]int { return map[string]int{transactional: partitionCount} }

func (l *Transactions) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("%d transactions, %d of them aborted, %d more were not finished; %d crashes of clients", l.count, l.aborted, l.failures, l.crashes)
}
