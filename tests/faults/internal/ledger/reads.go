package ledger

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"slices"
	"sync"
	"time"

	"github.com/barnabas-broker/barnabas/internal/testkit/peers"
	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/faults/internal/offsets"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const (
	readsTopic      = "reads"
	maxRequestPause = 200 * time.Millisecond // of each reader and each writer
	slowRead        = time.Second            // the next read does not wait longer for this one
)

// Reads moves end offsets and committed offsets, and reads them. It sends each request to every broker, whether that leads or not.
// The responses without an error must be linearizable. Apache Kafka does not promise that, and an unclean election breaks it.
type Reads struct {
	base
	c       *cluster.Cluster
	random  *rand.Rand
	began   time.Time
	stop    context.CancelFunc
	running sync.WaitGroup

	mu       sync.Mutex
	subjects []*subject
}

// subject is one offset that is written and read.
type subject struct {
	name    string
	queries []offsets.Query
	write   func(conn *peers.Conn, proposed int64) (value int64, err error)

	// Guarded by Reads.mu.
	register                           // with the reads since the last Check
	lastWrite, lastRead operation      // that have succeeded
	writeCount          int            // of acknowledged writes
	readCounts          map[string]int // of successful reads, by query
}

// NewReads returns a ledger for ListOffsets and OffsetFetch.
func NewReads(c *cluster.Cluster, random *rand.Rand) *Reads {
	l := &Reads{c: c, random: random, began: time.Now()}
	for partition := range int32(partitionCount) {
		tp, group := protocol.TopicPartition{Topic: readsTopic, Partition: partition}, fmt.Sprint(readsTopic, "-", partition)
		l.subjects = append(l.subjects, &subject{
			name: fmt.Sprintf("the end of %s-%d", readsTopic, partition), queries: offsets.EndQueries(tp),
			register: register{began: l.began, isEnd: true}, readCounts: map[string]int{},
			write: func(conn *peers.Conn, _ int64) (int64, error) { return offsets.Append(conn, tp, -1, "record") },
		}, &subject{
			name: "the offset of group " + group, queries: offsets.CommittedQueries(group, tp),
			register: register{began: l.began, initial: offsets.None}, readCounts: map[string]int{},
			write: func(conn *peers.Conn, offset int64) (int64, error) {
				return offset, offsets.Commit(conn, group, tp, offset)
			},
		})
	}
	return l
}

// Start implements [Ledger].
func (l *Reads) Start() error {
	if err := l.c.CreateTopic(readsTopic, partitionCount, nil); err != nil {
		return err
	}
	if err := l.c.WaitFor("the topic of committed offsets", func(ctx context.Context) error {
		return l.c.Admin.FindGroupCoordinators(ctx, readsTopic).Error()
	}); err != nil {
		return err
	}
	var ctx context.Context
	ctx, l.stop = context.WithCancel(l.c.Context())
	for _, n := range l.c.Nodes() {
		broker := &connectionPool{id: n.ID, address: n.Address(n.Port), idle: make(chan *peers.Conn, 32)}
		for _, s := range l.subjects {
			l.repeat(ctx, func(int) { l.write(ctx, s, broker) })
			l.repeat(ctx, func(turn int) { l.read(ctx, s, broker, s.queries[turn%len(s.queries)]) })
		}
	}
	return nil
}

// repeat starts a goroutine that calls send with random pauses, until ctx ends.
func (l *Reads) repeat(ctx context.Context, send func(turn int)) {
	random := rand.New(rand.NewSource(l.random.Int63()))
	l.running.Go(func() {
		for turn := 0; ctx.Err() == nil; turn++ {
			send(turn)
			time.Sleep(time.Duration(random.Int63n(int64(maxRequestPause))))
		}
	})
}

func (l *Reads) write(ctx context.Context, s *subject, broker *connectionPool) {
	broker.use(ctx, func(conn *peers.Conn) error {
		l.mu.Lock()
		i, o := len(s.writes), operation{sent: time.Since(l.began), returned: never, broker: broker.id}
		if !s.isEnd {
			o.value = int64(i)
		}
		s.writes = append(s.writes, o)
		l.mu.Unlock()

		value, err := s.write(conn, o.value)
		if err != nil {
			return err
		}
		o.value, o.returned = value, time.Since(l.began)
		l.mu.Lock()
		defer l.mu.Unlock()
		s.writes[i], s.lastWrite = o, o
		s.writeCount++
		return nil
	})
}

// read leaves a slow request running. So a paused broker resumes with requests that were sent after the writes of its successor.
func (l *Reads) read(ctx context.Context, s *subject, broker *connectionPool, query offsets.Query) {
	waiting, endWait := context.WithTimeout(ctx, slowRead)
	l.running.Go(func() {
		defer endWait()
		broker.use(ctx, func(conn *peers.Conn) error {
			sent := time.Since(l.began)
			value, err := query.Ask(conn)
			if err != nil {
				return err
			}
			o := operation{sent: sent, returned: time.Since(l.began), value: value, broker: broker.id, query: query.Name}
			l.mu.Lock()
			defer l.mu.Unlock()
			s.reads, s.lastRead = append(s.reads, o), o
			s.readCounts[query.Name]++
			return nil
		})
	})
	<-waiting.Done()
}

// LedBy counts the partitions and the groups whose last write this broker has acknowledged.
func (l *Reads) LedBy(n *cluster.Node) (partitions, groups int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.subjects {
		switch {
		case s.lastWrite.broker != n.ID:
		case s.isEnd:
			partitions++
		default:
			groups++
		}
	}
	return partitions, groups
}

// Silent implements [Ledger].
func (l *Reads) Silent(since time.Time) (silent string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, s := range l.subjects {
		if min(s.lastWrite.sent, s.lastRead.sent) <= since.Sub(l.began) {
			silent += s.name + "; "
		}
	}
	return silent
}

// Check implements [Ledger]. It checks the reads since its last call, because the memory of the search is quadratic in their number.
func (l *Reads) Check() (all error) {
	for _, s := range l.subjects {
		l.mu.Lock()
		history := s.register
		history.writes = slices.Clone(s.writes)
		s.reads = nil
		l.mu.Unlock()
		if err := history.check(); err != nil {
			all = errors.Join(all, fmt.Errorf("%s: %w", s.name, err))
		}
	}
	return all
}

// Finish implements [Ledger]. Brokers must not pass by rejecting reads. Reads are sent as often as writes, and each query
// must have succeeded at least half as often as that predicts.
func (l *Reads) Finish() error {
	l.stop()
	l.running.Wait()
	all := l.Check()
	for _, s := range l.subjects {
		for _, query := range s.queries {
			if got, want := s.readCounts[query.Name], s.writeCount/len(s.queries)/2; got < want {
				all = errors.Join(all, fmt.Errorf("%s: %s has succeeded %d times, and %d are required", s.name, query.Name, got, want))
			}
		}
	}
	return all
}

// Topics implements [Ledger].
func (l *Reads) Topics() map[string]int { return map[string]int{readsTopic: partitionCount} }

func (l *Reads) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	reads, writes := 0, 0
	for _, s := range l.subjects {
		writes += s.writeCount
		for _, count := range s.readCounts {
			reads += count
		}
	}
	return fmt.Sprintf("end offsets and committed offsets: %d reads and %d writes have succeeded", reads, writes)
}

// connectionPool has the connections to one broker.
type connectionPool struct {
	id      int32
	address string
	idle    chan *peers.Conn // a connection that does not fit is closed
}

// use calls send with a connection, unless the broker cannot be reached. The connection is closed at the latest when ctx ends.
func (p *connectionPool) use(ctx context.Context, send func(*peers.Conn) error) {
	var conn *peers.Conn
	select {
	case conn = <-p.idle:
	default:
		var err error
		if conn, err = peers.DialTimeout(p.address, readsTopic, slowRead); err != nil {
			return
		}
		context.AfterFunc(ctx, func() { conn.Close() })
	}
	err := send(conn)
	if _, isResponse := errors.AsType[protocol.ErrorCode](err); err == nil || isResponse {
		select {
		case p.idle <- conn:
			return
		default:
		}
	}
	conn.Close()
}
