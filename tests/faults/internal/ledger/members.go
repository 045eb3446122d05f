package ledger

import (
	"context"
	"errors"
	"fmt"
	"math/rand"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/barnabas-broker/barnabas/protocol"
	"github.com/barnabas-broker/barnabas/tests/internal/cluster"
)

const membersGroup = "members"

// Members is a group of the consumer protocol (KIP-848) that reads the input and commits after each poll. One member stays,
// and others come and go. What must hold:
//
//   - a partition has one owner at a time
//   - committed offsets never go back: no member reads a record below them
//   - no record is skipped, and in the end all are committed
type Members struct {
	base
	input *Input
	crowd crowd

	mu                    sync.Mutex
	partitions            [partitionCount]memberPartition
	newest                time.Time // when a commit was last acknowledged
	commits, moves, fails int       // moves are assignments of a partition, fails are commits and memberships that ended with an error
}

type memberPartition struct {
	owner     string
	read      int64          // one past the highest offset that was read
	committed int64          // the newest offset that was acknowledged
	uncertain map[int64]bool // commits without a response: a broker that was frozen may apply them late
}

// NewMembers returns a ledger for a group of the consumer protocol.
func NewMembers(input *Input, random *rand.Rand) *Members {
	l := &Members{input: input, crowd: crowd{random: random}}
	for i := range l.partitions {
		l.partitions[i].uncertain = map[int64]bool{}
	}
	return l
}

// Start implements [Ledger].
func (l *Members) Start() error {
	// A member whose session expires loses its partitions before it knows of that. So the session is as long as by default.
	if err := configureGroup(l.input.c, membersGroup, "consumer.session.timeout.ms", "45000"); err != nil {
		return err
	}
	l.crowd.start(l.input.c.Context(), membersGroup, l.member)
	return nil
}

// member reads and commits until ctx ends, and leaves.
func (l *Members) member(ctx context.Context, name string) {
	c := l.input.c
	release := func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) {
		l.release(name, partitions[words])
	}
	client, err := kgo.NewClient(c.ClientOptions(name, kgo.ConsumerGroup(membersGroup), kgo.ServerSideBalancer(), kgo.ConsumeTopics(words),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(), kgo.BlockRebalanceOnPoll(), kgo.OnPartitionsRevoked(release),
		kgo.OnPartitionsLost(func(ctx context.Context, client *kgo.Client, partitions map[string][]int32) {
			release(ctx, client, partitions)
			l.mu.Lock()
			defer l.mu.Unlock()
			l.fails++
		}),
		kgo.OnPartitionsAssigned(func(_ context.Context, _ *kgo.Client, partitions map[string][]int32) { l.own(name, partitions[words]) }))...)
	if err != nil {
		panic(err) // options that do not fit together
	}
	defer client.CloseAllowingRebalance()
	for ctx.Err() == nil {
		if records := client.PollFetches(ctx).Records(); len(records) > 0 {
			next := l.read(name, records)
			committing, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			l.noteCommit(next, client.CommitRecords(committing, records...))
			cancel()
		}
		client.AllowRebalance()
		time.Sleep(pollPause)
	}
}

func (l *Members) own(name string, partitions []int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range partitions {
		p := &l.partitions[n]
		if p.owner != "" && p.owner != name {
			l.input.c.Fail(fmt.Errorf("%s gets %s-%d, which %s still has", name, words, n, p.owner))
		}
		p.owner = name
		l.moves++
	}
}

func (l *Members) release(name string, partitions []int32) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range partitions {
		if p := &l.partitions[n]; p.owner == name {
			p.owner = ""
		}
	}
}

// read checks the records of one poll, and returns the offsets to commit by partition.
func (l *Members) read(name string, records []*kgo.Record) map[int32]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	next := map[int32]int64{}
	for _, r := range records {
		p := &l.partitions[r.Partition]
		if r.Offset < p.committed && p.uncertain[r.Offset] {
			p.committed = r.Offset
		}
		if r.Offset < p.committed || r.Offset > p.read {
			l.input.c.Fail(fmt.Errorf("%s reads offset %d of %s-%d; the group has committed %d and read up to %d",
				name, r.Offset, words, r.Partition, p.committed, p.read))
		}
		p.read, next[r.Partition] = max(p.read, r.Offset+1), r.Offset+1
	}
	return next
}

func (l *Members) noteCommit(offsets map[int32]int64, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for n, offset := range offsets {
		if err == nil {
			l.partitions[n].committed = offset
		} else {
			l.partitions[n].uncertain[offset] = true
		}
	}
	if err != nil {
		l.fails++
		return
	}
	l.commits++
	l.newest = time.Now()
}

// Silent implements [Ledger].
func (l *Members) Silent(since time.Time) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.newest.After(since) {
		return ""
	}
	return membersGroup + " "
}

// Check implements [Ledger]: the group still has the consumer protocol, and the offsets that were acknowledged.
func (l *Members) Check() error {
	c := l.input.c
	l.mu.Lock()
	before := l.partitions
	l.mu.Unlock()
	return c.WaitFor("the offsets of the group "+membersGroup, func(ctx context.Context) error {
		described, err := c.Admin.DescribeConsumerGroups(ctx, membersGroup)
		if err = errors.Join(err, described.Error()); err != nil {
			return err
		}
		offsets, err := c.Admin.FetchOffsets(ctx, membersGroup)
		if err = errors.Join(err, offsets.Error()); err != nil {
			return err
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		for n, p := range before {
			if got, _ := offsets.Lookup(words, int32(n)); p.committed > 0 && got.At < p.committed && !p.uncertain[got.At] {
				c.Fail(fmt.Errorf("the group %s has offset %d of %s-%d, and %d was acknowledged", membersGroup, got.At, words, n, p.committed))
			}
		}
		return nil
	})
}

// Finish implements [Ledger].
func (l *Members) Finish() error {
	err := l.input.c.WaitFor("the group "+membersGroup, func(context.Context) error {
		l.mu.Lock()
		defer l.mu.Unlock()
		for n, p := range l.partitions {
			if end := int64(len(l.input.records[n])); p.committed != end && !p.uncertain[end] {
				return fmt.Errorf("%q has %s-%d, of whose %d records %d are committed", p.owner, words, n, end, p.committed)
			}
		}
		return nil
	})
	l.crowd.stop()
	if err != nil {
		return err
	}
	return l.Check()
}

// ReadAgain implements [Ledger].
func (l *Members) ReadAgain() error { return l.Check() }

func (l *Members) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("a group of the consumer protocol: %d commits, %d assignments of a partition, %d errors", l.commits, l.moves, l.fails)
}

// pollPause is the time between two polls of a member, so that a poll has several records.
const pollPause = 50 * time.Millisecond

// crowd runs the members of a group: one that stays, and one after the other for some seconds each.
type crowd struct {
	random  *rand.Rand
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// start runs members. The function member returns when its context has ended and it has left the group.
func (c *crowd) start(ctx context.Context, group string, member func(ctx context.Context, name string)) {
	ctx, c.cancel = context.WithCancel(ctx)
	c.running.Go(func() { member(ctx, group+"-0") })
	c.running.Go(func() {
		for n := 1; ctx.Err() == nil; n++ {
			life, end := context.WithTimeout(ctx, 3*time.Second+time.Duration(c.random.Int63n(int64(10*time.Second))))
			member(life, fmt.Sprint(group, "-", n))
			end()
		}
	})
}

func (c *crowd) stop() {
	c.cancel()
	c.running.Wait()
}

// configureGroup changes a setting of a group, and waits until all brokers have it.
func configureGroup(c *cluster.Cluster, group, key, value string) error {
	client, err := kgo.NewClient(c.ClientOptions(group)...)
	if err != nil {
		return err
	}
	defer client.Close()
	alter, describe := kmsg.NewPtrIncrementalAlterConfigsRequest(), kmsg.NewPtrDescribeConfigsRequest()
	alter.Resources = []kmsg.IncrementalAlterConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group,
		Configs: []kmsg.IncrementalAlterConfigsRequestResourceConfig{{Name: key, Value: &value}}}}
	describe.Resources = []kmsg.DescribeConfigsRequestResource{{ResourceType: kmsg.ConfigResourceTypeGroupConfig, ResourceName: group, ConfigNames: []string{key}}}
	return c.WaitFor(key+" of the group "+group, func(ctx context.Context) error {
		altered, err := alter.RequestWith(ctx, client)
		if err != nil {
			return err
		}
		if code := protocol.ErrorCode(altered.Resources[0].ErrorCode); code != protocol.None {
			return code
		}
		for _, n := range c.Nodes() {
			described, err := describe.RequestWith(ctx, client.Broker(int(n.ID)))
			if err != nil {
				return err
			}
			if found := described.Resources[0].Configs; len(found) != 1 || found[0].Value == nil || *found[0].Value != value {
				return fmt.Errorf("broker %d does not have it", n.ID)
			}
		}
		return nil
	})
}
