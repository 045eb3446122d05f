//go:build nodesim

package history

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// clientLife is how long a client of a ledger tries, before another takes its place.
const clientLife = 25 * time.Second

// ledger is the model of a topic under repair, with a consumer group and a share group. It goes by values, because a repair may give
// records other positions. Its clients run one at a time, and none runs during a command, as the guides demand.
type ledger struct {
	*topic
	partitions int32
	hasKeys    bool
	// owed has the acknowledged writes that no plan has given up, with their first positions.
	owed             map[*write]position
	consumed, worked map[*write]bool
	member           []kgo.Opt
}

func (s *site) newLedger(settings ...string) *ledger {
	t := s.createTopic("ledger", settings...)
	for _, each := range s.world.sites {
		each.command("config set group clerks share.auto.offset.reset=earliest")
		each.awaitMetadata()
	}
	return &ledger{topic: t, partitions: s.world.Partitions, hasKeys: oneIn(2), member: memberOptions(t.name, t, oneIn(2)),
		owed: map[*write]position{}, consumed: map[*write]bool{}, worked: map[*write]bool{}}
}

// withClient calls use with a new client until it succeeds.
func (l *ledger) withClient(name string, use func(context.Context, *kgo.Client) error, options ...kgo.Opt) {
	l.world.awaitFor(resumeTime+clientLife, "the "+name+" of the ledger", func() error {
		result := make(chan error, 1)
		p := l.world.startClient(name+"-of-ledger", func(p *process) {
			ctx, cancel := context.WithTimeout(context.Background(), clientLife)
			defer cancel()
			c := l.site.newClient(p, options...)
			err := use(ctx, c)
			c.Close()
			result <- err
		})
		defer p.kill()
		return <-result
	})
}

// produce adds at least count acknowledged records to each partition.
func (l *ledger) produce(count int32) {
	l.withClient("writer", func(_ context.Context, c *kgo.Client) error {
		var records []*kgo.Record
		for i := range count * l.partitions {
			next := l.newWrite(i % l.partitions)
			if l.hasKeys {
				next.key = fmt.Append(nil, next.id)
			}
			records = append(records, l.recordOf(next))
		}
		results := c.ProduceSync(context.Background(), records...)
		for _, r := range results {
			if r.Err == nil {
				l.owed[l.writeOf(r.Record)] = positionOf(r.Record)
			}
		}
		return results.FirstErr()
	})
}

// read polls until got has all that is owed.
func (l *ledger) read(ctx context.Context, c *kgo.Client, got map[*write]bool, visit func(*write, *kgo.Record)) error {
	for each, at := range l.owed {
		for !got[each] {
			if ctx.Err() != nil {
				return fmt.Errorf("it has not got write %d, which was acknowledged at %v", each.id, at)
			}
			for _, r := range c.PollFetches(ctx).Records() {
				var id int
				_, err := fmt.Sscan(string(r.Value), &id)
				l.world.must(err)
				read := l.writeOf(&kgo.Record{Partition: l.writes[id].partition, Key: r.Key, Value: r.Value})
				got[read] = true
				visit(read, r)
			}
			think()
		}
	}
	return nil
}

// consume commits without leader epochs, as many clients do. With them, franz-go would notice a shorter log by itself.
func (l *ledger) consume() {
	l.withClient("consumer", func(ctx context.Context, c *kgo.Client) error {
		var records []*kgo.Record
		err := l.read(ctx, c, l.consumed, func(_ *write, r *kgo.Record) {
			r.LeaderEpoch, records = -1, append(records, r)
		})
		if err != nil || len(records) == 0 {
			return err
		}
		return c.CommitRecords(ctx, records...)
	}, append(l.member, kgo.DisableAutoCommit())...)
}

func (l *ledger) work() {
	l.withClient("worker", func(ctx context.Context, c *kgo.Client) error {
		err := l.read(ctx, c, l.worked, func(_ *write, r *kgo.Record) { r.Ack(kgo.AckAccept) })
		return errors.Join(err, c.FlushAcks(ctx))
	}, kgo.ShareGroup("clerks"), kgo.ConsumeTopics(l.name))
}

// use writes a few records. Each group mostly catches up.
func (l *ledger) use() {
	l.produce(1 + rand.N[int32](4))
	for _, catchUp := range someOf(oneOf(0, 1, 2, 2, 2), []func(){l.consume, l.work}) {
		catchUp()
	}
}

// giveUp returns the records that a plan has named as lost.
func (l *ledger) giveUp(isNamed func(position) bool) map[position]*write {
	lost := map[position]*write{}
	maps.DeleteFunc(l.owed, func(each *write, at position) bool {
		if isNamed(at) {
			lost[at] = each
			if l.consumed[each] || l.worked[each] {
				l.world.count("repairs: processed records given up")
			}
		}
		return isNamed(at)
	})
	return lost
}

// settle lets new records take all offsets that were given up, before the groups start. The topic and both groups must then have all
// that is owed, and no repair may have written a record twice.
func (l *ledger) settle() {
	l.site.awaitMetadata()
	l.produce(20)
	l.consume()
	l.work()
	found := map[*write]position{}
	l.withClient("auditor", func(ctx context.Context, c *kgo.Client) error {
		return l.read(ctx, c, map[*write]bool{}, func(each *write, r *kgo.Record) {
			if at, isKnown := found[each]; isKnown && at != positionOf(r) {
				l.world.fail("the ledger has write %d at %v and at %v", each.id, at, positionOf(r))
			}
			found[each] = positionOf(r)
		})
	}, kgo.ConsumeTopics(l.name))
}
