package ledger

import (
	"context"
	"fmt"
	"math/rand"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

const (
	sharesGroup  = "shares"
	releaseEvery = 20 // every so many records is released when it first comes, so that the stored states have gaps
)

// Shares is a share group that reads the input. One member stays, and others come and go. What must hold:
//
//   - a record whose acceptance was acknowledged is not delivered again
//   - no record is skipped, and one that was released is delivered again
type Shares struct {
	base
	input *Input
	crowd crowd

	mu                    sync.Mutex
	records               map[sharedKey]*sharedRecord
	newest                time.Time // when an acceptance was last acknowledged
	deliveries, confirmed int
}

type sharedKey struct {
	partition int32
	offset    int64
}

// sharedRecord is a record that was delivered.
type sharedRecord struct {
	accepted  bool      // by a member; the broker may not have got that
	confirmed time.Time // when a broker first acknowledged it; zero before
}

// NewShares returns a ledger for a share group.
func NewShares(input *Input, random *rand.Rand) *Shares {
	return &Shares{input: input, crowd: crowd{random: random}, records: map[sharedKey]*sharedRecord{}}
}

// Start implements [Ledger].
func (l *Shares) Start() error {
	if err := configureGroup(l.input.c, sharesGroup, "share.auto.offset.reset", "earliest"); err != nil {
		return err
	}
	l.crowd.start(l.input.c.Context(), sharesGroup, l.member)
	return nil
}

// member reads and acknowledges until ctx ends, and leaves.
func (l *Shares) member(ctx context.Context, name string) {
	m := &shareMember{results: map[int32]bool{}}
	client, err := kgo.NewClient(l.input.c.ClientOptions(name, kgo.ShareGroup(sharesGroup), kgo.ConsumeTopics(words), kgo.FetchMaxWait(200*time.Millisecond),
		kgo.WithHooks(m), kgo.ShareAckCallback(m.acknowledged))...)
	if err != nil {
		panic(err) // options that do not fit together
	}
	defer client.Close()
	for ctx.Err() == nil {
		records := client.PollFetches(ctx).Records()
		asked := m.polled()
		accepted := l.deliver(records)
		// The results of this poll must not be mixed with those of the next, so the wait lasts as long as the member.
		if client.FlushAcks(ctx) != nil {
			return
		}
		l.confirm(name, accepted, m.takeResults(), asked)
		time.Sleep(pollPause)
	}
}

// deliver notes and acknowledges the records of one poll, and returns those that it has accepted.
func (l *Shares) deliver(records []*kgo.Record) (accepted []sharedKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, r := range records {
		l.deliveries++
		key := sharedKey{r.Partition, r.Offset}
		if l.records[key] == nil {
			l.records[key] = new(sharedRecord)
			if r.Offset%releaseEvery == 0 && r.DeliveryCount() == 1 {
				r.Ack(kgo.AckRelease)
				continue
			}
		}
		r.Ack(kgo.AckAccept)
		l.records[key].accepted, accepted = true, append(accepted, key)
	}
	return accepted
}

// confirm notes the acceptances that the brokers have acknowledged. The client fetches ahead, so a record may come out of
// it after another member has accepted it. That is a fault only if the fetch was sent later.
func (l *Shares) confirm(name string, accepted []sharedKey, succeeded map[int32]bool, asked time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, key := range accepted {
		switch r := l.records[key]; {
		case !succeeded[key.partition]:
		case r.confirmed.IsZero():
			l.confirmed++
			l.newest = time.Now()
			r.confirmed = l.newest
		case r.confirmed.Before(asked):
			l.input.c.Fail(fmt.Errorf("%s got offset %d of %s-%d, whose acceptance was acknowledged %v before it asked",
				name, key.offset, words, key.partition, asked.Sub(r.confirmed)))
		}
	}
}

// Silent implements [Ledger].
func (l *Shares) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest.After(since) {
		return ""
	}
	return sharesGroup + " "
}

// Finish implements [Ledger].
func (l *Shares) Finish() error {
	defer l.crowd.stop()
	return l.input.c.WaitFor("the share group", func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for partition, list := range l.input.records {
			for offset := range list {
				if r := l.records[sharedKey{int32(partition), int64(offset)}]; r == nil || !r.accepted {
					return fmt.Errorf("offset %d of %s-%d is not delivered (released before: %v)", offset, words, partition, r != nil)
				}
			}
		}
		return nil
	})
}

func (l *Shares) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("a share group: %d deliveries of %d records, %d acceptances acknowledged", l.deliveries, len(l.records), l.confirmed)
}

// shareMember is what the client of one member reports by its callbacks.
type shareMember struct {
	mu sync.Mutex
	// When the oldest ShareFetch was sent among those completed since the last poll, and among those before that poll. Zero
	// stands for none.
	asked, askedBefore time.Time
	results            map[int32]bool // by partition: all its acknowledgements have succeeded
}

// OnBrokerE2E implements kgo.HookBrokerE2E.
func (m *shareMember) OnBrokerE2E(_ kgo.BrokerMetadata, key int16, e kgo.BrokerE2E) {
	sent := time.Now().Add(-e.DurationE2E() - e.WriteWait)
	m.mu.Lock()
	defer m.mu.Unlock()
	if key == kmsg.ShareFetch.Int16() {
		m.asked = earlier(m.asked, sent)
	}
}

// polled returns a time before which the fetches of the poll that has just returned were not sent. A fetch may have been
// completed just before the previous poll, and too late for it.
func (m *shareMember) polled() time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	asked := earlier(m.asked, m.askedBefore)
	m.asked, m.askedBefore = time.Time{}, m.asked
	return asked
}

// earlier returns the earlier of two times, of which a zero one does not count.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || (!b.IsZero() && b.Before(a)) {
		return b
	}
	return a
}

func (m *shareMember) acknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, r := range results {
		before, known := m.results[r.Partition]
		m.results[r.Partition] = r.Err == nil && (before || !known)
	}
}

func (m *shareMember) takeResults() map[int32]bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	results := m.results
	m.results = map[int32]bool{}
	return results
}
