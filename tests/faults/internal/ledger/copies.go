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
	memberCount = 2
	copyAborts  = 20 // every so many transactions is aborted, and its input read again
)

// Copies is a group that copies the input in transactions, partition by partition, and whose members crash. The copy equals the input.
type Copies struct {
	base
	input    *Input
	protocol string
	random   *rand.Rand

	copying, calm                    context.Context // members crash until calm is over
	stopCopying, endCrashes          context.CancelFunc
	members                          sync.WaitGroup
	commits, aborts, crashes, errors atomic.Int64
	newest                           atomic.Int64 // when a transaction was last committed, in Unix nanoseconds
}

// NewCopies returns a ledger for a group of the classic or the consumer protocol.
func NewCopies(input *Input, protocol string, random *rand.Rand) *Copies {
	return &Copies{input: input, protocol: protocol, random: random}
}

func (l *Copies) topic() string { return "copied-" + l.protocol }

// Start implements [Ledger].
func (l *Copies) Start() error {
	if err := l.input.c.CreateTopic(l.topic(), partitionCount, nil); err != nil {
		return err
	}
	l.copying, l.stopCopying = context.WithCancel(l.input.c.Context())
	l.calm, l.endCrashes = context.WithCancel(l.input.c.Context())
	if l.input.c.Planned {
		l.endCrashes()
	}
	for i := range memberCount {
		own := rand.New(rand.NewSource(l.random.Int63()))
		l.members.Go(func() {
			for l.copying.Err() == nil {
				l.member(i, own)
			}
		})
	}
	return nil
}

// Silent implements [Ledger]. Members that crash may be silent for long.
func (l *Copies) Silent(since time.Time) string {
	if !l.input.c.Planned || l.newest.Load() > since.UnixNano() {
		return ""
	}
	return l.topic() + " "
}

// Finish implements [Ledger].
func (l *Copies) Finish() error {
	l.endCrashes()
	defer l.members.Wait()
	defer l.stopCopying()
	return l.input.compareCopy(l.topic())
}

// ReadAgain implements [Ledger].
func (l *Copies) ReadAgain() error { return l.input.compareCopy(l.topic()) }

// member copies until it crashes or gets an error.
func (l *Copies) member(number int, random *rand.Rand) {
	connections := new(cluster.Connections)
	id := fmt.Sprintf("%s-%d", l.topic(), number)
	options := l.input.c.ClientOptions(id, l.input.c.Dialer(connections), kgo.TransactionalID(id), kgo.ConsumerGroup(l.topic()),
		kgo.ConsumeTopics(words), kgo.FetchIsolationLevel(kgo.ReadCommitted()), kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()),
		kgo.SessionTimeout(6*time.Second), kgo.HeartbeatInterval(time.Second), kgo.DefaultProduceTopic(l.topic()), kgo.ProducerLinger(0))
	if l.protocol == "consumer" {
		options = append(options, kgo.ServerSideBalancer())
	}
	session, err := kgo.NewGroupTransactSession(options...)
	if err != nil {
		panic(err) // options that do not fit together
	}
	crash := time.AfterFunc(time.Duration(random.Int63n(int64(30*time.Second))), func() {
		if l.calm.Err() == nil {
			l.crashes.Add(1)
			connections.Crash(session.Client())
		}
	})
	for l.copying.Err() == nil && l.one(session, random.Intn(copyAborts) != 0) == nil {
		l.input.c.Pace()
	}
	crash.Stop()
	connections.Crash(session.Client())
}

// one copies what one poll brings.
func (l *Copies) one(session *kgo.GroupTransactSession, commit bool) error {
	polling, cancel := context.WithTimeout(l.copying, 10*time.Second)
	defer cancel()
	fetches := session.PollFetches(polling)
	if err := fetches.Err0(); (err != nil && !errors.Is(err, context.DeadlineExceeded)) || fetches.IsClientClosed() {
		return err
	}
	if fetches.NumRecords() == 0 {
		return nil
	}
	if err := session.Begin(); err != nil {
		return err
	}
	failure := kgo.AbortingFirstErrPromise(session.Client())
	fetches.EachRecord(func(r *kgo.Record) {
		session.Produce(context.Background(), &kgo.Record{Partition: r.Partition, Value: r.Value}, failure.Promise())
	})
	if failure.Err() != nil {
		commit = false
	}
	ending, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	done, err := session.End(ending, kgo.TransactionEndTry(commit))
	switch {
	case err != nil:
		l.errors.Add(1)
	case done:
		l.commits.Add(1)
		l.newest.Store(time.Now().UnixNano())
	default:
		l.aborts.Add(1)
	}
	return err
}

// Topics implements [Ledger].
func (l *Copies) Topics() map[string]int { return map[string]int{l.topic(): partitionCount} }

func (l *Copies) String() string {
	return fmt.Sprintf("copied by a %s group: %d transactions committed, %d aborted, %d errors, %d crashes of members",
		l.protocol, l.commits.Load(), l.aborts.Load(), l.errors.Load(), l.crashes.Load())
}
